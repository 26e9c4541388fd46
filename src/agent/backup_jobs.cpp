#include "agent/backup_jobs.h"

#include <fmt/format.h>

#include <random>

#include "base/text.h"
#include "os/durable.h"

namespace pgdba::agent {

namespace {

wire::JsonValue login_json(const pg::Login& login) {
  wire::JsonValue out, options;
  for (const auto& [name, value] : login.options) options.set(name, value);
  return out.set("user", login.user).set("password", login.password.reveal()).set("options", std::move(options));
}

}  // namespace

std::string unguessable_job_id() {
  std::random_device random;
  return fmt::format("{:08x}{:08x}{:08x}{:08x}", random(), random(), random(), random());
}

Task<wire::JsonValue> BackupJob::report(BootTime deadline) const {
  const auto ended = co_await process->wait(deadline);
  wire::JsonValue out, said = wire::JsonValue::list();
  for (const std::string& line : split(process->output(), '\n')) {
    auto json = wire::parse_json_value(line);
    if (json && !(*json)["say"].is_null()) {
      said.add((*json)["say"]);
    } else if (json && ended) {
      out = std::move(*json);
    }
  }
  if (ended && out.is_null()) out.set("error", fmt::format("the {} job {}", kind, ended->describe())).set("lost", true);
  co_return out.set("said", std::move(said));
}

net::ProcessSpec BackupJobs::command(const wire::JsonValue& order, const wire::JsonValue& plan) const {
  const pg::Settings& settings = local_.settings();
  const net::PgTarget server = local_.server().local_target("");
  wire::JsonValue member, others = wire::JsonValue::list(), given;
  if (const model::ClusterView* cluster = node_.cluster()) {
    for (const auto& [name, other] : cluster->members) {
      if (name != settings.name) others.add(wire::JsonValue().set("name", name).set("conn_url", other.value.conn_url));
    }
  }
  member.set("name", settings.name)
      .set("leads", node_.believes_leader())
      .set("others", std::move(others))
      .set("plan", plan);
  member.set("data_dir", settings.layout.data_dir)
      .set("state_dir", settings.layout.state_dir)
      .set("run_dir", settings.layout.run_dir);
  member.set("bin_dir", local_.install().bin_dir).set("postgres", local_.install().major());
  member.set("host", node_.settings().postgresql.connect_address.host)
      .set("socket", server.host)
      .set("port", int{server.port});
  member.set("superuser", login_json(settings.superuser)).set("replication", login_json(settings.replication));
  member.set("rewind", login_json(settings.rewind_login()))
      .set("own_archive", node_.settings().postgresql.parameters.contains("archive_command"));
  net::ProcessSpec spec;
  spec.argv = {"/proc/self/exe", subcommand_};
  // This job never ends, so a restart of the agent must not wait for it.
  if (order.text("job") == "serve") spec.argv.emplace_back("serve");
  spec.env = {{"PGDBA_BACKUP_JOB", wire::format_json_value(given.set("order", order).set("member", std::move(member)),
                                                           JsonStyle::compact)}};
  spec.cwd = "/";
  spec.capture_bytes = wire::kMaxJsonValue;
  spec.parent_death_signal = SIGKILL;
  return spec;
}

Result<std::shared_ptr<BackupJob>> BackupJobs::start(const wire::JsonValue& order, const wire::JsonValue& plan) {
  auto process = net::Process::start(loop_, command(order, plan));
  if (!process) return std::unexpected(process.error());
  return std::make_shared<BackupJob>(BackupJob{order.text("job"), loop_.now(), std::move(*process)});
}

}  // namespace pgdba::agent
