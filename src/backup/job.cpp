#include "backup/job.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <map>

#include "backup/key_access.h"
#include "backup/main.h"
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

Answer catalog_job(Job& job) {
  auto repository = job.repository();
  if (!repository) return std::unexpected(repository.error());
  const auto timeline = static_cast<uint32_t>(job.order.integer("timeline"));
  return ask_catalog(job.runner, *repository, {}, timeline).transform([](const Catalog& found) {
    return json_of(found);
  });
}

Answer keys_job(Job& job) {
  const auto repository = job.repository();
  if (!repository) return std::unexpected(repository.error());
  return keys_for_caller(*repository, job.order, job.login("superuser").password).transform([](const Keys& keys) {
    return json_of(keys);
  });
}

// A killed job leaves its directory behind, which may contain a whole database.
void remove_orphans(const pg::Layout& layout) {
  constexpr std::string_view kPrefix = "backup.job.";
  for (const std::string& name : os::list_folder(layout.state_dir)) {
    if (name.starts_with(kPrefix) && !os::exists("/proc/" + name.substr(kPrefix.size())))
      remove_restored_tree(layout.in_state(name));
  }
}

Answer carry_out(const JobTable& jobs, const wire::JsonValue& given) {
  const auto found = jobs.find(given["order"].text("job"));
  if (found == jobs.end())
    return fail(Errc::denied,
                fmt::format("this version of pgdba does not support job '{}'", given["order"].text("job")));
  net::Loop loop;
  Job job(loop, given);
  remove_orphans(job.layout);
  return found->second(job);
}

}  // namespace

Job::Job(net::Loop& loop, const wire::JsonValue& given)
    : order(given["order"]),
      member(given["member"]),
      layout{member.text("data_dir"), member.text("state_dir"), member.text("run_dir")},
      runner(loop, os::current_identity()),
      scratch(layout.in_state(fmt::format("backup.job.{}", ::getpid()))) {
  runner.set_postgres_major(static_cast<int>(member.integer("postgres")));
}

pg::Login Job::login(const char* role) const {
  pg::Login out{member[role].text("user"), Secret(member[role].text("password")), {}};
  if (const auto* options = member[role]["options"].as_object()) {
    for (const auto& option : *options) out.options[option.first] = member[role]["options"].text(option.first);
  }
  return out;
}

pg::HostPort Job::socket() const {
  return {member.text("socket"), static_cast<uint16_t>(member.integer("port"))};
}

Result<net::Rows> Job::ask(const pg::HostPort& server, std::string sql, Duration timeout) {
  net::PgTarget target = pg::target_for(server, login("superuser"), "postgres", "pgdba_backup");
  if (server == socket()) target.sslmode = "disable";
  return runner.ask(std::move(target), std::move(sql), timeout);
}

Result<Repository> Job::repository() {
  const bool own = order["plan"].is_null();
  const auto plan = wire::parse_backup_plan(own ? member["plan"] : order["plan"]);
  if (!plan) return fail(Errc::denied, "backups are not configured for this cluster");
  // The cluster's keys are never used for a repository that the caller names.
  if (!own && order["keys"].is_null())
    return fail(Errc::denied, "a request that specifies a repository must include its keys");
  auto keys = own ? find_keys(*this, plan->keys) : keys_of(order["keys"]);
  if (!keys) return std::unexpected(keys.error());
  Repository out{*plan, std::move(*keys), own ? work() : scratch.path};
  if (auto written = own ? keep_repository(out) : write_settings(out); !written)
    return std::unexpected(written.error());
  return out;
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
  if (member.boolean("own_archive"))
    return fail(
        Errc::denied,
        "its local configuration file sets archive_command; move the setting to `pgdba cluster config`, and reload");
  if (const auto names = pg::archive_overrides(layout); !names.empty())
    return fail(Errc::denied, fmt::format("ALTER SYSTEM has set {}; move the configuration to `pgdba cluster config`",
                                          join(names, " and ")));
  return {};
}

void say(const std::string& line) {
  print_line(wire::JsonValue().set("say", line));
}

int job_main() {
  static const JobTable kJobs = {{"examine", examine_job},
                                 {"mark", mark_job},
                                 {"create", create_job},
                                 {"settle", settle_job},
                                 {"keys", keys_job},
                                 {"catalog", catalog_job},
                                 {"backup", backup_job},
                                 {"serve", serve_job},
                                 {"flush", flush_job},
                                 {"survey", survey_job},
                                 {"drill", drill_job},
                                 {"drilled", drilled_job},
                                 {"clone", clone_job},
                                 {"movable", movable_job},
                                 {"stage", stage_job},
                                 {"discard", discard_job},
                                 {"password_digest", password_digest_job},
                                 {"origin", origin_job},
                                 {"clone_origin", clone_origin_job},
                                 {"uri_style", uri_style_job},
                                 {"wal_disk", wal_disk_job},
                                 {"record_stanza", record_stanza_job},
                                 {"undo_overrides", undo_overrides_job}};
  return run_job(kJobs);
}

int run_job(const JobTable& jobs) {
  log::set_level(log::Level::error);
  const char* text = std::getenv("PGDBA_BACKUP_JOB");
  const Answer given =
      text != nullptr ? wire::parse_json_value(text)
                      : fail(Errc::denied, "this command is for internal use by the agent; see pgdba backup --help");
  ::unsetenv("PGDBA_BACKUP_JOB");  // it holds passwords
  const Answer answer = given ? carry_out(jobs, *given) : given;
  wire::JsonValue last;
  print_line(answer ? last.set("result", *answer)
                    : last.set("error", answer.error().text).set("refused", answer.error().code == Errc::denied));
  return answer ? 0 : 1;
}

}  // namespace pgdba::backup
