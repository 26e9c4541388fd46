#include "backup/job.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>

#include "backup/key_access.h"
#include "backup/main.h"
#include "backup/pgbackrest_version.h"
#include "backup/tablespace_guard.h"
#include "base/human.h"
#include "base/text.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/archive/archive_queue.h"

namespace pgdba::backup {

namespace {

void print_line(const wire::JsonValue& line) {
  fmt::print("{}\n", wire::format_json_value(line, JsonStyle::compact));
  (void)std::fflush(stdout);
}

pg::Login login_of(const jobs::Login& login) {
  return {login.user, login.password, login.options};
}

Result<jobs::Listing> catalog_job(Job& job, const jobs::ListBackups& order) {
  auto repository = job.repository(order);
  if (!repository) return std::unexpected(repository.error());
  return ask_catalog(job.runner, *repository, {}, order.timeline.value_or(0)).transform(listing_of);
}

Result<Keys> keys_job(Job& job, const jobs::ReadKeys& order) {
  const auto repository = job.repository();
  if (!repository) return std::unexpected(repository.error());
  if (job.member.caller_authenticated) return repository->keys;
  return keys_for_caller(*repository, order.proofs.value_or(std::vector<std::string>()), job.superuser.password);
}

// A killed job leaves its directory behind, which may contain a whole database.
void remove_orphans(const pg::Layout& layout) {
  constexpr std::string_view kPrefix = "backup.job.";
  for (const std::string& name : os::list_folder(layout.state_dir)) {
    if (name.starts_with(kPrefix) && !os::exists("/proc/" + name.substr(kPrefix.size())))
      remove_restored_tree(layout.in_state(name));
  }
}

}  // namespace

Job::Job(net::Loop& loop, jobs::Member given)
    : member(std::move(given)),
      superuser(login_of(member.superuser)),
      replication(login_of(member.replication)),
      rewind(login_of(member.rewind)),
      layout{member.data_dir, member.state_dir, member.run_dir},
      runner(loop, os::current_identity()),
      scratch(layout.in_state(fmt::format("backup.job.{}", ::getpid()))) {
  runner.set_postgres_major(member.postgres);
  remove_orphans(layout);
}

pg::HostPort Job::socket() const {
  return {member.socket, member.port};
}

Result<net::Rows> Job::ask(const pg::HostPort& server, std::string sql, Duration timeout) {
  net::PgTarget target = pg::target_for(server, superuser, "postgres", "pgdba_backup");
  if (server == socket()) target.sslmode = "disable";
  return runner.ask(std::move(target), std::move(sql), timeout);
}

Result<Repository> Job::repository() {
  if (!member.plan) return fail(Errc::denied, "backups are not configured for this cluster");
  auto keys = find_keys(*this, member.plan->keys);
  if (!keys) return std::unexpected(keys.error());
  Repository out{*member.plan, std::move(*keys), work()};
  return keep_repository(out).transform([&] { return out; });
}

Result<Repository> Job::repository(const jobs::NamedRepository& named) {
  if (auto usable = check_pgbackrest_version(ask_pgbackrest_version(runner), named.plan); !usable)
    return std::unexpected(usable.error());
  Repository out{named.plan, named.keys, scratch.path};
  return write_settings(out).transform([&] { return out; });
}

Result<Repository> Job::repository(const jobs::AnyRepository& any) {
  if (!any.plan) return repository();
  // The cluster's keys are never used for a repository that the caller names.
  if (!any.keys) return fail(Errc::denied, "a request that specifies a repository must include its keys");
  return repository(jobs::NamedRepository{*any.plan, *any.keys});
}

Result<os::FileLock> Job::turn(const std::string& name, Duration timeout) const {
  if (auto made = os::make_private_folder(work()); !made) return std::unexpected(made.error());
  auto lock = os::FileLock::take(fmt::format("{}/{}.lock", work(), name), timeout,
                                 [&](pid_t) { say("waiting for another " + name); });
  if (!lock) return fail(Errc::denied, fmt::format("another {} is in progress", name));
  return lock;
}

Result<void> Job::check_room(uint64_t bytes) const {
  std::error_code unknown;
  const uint64_t needed = bytes + bytes / 10, available = std::filesystem::space(layout.state_dir, unknown).available;
  if (available > needed) return {};
  return fail(Errc::denied, fmt::format("not enough disk space: {} is required in {}, which has {} free",
                                        human_bytes(needed), layout.state_dir, human_bytes(available)));
}

Result<void> Job::check_no_own_archive() const {
  if (member.own_archive)
    return fail(
        Errc::denied,
        "its local configuration file sets archive_command; move the setting to `pgdba cluster config`, and reload");
  if (const auto names = pg::archive_overrides(layout); !names.empty())
    return fail(Errc::denied, fmt::format("ALTER SYSTEM has set {}; move the configuration to `pgdba cluster config`",
                                          join(names, " and ")));
  return {};
}

void say(const std::string& line) {
  print_line(wire::encode(jobs::ProgressLine{line}));
}

int job_main() {
  return run_job([](net::Loop& loop, const jobs::Request& request) {
    Job job(loop, request.member);
    return dispatch(job, request.order, examine_job, uri_style_job, mark_job, create_job, settle_job, keys_job,
                    catalog_job, backup_job, serve_job, survey_job, flush_job, record_stanza_job, undo_overrides_job,
                    wal_disk_job, drill_job, drilled_job, clone_job, movable_job, stage_job, password_digest_job,
                    discard_job, origin_job, clone_origin_job);
  });
}

int run_job(const std::function<Answer(net::Loop&, const jobs::Request&)>& perform) {
  log::set_level(log::Level::error);
  const char* text = std::getenv(jobs::kRequestVariable);
  const Result<jobs::Request> request =
      text != nullptr ? wire::decode_text<jobs::Request>(text)
                      : fail(Errc::denied, "this command is for internal use by the agent; see pgdba backup --help");
  ::unsetenv(jobs::kRequestVariable);  // it holds passwords
  const Answer answer = request.and_then([&](const jobs::Request& given) {
    net::Loop loop;
    return perform(loop, given);
  });
  print_line(wire::encode(answer ? jobs::Report{.result = *answer} : jobs::report_of(answer.error())));
  return answer ? 0 : 1;
}

}  // namespace pgdba::backup
