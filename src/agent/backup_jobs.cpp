#include "agent/backup_jobs.h"

#include <fmt/format.h>

#include <random>

#include "base/text.h"
#include "os/durable.h"
#include "wire/backup_jobs.h"

namespace pgdba::agent {

namespace {

wire::jobs::Login job_login(const pg::Login& login) {
  return {login.user, login.password, login.options};
}

}  // namespace

std::string unguessable_job_id() {
  std::random_device random;
  return fmt::format("{:08x}{:08x}{:08x}{:08x}", random(), random(), random(), random());
}

Task<wire::jobs::Report> BackupJob::report(BootTime deadline) const {
  const auto ended = co_await process->wait(deadline);
  wire::jobs::Report out;
  std::vector<std::string> said;
  for (const std::string& line : split(process->output(), '\n')) {
    if (auto progress = wire::decode_text<wire::jobs::ProgressLine>(line)) {
      said.push_back(std::move(progress->say));
    } else if (auto last = wire::decode_text<wire::jobs::Report>(line); last && ended) {
      out = std::move(*last);
    }
  }
  if (ended && !out.ended()) {
    out.error = fmt::format("the {} job {}", kind, ended->describe());
    out.lost = true;
  }
  out.said = std::move(said);
  co_return out;
}

wire::jobs::Member BackupJobs::describe_member(const std::optional<wire::BackupPlan>& plan) const {
  const pg::Settings& settings = local_.settings();
  const net::PgTarget server = local_.server().local_target("");
  std::vector<wire::jobs::OtherMember> others;
  if (const model::ClusterView* cluster = node_.cluster()) {
    for (const auto& [name, other] : cluster->members) {
      if (name != settings.name) others.push_back({name, other.value.conn_url});
    }
  }
  return {.name = settings.name,
          .leads = node_.believes_leader(),
          .others = std::move(others),
          .plan = plan,
          .data_dir = settings.layout.data_dir,
          .state_dir = settings.layout.state_dir,
          .run_dir = settings.layout.run_dir,
          .bin_dir = local_.install().bin_dir,
          .postgres = local_.install().major(),
          .host = node_.settings().postgresql.connect_address.host,
          .socket = server.host,
          .port = server.port,
          .superuser = job_login(settings.superuser),
          .replication = job_login(settings.replication),
          .rewind = job_login(settings.rewind_login()),
          .own_archive = node_.settings().postgresql.parameters.contains("archive_command")};
}

net::ProcessSpec BackupJobs::command(const wire::jobs::Request& request) const {
  net::ProcessSpec spec;
  spec.argv = {"/proc/self/exe", subcommand_};
  // This job never ends, so a restart of the agent must not wait for it.
  if (wire::jobs::name_of_order(request.order) == wire::jobs::Serve::kJob) spec.argv.emplace_back("serve");
  spec.env = {{wire::jobs::kRequestVariable, wire::format_json_value(wire::encode(request), JsonStyle::compact)}};
  spec.cwd = "/";
  spec.capture_bytes = wire::kMaxJsonValue;
  spec.parent_death_signal = SIGKILL;
  return spec;
}

Result<std::shared_ptr<BackupJob>> BackupJobs::start(const wire::jobs::Request& request) {
  auto process = net::Process::start(loop_, command(request));
  if (!process) return std::unexpected(process.error());
  return std::make_shared<BackupJob>(
      BackupJob{wire::jobs::name_of_order(request.order), loop_.now(), std::move(*process)});
}

}  // namespace pgdba::agent
