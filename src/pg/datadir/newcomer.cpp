#include "pg/datadir/newcomer.h"

#include <fmt/format.h>

#include "base/text.h"
#include "os/durable.h"
#include "pg/config/config_files.h"
#include "pg/config/own_files.h"
#include "pg/config/own_settings.h"
#include "pg/datadir/marks.h"
#include "pg/server/install.h"
#include "pg/server/processes.h"

namespace pgdba::pg {

namespace {

bool has_our_conf(const Layout& layout) {
  auto conf = os::read_data_file(layout.postgresql_conf());
  return conf && is_our_conf(*conf);
}

}  // namespace

bool has_record(const Layout& layout) {
  return os::target_exists(layout.timelines_file()) || os::target_exists(layout.initdb_mark()) ||
         os::target_exists(layout.novote_mark()) || has_our_conf(layout);
}

std::optional<pid_t> postmaster_elsewhere(const Layout& layout) {
  auto pid = living_postmaster(layout);
  if (!pid) return std::nullopt;
  auto text = os::read_data_file(fmt::format("/proc/{}/cmdline", *pid), 65536);
  if (!text) return std::nullopt;
  for (const std::string& word : split(*text, '\0')) {
    if (word == "config_file=" + layout.ha_conf() || word == kRecoveryJob) return std::nullopt;
  }
  // With the files of a stopped member, this is a member that was started without its agent (G2).
  if (has_our_conf(layout)) return std::nullopt;
  return pid;
}

model::Newcomer look_for_newcomer(const Layout& layout) {
  model::Newcomer out;
  out.started_elsewhere = postmaster_elsewhere(layout).has_value();
  if (auto file = read_postmaster_pid(layout); file && out.started_elsewhere) out.port = file->port;
  if (data_dir_major(layout.data_dir) == 0 || os::target_exists(layout.unusable_mark())) return out;
  const bool label = os::target_exists(layout.in_data("backup_label"));
  const bool runs = living_postmaster(layout).has_value();
  // A backup carries the record of the cluster that it was taken from; our own clones have the mark novote as well.
  const bool begun = os::read_data_file(bring_in_mark(layout)).value_or("") == kRecovery;
  out.recovery_asked = !runs && os::target_exists(layout.in_data("recovery.signal"));
  out.restored = begun || ((label || out.recovery_asked) && !runs && !has_novote(layout));
  out.unclaimed = out.restored || !has_record(layout);
  if (!out.unclaimed) return out;
  // Every member's directory has standby.signal (G2), also in a backup of it; and what we attend gets it at its end.
  out.standby =
      os::target_exists(layout.standby_signal()) && !has_our_conf(layout) && !os::target_exists(bring_in_mark(layout));
  out.to_recover = !runs && (label || os::target_exists(layout.in_data("recovery.signal")));
  return out;
}

std::string port_obstacle(const model::Newcomer& newcomer, uint16_t configured) {
  if (!newcomer.unclaimed || newcomer.port == 0 || newcomer.port == configured) return {};
  return fmt::format(
      "PostgreSQL is running on port {}, but postgresql.listen specifies {}: set port {} there and in connect_address, "
      "then restart the agent",
      newcomer.port, configured, newcomer.port);
}

Result<model::PgConfig> config_applied_elsewhere(const Layout& layout) {
  const auto text = os::read_data_file(layout.auto_conf());
  if (!text) return std::unexpected(text.error());
  if (auto written = parse_ha_config(setting_in(*text, "pgdba.ha_config").value_or(""))) return *written;
  return fail(Errc::not_found, "pgdba has not configured this server");
}

Result<model::PgConfig> config_elsewhere(const Layout& layout) {
  auto applied = config_applied_elsewhere(layout);
  if (applied || applied.error().code != Errc::not_found) return applied;
  model::PgConfig config;
  config.upstream = model::PgConfig::Upstream::none;
  config.gate_closed = false;
  return config;
}

}  // namespace pgdba::pg
