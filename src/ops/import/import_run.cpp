#include "ops/import/import_run.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>

#include "base/text.h"
#include "net/pq_url.h"
#include "ops/app/app_catalog.h"
#include "ops/app/password_file.h"
#include "ops/import/source_address.h"
#include "ops/standby_cluster.h"

namespace pgdba::ops::imports {

ImportRun::ImportRun(Context& caller, const ImportOptions& given)
    : context(caller),
      progress(caller.progress),
      options(given),
      cluster(caller.loop, "the primary"),
      source(caller.loop, "the source"),
      target(caller.loop, "the new database"),
      progress_at_(caller.loop.now()) {
  record.app = options.app;
}

std::string ImportRun::command(std::string_view verb) const {
  return fmt::format("pgdba import {} --app {}", verb, record.app);
}

// PGPASSWORD is not used, because it may be that of the cluster's superuser.
Outcome<void> ImportRun::read_given_password() {
  if (const char* variable = std::getenv("PGDBA_SOURCE_PASSWORD")) source_address.password = Secret(variable);
  if (options.password_file.empty()) return {};
  return read_password_file(options.password_file).transform([&](Secret found) {
    source_address.password = std::move(found);
  });
}

Outcome<void> ImportRun::select_import() {
  if (!record.app.empty()) return {};
  auto records = read_records(cluster);
  if (!records) return std::unexpected(as_failure(records.error(), action->status_command()));
  const auto is_done = [](const Record& one) { return one.phase == Phase::done; };
  if (!std::ranges::all_of(*records, is_done)) std::erase_if(*records, is_done);
  if (records->empty()) return give_up(Exit::usage, "the cluster has no import", "pgdba import start URL --app NAME");
  std::vector<std::string> names;
  for (const Record& one : *records) names.push_back(one.app);
  if (names.size() > 1)
    return give_up(Exit::usage, "the cluster has several imports: " + summarize(names),
                   "the same command with --app NAME");
  record.app = names.front();
  return {};
}

Outcome<void> ImportRun::open(bool lock) {
  locks_ = lock && !progress.dry_run();
  if (auto valid = check_app_name(record.app); !valid && (!record.app.empty() || !options.source.empty())) return valid;
  if (auto read = read_given_password(); !read) return read;
  auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  action = std::move(*begun);
  if (auto primary = require_primary(*action, "import a database"); !primary) return primary;
  auto found = find_superuser_access(*action);
  if (!found) return std::unexpected(found.error());
  superuser = std::move(*found);
  if (auto done = cluster.connect(deploy::with_admin_settings(superuser.primary)); !done)
    return std::unexpected(superuser_login_failure(*action, done.error()));
  if (auto selected = select_import(); !selected) return selected;
  const auto loaded = lock_and_load();
  if (loaded) return {};
  if (loaded.error().code == Errc::conflict)
    return give_up(Exit::refused, loaded.error().text,
                   "the same command, after the other has finished or been stopped");
  return std::unexpected(as_failure(loaded.error(), action->status_command()));
}

Outcome<void> ImportRun::open_existing(bool lock) {
  if (auto opened = open(lock); !opened || exists) return opened;
  return give_up(Exit::usage, "the cluster has no import of " + record.app, command("start URL"));
}

// The lock also waits for a statement that a killed command left running.
Result<void> ImportRun::lock_and_load() {
  if (locks_) {
    auto locked = cluster.execute(
        fmt::format("SET LOCAL lock_timeout = '5s'; SELECT pg_advisory_lock(hashtext('pgdba import'), hashtext({}))",
                    net::quote_literal(record.app)));
    if (!locked && locked.error().code == Errc::conflict)
      return fail(Errc::conflict, "another command is working on the import of " + record.app);
    if (!locked) return locked;
  }
  const auto records = read_records(cluster);
  if (!records) return std::unexpected(records.error());
  const auto found = std::ranges::find(*records, record.app, &Record::app);
  if (exists && (found == records->end() || found->id != record.id))
    return fail(Errc::invalid, fmt::format("the import of {} no longer exists", record.app));
  exists = found != records->end();
  if (exists) record = *found;
  return {};
}

Result<void> ImportRun::reconnect_cluster() {
  cluster.close();
  target.close();
  const Sight status = action->look_again();
  const auto leader = std::ranges::find(superuser.members, status.leader.value_or(""), &deploy::ConnectionInfo::member);
  if (leader == superuser.members.end() || !status.leader_answers)
    return fail(Errc::unavailable, "the cluster has no reachable leader");
  superuser.primary = leader->target;
  auto done = cluster.connect(deploy::with_admin_settings(superuser.primary)).and_then([&] { return lock_and_load(); });
  if (!done) cluster.close();
  return done;
}

net::PgTarget ImportRun::target_address() const {
  net::PgTarget address = superuser.primary;
  address.dbname = record.app;
  return address;
}

// Triggers must not fire, because their effects are copied from the source.
Result<void> ImportRun::connect_target(int connections) {
  return target.connect(deploy::with_admin_settings(target_address()), connections,
                        "SET session_replication_role = replica");
}

Result<void> ImportRun::connect_source(int connections) {
  Secret password = source_address.password;
  const auto address = parse_source(record.source);
  if (!address) return fail(Errc::invalid, address.error().text);
  if (password.empty() && exists) {
    const auto stored =
        cluster.value("SELECT subconninfo FROM pg_subscription WHERE subname = " + net::quote_literal(record.id))
            .and_then(net::parse_connection_string);
    if (stored && stored->contains("password")) password = Secret(stored->at("password"));
  }
  source_address = *address;
  source_address.password = password;
  // A statement that waits for a lock blocks the application's statements behind it.
  const auto connect = [&] { return source.connect(source_address, connections, "SET lock_timeout = '3s'"); };
  auto done = connect();
  if (done || done.error().code != Errc::denied || !password.empty()) return done;
  const auto answer = progress.ask(fmt::format("Password of {} on the source:", source_address.user), true);
  if (!answer) return fail(Errc::denied, done.error().text + "; set PGDBA_SOURCE_PASSWORD or use --password-file");
  source_address.password = Secret(*answer);
  return connect();
}

Result<void> ImportRun::retry(const std::function<Result<void>()>& step) {
  note_progress();
  for (Wait wait(BootTime::max(), 500ms);;) {
    auto done = (cluster.is_open() ? Result<void>() : reconnect_cluster()).and_then(step);
    if (done) return done;
    const Errc code = done.error().code;
    if ((code != Errc::unavailable && code != Errc::timeout) || stalled()) return done;
    static_cast<void>(wait.more(progress, done.error().text));
    if (!cluster.execute("SELECT", 5s)) cluster.close();
  }
}

Result<void> ImportRun::enter(Phase phase, const std::string& statements) {
  record.phase = phase;
  return save(statements);
}

}  // namespace pgdba::ops::imports
