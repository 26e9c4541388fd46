#include "backup/restore.h"

#include <fmt/format.h>

#include <algorithm>

#include "backup/private_server.h"
#include "backup/recovery_stop.h"
#include "backup/tablespace_guard.h"
#include "base/text.h"
#include "net/password.h"
#include "os/durable.h"
#include "os/files.h"
#include "pg/config/own_files.h"
#include "pg/config/trial_start.h"
#include "pg/datadir/replacement.h"
#include "wire/tuning_record.h"

namespace pgdba::backup {

namespace {

constexpr const char* kOrigins = "/pgdba.restored_from";  // in the data directory, so that clones have it
// pgBackRest notes whole seconds: a backup may have ended within the one that it names.
constexpr Duration kRounding = 1s;

std::string tablespace_directory(const RestoreOrder& order) {
  return order.data_dir + ".tablespaces";
}

const Backup* find_backup(const std::vector<Backup>& backups, const std::string& label) {
  auto found = std::ranges::find(backups, label, &Backup::label);
  return found == backups.end() ? nullptr : &*found;
}

// The newest backup of a span that was complete at `time`.
const Backup* newest_before(const Span& span, const std::vector<Backup>& backups, WallTime time) {
  const Backup* out = nullptr;
  for (const std::string& label : span.backups) {
    const Backup* backup = find_backup(backups, label);
    if (backup != nullptr && !backup->abandoned && backup->stop + kRounding <= time) out = backup;
  }
  return out;
}

Result<void> set_passwords(PrivateServer& server, const std::vector<pg::Login>& roles) {
  for (const pg::Login& role : roles) {
    auto known = server.ask(fmt::format("SELECT rolvaliduntil < now() AS expired FROM pg_roles WHERE rolname = {}",
                                        net::quote_literal(role.user)));
    if (!known) return std::unexpected(known.error());
    if (known->empty() || role.password.empty()) continue;  // the agents make those that are missing
    auto verifier = net::scram_verifier(role.password, role.user);
    if (!verifier) return std::unexpected(verifier.error());
    // The expiration time in an old backup belongs to the password that is being replaced.
    const char* validity = known->boolean(0, "expired").value_or(false) ? " VALID UNTIL 'infinity'" : "";
    auto set = server.ask(fmt::format("ALTER ROLE {} LOGIN PASSWORD {}{}", net::quote_identifier(role.user),
                                      net::quote_literal(*verifier), validity));
    if (!set) return std::unexpected(set.error());
  }
  return {};
}

wire::JsonValue settings_in(const std::string& data_dir) {
  wire::JsonValue out = wire::JsonValue::object();
  auto text = os::read_file(data_dir + "/patroni.dynamic.json");
  auto json = text ? wire::parse_json_value(*text) : fail(Errc::not_found, "");
  const auto* parameters = json ? (*json)["postgresql"]["parameters"].as_object() : nullptr;
  if (parameters == nullptr) return out;
  for (const auto& [name, value] : *parameters) {
    if (wire::has_computed_value(*json, name)) continue;  // sized for other hardware
    if (!name.starts_with("archive_") && name != "restore_command") out.set(name, value);
  }
  return out;
}

// A backup contains the ALTER SYSTEM settings of its time, including mistakes that were corrected later and files that
// this host lacks. Without a running server, the operator could not reset them by SQL.
Result<void> reset_unusable_settings(Runner& runner, const std::string& data_dir, const NewHome& home,
                                     std::vector<std::string>& warnings) {
  const pg::Layout layout = pg::Layout::beside(data_dir);
  pg::Trial trial{{home.bin_dir, pg::data_dir_major(data_dir) * 10000}, layout, {}, home.socket_dir + "/trial"};
  trial.inputs.custom_conf = home.configuration;
  for (auto altered = pg::read_auto_conf(layout);;) {
    const BootTime deadline = runner.loop().after(kQuestion);
    const auto tried =
        net::run_blocking(runner.loop(), pg::try_settings(runner.loop(), trial, deadline), deadline + 1s);
    if (!tried) warnings.push_back("the restored settings could not be validated: " + tried.error().text);
    const pg::SettingFault fault = tried.value_or(std::nullopt).value_or(pg::SettingFault());
    if (altered.erase(fault.setting) == 0) {
      // A running cluster must not be stopped for data that cannot start. A new one reports the fault in its status.
      if (fault.text.empty() || home.configuration.empty()) return {};
      return fail(Errc::denied, "with the restored data, " + fault.text);
    }
    const auto text = os::read_file(layout.auto_conf());
    if (!text) return std::unexpected(text.error());
    std::vector<std::string> lines = split(*text, '\n');
    std::erase_if(lines, [&](const std::string& line) { return pg::setting_in(line, fault.setting).has_value(); });
    if (auto written = os::write_atomic(layout.auto_conf(), join(lines, "\n")); !written) return written;
    warnings.push_back(fmt::format("ALTER SYSTEM SET {} was not restored: {}", fault.setting, fault.text));
  }
}

}  // namespace

std::string describe(const std::vector<Span>& spans) {
  std::vector<std::string> parts;
  for (const Span& span : spans) {
    if (!span.backups.empty()) parts.push_back(fmt::format("{} to {}", format_here(span.from), format_here(span.to)));
  }
  return parts.empty() ? "no point in time" : join(parts, "; ");
}

Result<std::string> choose_backup(const RecoveryTarget& target, const std::vector<Backup>& backups,
                                  const std::vector<Span>& spans, bool grows) {
  if (backups.empty()) return fail(Errc::invalid, "there is no backup yet");
  const auto impossible = [&] {
    return fail(Errc::invalid, fmt::format("no backup can be recovered to {}. Recoverable range: {}", describe(target),
                                           describe(spans)));
  };
  if (target.kind == RecoveryTarget::Kind::time) {
    for (auto span = spans.rbegin(); span != spans.rend(); ++span) {
      const bool reaches = target.time <= span->to || (grows && span == spans.rbegin() && span->missing.empty());
      const Backup* backup = reaches ? newest_before(*span, backups, target.time) : nullptr;
      if (backup != nullptr) return backup->label;
    }
    return impossible();
  }
  if (target.kind == RecoveryTarget::Kind::backup) return target.name;
  for (auto span = spans.rbegin(); span != spans.rend(); ++span) {
    for (auto label = span->backups.rbegin(); label != span->backups.rend(); ++label) {
      const Backup* backup = find_backup(backups, *label);
      if (backup == nullptr || backup->abandoned) continue;
      if (target.kind != RecoveryTarget::Kind::lsn || backup->lsn_stop <= target.lsn.bytes) return backup->label;
    }
  }
  return impossible();
}

Result<void> check_backup_reaches(const Backup& backup, const RecoveryTarget& target) {
  if (target.kind == RecoveryTarget::Kind::backup) return {};
  if (backup.abandoned)
    return fail(Errc::invalid, fmt::format("backup {0} is on a timeline that a failover abandoned, so it can be "
                                           "restored only to its own end, with --to {0}",
                                           backup.label));
  if ((target.kind == RecoveryTarget::Kind::time && target.time < backup.stop) ||
      (target.kind == RecoveryTarget::Kind::lsn && target.lsn.bytes < backup.lsn_stop))
    return fail(Errc::invalid, fmt::format("backup {} ended after {}", backup.label, describe(target)));
  return {};
}

std::vector<std::string> restore_arguments(const RestoreOrder& order) {
  std::vector<std::string> out = {
      "--set=" + order.label, "--pg1-path=" + order.data_dir,
      // Else a tablespace would be restored into the place of the one that the old cluster uses.
      "--tablespace-map-all=" + tablespace_directory(order),
      // However it is started, it must not archive to the repository from which it was restored.
      "--archive-mode=off", "--log-level-console=detail"};
  // For other targets, prepare_recovery() adds the settings after it has read the WAL.
  if (order.target.kind == RecoveryTarget::Kind::backup) {
    out.insert(out.end(), {"--type=immediate", "--target-action=promote"});
  } else if (order.target.kind != RecoveryTarget::Kind::latest || order.timeline != 0) {
    out.emplace_back("--target-timeline=current");  // else pgBackRest may reject the archive's newest timeline
  }
  out.emplace_back("restore");
  return out;
}

Result<void> restore_files(Runner& runner, const Repository& repository, const RestoreOrder& order,
                           const Runner::Progress& progress) {
  if (auto made = os::make_private_folder(order.data_dir); !made) return made;
  auto done = pgbackrest(runner, repository, restore_arguments(order), kRestoreLimits, progress);
  // pgBackRest creates each directory with its recorded mode, and then fails to fill one that is write-protected, as
  // pg_tblspc is in a cluster of `up`. It gives that mode to the directories of the tablespaces as well.
  while (!done && done.error().text.find("Permission denied") != std::string::npos &&
         allow_writes_below({order.data_dir, tablespace_directory(order)})) {
    // --delta accepts the existing directories only beside this file, which it then replaces.
    if (auto written = os::write_atomic(order.data_dir + "/PG_VERSION", ""); !written) return written;
    std::vector<std::string> arguments = restore_arguments(order);
    arguments.insert(arguments.begin(), "--delta");
    Runner preserving = runner;
    preserving.ignore_mode_changes();
    done = pgbackrest(preserving, repository, arguments, kRestoreLimits, progress);
  }
  if (!done) return std::unexpected(done.error());
  return protect_tablespaces(order.data_dir);
}

Result<Restored> restore_server(Runner& runner, const Repository& repository, const RestoreOrder& order,
                                const NewHome& home, const Say& say) {
  if (auto done = restore_files(runner, repository, order, say_percent(say, "restored")); !done)
    return std::unexpected(done.error());
  say(fmt::format("{} is restored; replaying WAL", order.label));
  const os::FileSystem disk(order.data_dir);
  const auto stop = prepare_recovery(runner, repository, order, say);
  if (!stop) return std::unexpected(stop.error());
  if (order.replay_tablespaces) {
    const auto prepared = tablespaces_to_replay(runner, repository, order, *stop, say).and_then([&](const auto& found) {
      return prepare_tablespace_locations(found, home.neighbors);
    });
    if (!prepared) return std::unexpected(prepared.error());
    unprotect_tablespaces(order.data_dir);
  }
  PrivateServer server(runner, home.bin_dir, order.data_dir, home.socket_dir, home.roles.front().user);
  if (const auto started = server.start(kLongWork); !started) {
    const auto location = order.replay_tablespaces ? std::nullopt : refused_tablespace(server);
    if (!location) return std::unexpected(started.error());
    // A member that is restored in place cannot have tablespaces.
    return fail(
        Errc::denied,
        fmt::format("a tablespace was created after the backup, and recovery would overwrite any files in {}; "
                    "use a later backup or an earlier target{}",
                    *location, home.configuration.empty() ? ", or --replay-tablespaces if that path is empty" : ""));
  }
  unprotect_tablespaces(order.data_dir);
  const auto timeline = server.ask(
      "SELECT pg_read_file('pg_wal/' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) || '.history') AS history");
  if (!timeline) return std::unexpected(timeline.error());
  Restored out{server.last_transaction(), settings_in(order.data_dir),
               std::string(timeline->text(0, "history").value_or(""))};
  out.has_libraries = server.has_libraries();
  if (auto checked = check_recovery(server, *stop, out); !checked) return std::unexpected(checked.error());
  // They would read from the slots of the cluster that this came from, and skip what lies in between.
  const auto disabled = server.ask("UPDATE pg_subscription SET subenabled = false WHERE subenabled RETURNING subname");
  if (!disabled) return std::unexpected(disabled.error());
  if (!disabled->empty()) say("restored subscriptions are disabled until ALTER SUBSCRIPTION … ENABLE");
  auto done = remove_dropped_tablespaces(server, order.data_dir);
  if (done) done = set_passwords(server, home.roles);
  if (done && !home.more_sql.empty()) {
    done = server.ask(home.more_sql).transform([&](const net::Rows& rows) {
      for (size_t row = 0; row < rows.size(); ++row) out.warnings.emplace_back(rows.text(row, size_t{0}).value_or(""));
    });
  }
  if (done) done = server.stop();
  if (done) done = disk.sync();
  if (done) done = make_ownerless(order.data_dir);
  if (done) done = reset_unusable_settings(runner, order.data_dir, home, out.warnings);
  if (done) done = note_restored_from(order.data_dir, repository.plan.stanza);
  if (!done) return std::unexpected(done.error());
  return out;
}

bool was_restored_from(const std::string& data_dir, const std::string& stanza) {
  return std::ranges::count(split(os::read_file(data_dir + kOrigins).value_or(""), '\n'), stanza) > 0;
}

Result<void> note_restored_from(const std::string& data_dir, const std::string& stanza) {
  const std::string origins = data_dir + kOrigins;
  return os::write_atomic(origins, os::read_file(origins).value_or("") + stanza + "\n");
}

Result<void> keep_origin(const pg::Layout& layout, const wire::jobs::KeepOrigin& order) {
  if (auto made = os::make_private_folder(layout.state_dir); !made) return made;
  return os::write_atomic(pg::restored_origin(layout), wire::format_json_value(wire::jobs::encode_order(order)));
}

int percent_in(std::string_view output) {
  const size_t end = output.rfind("%)");
  if (end == std::string_view::npos) return 0;
  const size_t begin = output.find_last_of(" (", end);
  const std::string_view number = output.substr(begin + 1, end - begin - 1);
  return static_cast<int>(parse_int(number.substr(0, number.find('.'))).value_or(0));
}

}  // namespace pgdba::backup
