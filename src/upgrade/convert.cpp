// The primary's part: the new cluster is created while clients are served, and filled after the shutdown.
#include <fmt/format.h>

#include "backup/new_stanza.h"
#include "base/postgres_versions.h"
#include "base/text.h"
#include "os/durable.h"
#include "pg/archive/archive.h"
#include "pg/config/debian_cluster.h"
#include "pg/datadir/control.h"
#include "pg/server/program_names.h"
#include "upgrade/databases.h"
#include "upgrade/manifest.h"
#include "upgrade/pg_upgrade.h"

namespace pgdba::upgrade {

namespace {

Result<std::string> new_system_identifier(Job& job, const std::string& bin_dir) {
  const auto control =
      job.runner.run({pg::program_path(bin_dir, "pg_controldata"), Workspace(job.layout).new_data()}, 1min);
  return control.and_then(pg::parse_controldata).transform([](const pg::ControlData& data) {
    return std::to_string(data.file.system_id);
  });
}

// pg_upgrade renames the old pg_control, so a copy is read.
Result<std::string> old_next_xid(Job& job) {
  const std::string copy = job.scratch.path + "/control", control = job.layout.in_data("global/pg_control");
  auto copied = os::make_private_folder(copy + "/global");
  if (copied) copied = os::copy_durably(os::exists(control) ? control : control + ".old", copy + "/global/pg_control");
  auto output = copied.and_then([&] {
    return job.runner.run({pg::program_path(job.member.bin_dir, "pg_controldata"), copy}, 1min, {{"LANGUAGE", ""}});
  });
  if (!output) return output;
  for (const std::string& line : split(*output, '\n')) {
    if (line.starts_with("Latest checkpoint's NextXID:")) return line.substr(line.rfind(' ') + 1);
  }
  return fail(Errc::invalid, "pg_controldata did not report the next transaction ID");
}

// U2
Result<void> convert_without_writes(Job& job, const std::string& bin_dir) {
  const auto before = old_next_xid(job);
  if (!before) return std::unexpected(before.error());
  const auto after =
      run_pg_upgrade(job, bin_dir, Mode::link).and_then([&](const Column&) { return old_next_xid(job); });
  if (!after) return std::unexpected(after.error());
  if (*after == *before) return {};
  return fail(Errc::conflict, fmt::format("the old cluster was modified while pg_upgrade ran: its next transaction ID "
                                          "changed from {} to {}",
                                          *before, *after));
}

// Older backups must be restorable up to the shutdown, and the old WAL is deleted after the upgrade.
Result<void> archive_remaining_wal(Job& job) {
  const auto setting = job.inputs.parameters.find("archive_command");
  if (setting == job.inputs.parameters.end() || setting->second.empty()) return {};
  const std::string command = setting->second, status = job.layout.in_data("pg_wal/archive_status/");
  for (const std::string& mark : os::list_folder(status)) {
    if (!mark.ends_with(".ready")) continue;
    const std::string name = mark.substr(0, mark.rfind('.'));
    const std::string script = "cd \"$0\" || exit; " + pg::fill_command(command, "pg_wal/" + name, name);
    if (auto ran = job.runner.run({"sh", "-c", script, job.layout.data_dir}, 30s); !ran)
      return std::unexpected(std::move(ran.error()).context("could not archive " + name));
    if (auto marked = os::rename_durably(status + mark, status + name + ".done"); !marked) return marked;
  }
  return {};
}

}  // namespace

Result<jobs::UpgradePrepared> prepare_job(Job& job, const jobs::PrepareUpgrade& order) {
  const bool leads = job.member.leads;
  pg::detach_from_debian(job.layout, job.inputs.config_dir);
  const Column warnings = pg::debian_cluster_warnings(job.layout, job.inputs.config_dir);
  Result<void> done;
  if (leads) {
    done = pg::find_install(order.bin_dir).and_then([&](const pg::Install& install) {
      return check_known_pg_version(install.major()).and_then([&] { return create_new_cluster(job, install); });
    });
    if (done)
      done = backup::create_new_stanza(job, order.new_stanza, backup::kUpgradeStanzaRecord,
                                       Workspace(job.layout).new_data());
  }
  // Whatever is written now need not be written while clients wait.
  if (done)
    done =
        query(job, "CHECKPOINT").and_then([&](const Column&) { return os::FileSystem(job.layout.state_dir).sync(); });
  if (!done || !leads) return done.transform([&] { return jobs::UpgradePrepared{warnings}; });
  return new_system_identifier(job, order.bin_dir).transform([&](const std::string& id) {
    return jobs::UpgradePrepared{warnings, id};
  });
}

Result<void> convert_job(Job& job, const jobs::Convert& order) {
  const Workspace work(job.layout);
  if (new_system_identifier(job, order.bin_dir).value_or("") != order.new_system)
    return fail(Errc::conflict, "another command has replaced the prepared cluster");
  auto done = archive_remaining_wal(job);
  if (done) done = work.begin(order.to);
  if (done) done = os::remove_durably(job.layout.standby_signal());  // U2
  if (done) done = convert_without_writes(job, order.bin_dir);
  if (done) done = os::write_durably(job.layout.standby_signal(), "");
  if (done) done = work.seal(order.id);
  if (done) done = write_manifest(work);
  return done;
}

Result<void> drop_stanza_job(Job& job, const jobs::DropStanza& /*order*/) {
  return backup::remove_unused_stanza(job, backup::kUpgradeStanzaRecord);
}

}  // namespace pgdba::upgrade
