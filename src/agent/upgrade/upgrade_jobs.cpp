#include "agent/upgrade/upgrade_jobs.h"

#include <fmt/format.h>

#include "agent/dynamic.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/config/hba.h"
#include "pg/config/member_files.h"
#include "pg/conninfo.h"
#include "pg/datadir/control.h"
#include "pg/server/programs.h"
#include "wire/backup_plan.h"
#include "wire/config_json.h"
#include "wire/upgrade_json.h"

namespace pgdba::agent {

namespace jobs = wire::jobs;

namespace {

// `changes` apply to postgresql.parameters of the cluster, so they yield to the role's and the member's own values.
jobs::Parameters role_parameters(const pg::FileInputs& common, const char* role, const conf::AgentSettings& settings,
                                 const jobs::ParameterChanges& changes) {
  const pg::FileInputs inputs = pg::inputs_for_role(common, role);
  jobs::Parameters out;
  for (const auto* group : {&inputs.parameters, &inputs.recovery}) {
    for (const auto& [name, value] : *group) out[name] = value;
  }
  for (const auto& [name, value] : changes) {
    const auto own = inputs.parameters.find(name), shared = common.parameters.find(name);
    const bool overridden =
        own != inputs.parameters.end() && (shared == common.parameters.end() || shared->second != own->second);
    if (overridden || settings.postgresql.parameters.contains(name)) continue;
    out.erase(name);
    if (value) out[name] = *value;
  }
  return out;
}

}  // namespace

Task<ha::UpgradeJobResult> UpgradeJobs::run(ha::UpgradeJob job, model::Upgrade record) {
  using ha::UpgradeJob;
  const auto member = record.members.find(node_.settings().name);
  const std::string bin_dir = member != record.members.end() ? member->second.bin_dir : "";
  Result<void> done;
  switch (job) {
    case UpgradeJob::stop: co_return co_await stop(model::ControlState::shut_down);
    case UpgradeJob::stop_standby:
      co_await await_replay(record.checkpoint);
      co_return co_await stop(model::ControlState::shut_down_in_recovery);
    case UpgradeJob::checkpoint: done = co_await local_.server().checkpoint(loop_.after(1min)); break;
    case UpgradeJob::convert:
      done = co_await run_order(jobs::Convert{record.id, record.to, bin_dir, record.new_system});
      break;
    case UpgradeJob::link:
      done = co_await run_order(jobs::Link{record.id, record.to, record.source_url, Secret(record.token)});
      break;
    case UpgradeJob::undo: done = co_await run_order(jobs::Undo{record.id, record.to}); break;
    case UpgradeJob::install: done = co_await run_order(jobs::Install{record.to, bin_dir}); break;
    case UpgradeJob::clean: done = co_await run_order(jobs::Clean{record.from}); break;
    case UpgradeJob::rehearse:
      done = co_await run_order(jobs::Rehearse{record.id}, {.undo_patch = record.undo_patch});
      break;
    case UpgradeJob::restore_passwords: done = co_await run_order(jobs::RestorePasswords{record.id}, {}, 5s); break;
    case UpgradeJob::verify_primary: done = co_await verify_primary(); break;
    case UpgradeJob::discard: done = co_await discard(record); break;
  }
  ha::UpgradeJobResult result;
  if (!done) result.error = done.error().text;
  co_return result;
}

Result<std::shared_ptr<BackupJob>> UpgradeJobs::start_process(wire::JsonValue order, const PlannedSettings& planned) {
  const conf::AgentSettings& settings = node_.settings();
  const model::ClusterView& cluster = *node_.cluster();
  const auto wanted = planned.undo_patch ? inputs_after_rollback(*planned.undo_patch) : local_.server().inputs();
  if (!wanted) return std::unexpected(wanted.error());
  jobs::UpgradeInputs inputs;
  inputs.config_dir = local_.settings().config_dir;
  inputs.configured_bin_dir = local_.settings().bin_dir;
  const conf::CtlSettings& ctl = settings.ctl;
  inputs.tls = {.cacert = ctl.cacert.empty() ? settings.restapi.cafile : ctl.cacert,
                .certfile = ctl.certfile,
                .keyfile = ctl.keyfile,
                .keyfile_password = ctl.keyfile_password,
                .insecure = ctl.insecure};
  for (const auto& [name, member] : cluster.members) {
    inputs.member_slots.push_back(model::slot_name(name));
    if (cluster.leader && cluster.leader->value == name) inputs.leader_url = member.value.api_url;
  }
  inputs.changes = planned.changes;
  for (const auto& [name, value] : settings.postgresql.parameters) inputs.local_parameters.push_back(name);
  inputs.parameters = role_parameters(*wanted, "primary", settings, {});
  inputs.new_parameters = role_parameters(*wanted, "primary", settings, planned.changes);
  inputs.new_replica_parameters = role_parameters(*wanted, "replica", settings, planned.changes);
  if (planned.undo_patch) {
    const pg::FileInputs primary = pg::inputs_for_role(*wanted, "primary");
    inputs.access_rules = pg::render_hba(local_.settings(), primary.pg_hba, false, "", local_.install().major()).text;
  }
  const wire::JsonValue config = wire::parse_json_value(cluster.config_json).value_or(nullptr);
  BackupJobs processes(loop_, node_, local_, "upgrade-job");
  return processes.start({std::move(order),
                          processes.describe_member(wire::parse_backup_plan(config[wire::kBackupKey])),
                          wire::encode(inputs)});
}

Result<pg::FileInputs> UpgradeJobs::inputs_after_rollback(const std::string& undo_patch) const {
  return wire::patch_config(node_.cluster()->config_json, undo_patch).and_then([&](const wire::PatchedConfig& patched) {
    return wire::parse_dynamic_config(patched.json).transform([&](const wire::ConfigReading& reading) {
      std::vector<std::string> ignored;
      return file_inputs(with_dynamic_settings(node_.settings(), patched.json).settings, reading.config,
                         local_.install().version, ignored);
    });
  });
}

// With the login that a clone will use.
Task<Result<void>> UpgradeJobs::verify_primary() {
  const model::ClusterView& cluster = *node_.cluster();
  const auto leader = cluster.leader ? cluster.members.find(cluster.leader->value) : cluster.members.end();
  if (leader == cluster.members.end() || !cluster.initialize) co_return fail(Errc::unavailable, "there is no leader");
  const std::string name = leader->first, system = cluster.initialize->value;
  const auto address = pg::parse_conn_url(leader->second.value.conn_url);
  if (!address) co_return std::unexpected(address.error());
  net::PgTarget target = pg::target_for(*address, local_.settings().replication, "postgres", "pgdba_upgrade");
  target.replication = true;
  net::PgConnection connection(loop_);
  if (auto connected = co_await connection.connect(std::move(target), loop_.after(10s)); !connected)
    co_return std::unexpected(std::move(connected.error()).context("could not log in to " + name + " for replication"));
  const auto rows = co_await connection.query("IDENTIFY_SYSTEM", {}, loop_.after(10s));
  if (!rows) co_return std::unexpected(rows.error());
  if (rows->text(0, "systemid") != system) co_return fail(Errc::conflict, name + " has the data of another cluster");
  co_return Result<void>();
}

Task<Result<void>> UpgradeJobs::run_process(wire::JsonValue order, PlannedSettings planned, Duration timeout) {
  const auto job = start_process(std::move(order), planned);
  if (!job) co_return std::unexpected(job.error());
  const jobs::Report report = co_await (*job)->report(loop_.after(timeout));
  for (const std::string& line : report.said.value_or(std::vector<std::string>())) log::info("upgrade", "{}", line);
  if (!report.result) co_return fail(Errc::unavailable, report.error.value_or("timed out"));
  co_return Result<void>();
}

Task<void> UpgradeJobs::await_replay(Lsn checkpoint) {
  const std::string sql = fmt::format("SELECT pg_last_wal_replay_lsn() > '{}' AS replayed", format_lsn(checkpoint));
  for (const BootTime deadline = loop_.after(10s); loop_.now() < deadline;) {
    const auto rows = co_await local_.server().query(sql, {}, deadline);
    if (!rows || rows->boolean(0, "replayed").value_or(true)) co_return;
    co_await loop_.sleep_for(10ms);
  }
}

Task<ha::UpgradeJobResult> UpgradeJobs::stop(model::ControlState clean_state) {
  pg::Server& server = local_.server();
  ha::UpgradeJobResult result;
  if (auto stopped = co_await server.stop(pg::Server::StopMode::fast, 30s, loop_.after(2min), 30s); !stopped) {
    result.error = stopped.error().text;
    co_return result;
  }
  const auto control =
      co_await pg::read_control(loop_, server.install(), server.settings().layout.data_dir, loop_.after(10s));
  if (!control) co_return result;
  result.clean = control->file.state == clean_state;
  result.checkpoint = control->file.checkpoint;
  if (!server.wal_end()) (void)co_await server.measure_wal(loop_.after(30s));
  result.wal_end = server.wal_end().value_or(model::Position()).lsn;
  co_return result;
}

Task<Result<void>> UpgradeJobs::discard(const model::Upgrade& record) {
  const auto member = record.members.find(node_.settings().name);
  pg::SelectedPrograms wanted{record.on_new_version() ? record.to : record.from, ""};
  if (record.on_new_version() && member != record.members.end()) wanted.bin_dir = member->second.bin_dir;
  const std::function<Result<void>()> select = [wanted, layout = local_.settings().layout]() -> Result<void> {
    const std::string bin_dir =
        wanted.bin_dir.empty() ? pg::selected_programs(layout, wanted.major).value_or(wanted).bin_dir : wanted.bin_dir;
    const auto install = pg::find_install(bin_dir, wanted.major);
    if (!install) return std::unexpected(install.error());
    auto done = pg::select_programs(layout, {wanted.major, install->bin_dir});
    if (done) done = os::remove_durably(layout.ha_conf());
    return done ? pg::clear_freeze_record(layout) : done;
  };
  if (auto selected = co_await loop_.offload(select); !selected) co_return selected;
  if (auto wiped = co_await pg::wipe(local_.server(), loop_.after(24h)); !wiped) co_return wiped;
  // This WAL must not reach the archive of the other version.
  const std::function<Result<void>()> forget = [path = local_.settings().layout.in_state("unarchived")] {
    return os::remove_tree(path);
  };
  co_return co_await loop_.offload(forget);
}

}  // namespace pgdba::agent
