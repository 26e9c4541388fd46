#include "pg/datadir/separate.h"

#include <fmt/format.h>

#include <algorithm>
#include <csignal>
#include <set>
#include <thread>
#include <vector>

#include "base/text.h"
#include "os/durable.h"
#include "os/identity.h"
#include "os/process.h"
#include "pg/actions.h"
#include "pg/config/own_files.h"
#include "pg/config/own_settings.h"
#include "pg/datadir/control.h"
#include "pg/datadir/elsewhere.h"
#include "pg/datadir/newcomer.h"
#include "pg/server/processes.h"
#include "wire/backup_plan.h"
#include "wire/json_value.h"
#include "wire/site_json.h"
#include "wire/strict_default.h"

namespace pgdba::pg {

namespace {

constexpr std::string_view kSeparationPromoted = "promoted\n";
constexpr Duration kSeparationRecovery = 48h;  // the same limit as for the agent's jobs
constexpr const char* kInheritedParameters[] = {"archive_mode",    "archive_command",         "archive_library",
                                                "restore_command", "archive_cleanup_command", "recovery_end_command"};

std::string separation_marker(const Layout& layout) {
  return layout.in_data("pgdba.separating");
}

bool separation_has_promoted(const Layout& layout) {
  return os::read_prefix(separation_marker(layout), 64) == kSeparationPromoted;
}

bool is_inherited_setting(const std::string& name) {
  static const std::set<std::string_view> kKeys = {wire::kBackupKey,
                                                   wire::kSiteKey,
                                                   "standby_cluster",
                                                   "pause",
                                                   "slots",
                                                   "permanent_slots",
                                                   "recovery_conf",
                                                   "permanent_replication_slots",
                                                   "create_replica_methods"};
  return kKeys.contains(name) || std::ranges::count(kInheritedParameters, lower(name)) > 0;
}

// At every level, because each role can have its own parameters.
wire::JsonValue without_inherited_settings(const wire::JsonValue& config) {
  if (config.as_object() == nullptr) return config;
  wire::JsonValue out = wire::JsonValue::object();
  for (const auto& [name, value] : *config.as_object()) {
    if (!is_inherited_setting(name)) out.set(name, without_inherited_settings(value));
  }
  return out;
}

Result<void> rewrite_dynamic_config(const Separation& separation) {
  const std::string path = dynamic_config_file(separation.layout);
  auto config = os::read_data_file(path).and_then(wire::parse_json_value);
  if (!config) config = wire::parse_json_value(separation.default_config);
  if (!config) return std::unexpected(config.error());
  const std::string text = wire::format_json_value(without_inherited_settings(*config), JsonStyle::compact);
  return os::write_durably(path, wire::suspend_strict_default(text));
}

Result<void> remove_archive_parameters(const Layout& layout) {
  std::vector<std::string> lines = split(os::read_data_file(layout.auto_conf()).value_or(""), '\n');
  for (const char* name : kInheritedParameters)
    std::erase_if(lines, [&](const std::string& line) { return setting_in(line, name).has_value(); });
  if (auto done = os::write_durably(layout.auto_conf(), join(lines, "\n")); !done) return done;
  for (const std::string& file : os::list_folder(layout.data_dir)) {
    if (file != "postgresql.conf" && (!file.ends_with(".base.conf") || file.starts_with("pg_"))) continue;
    const auto text = os::read_data_file(layout.in_data(file));
    if (!text) return std::unexpected(text.error());
    // Overridden rather than removed, because they can come from an included file.
    const std::string all = with_includes(layout.in_data(file)).value_or(*text);
    std::string overrides;
    for (const std::string_view name : kInheritedParameters) {
      const std::string off = name == "archive_mode" ? "off" : "";
      if (setting_in(all, name).value_or(off) != off) overrides += setting_line(name, off);
    }
    if (overrides.empty()) continue;
    if (auto done = os::write_durably(layout.in_data(file), *text + "\n" + overrides); !done) return done;
  }
  return {};
}

// Their consumers are connected to the former cluster, so the slots would retain WAL indefinitely.
Result<void> remove_copied_slots(const Layout& layout) {
  const std::string slots = layout.in_data("pg_replslot");
  for (const std::string& name : os::list_folder(slots)) {
    // PostgreSQL removes an incomplete directory with this suffix when it starts, and panics on any other.
    const std::string path = fmt::format("{}/{}", slots, name);
    const std::string doomed = name.ends_with(".tmp") ? path : path + ".tmp";
    if (auto done = doomed == path ? Result<void>() : os::rename_durably(path, doomed); !done) return done;
    if (auto done = os::remove_tree(doomed); !done) return done;
  }
  return os::fsync_folder(slots);
}

Result<void> move_former_state(const Layout& layout) {
  static const std::set<std::string_view> kKept = {"agent.lock", "elsewhere", "format", "former", "programs", "waldir"};
  std::vector<std::string> names = os::list_folder(layout.state_dir);
  std::erase_if(names,
                [](const std::string& name) { return kKept.contains(name) || name.starts_with("postgresql.log"); });
  std::ranges::stable_partition(names, [](const std::string& name) { return name != "cluster.json"; });
  if (names.empty()) return {};
  if (auto made = os::make_private_folder(former_state(layout)); !made) return made;
  for (const std::string& name : names) {
    const std::string target = fmt::format("{}/{}", former_state(layout), name);
    if (auto done = os::remove_tree(target); !done) return done;
    if (auto done = os::rename_durably(layout.in_state(name), target); !done) return done;
  }
  return os::fsync_folder(layout.state_dir);
}

Result<void> remove_former_files(const Layout& layout) {
  // On the original's machine, these identify the original's postmaster, shared memory and guardian.
  return os::remove_durably(layout.postmaster_pid())
      .and_then([&] { return os::remove_tree(layout.run_dir); })
      .and_then([&] { return remove_archive_parameters(layout); })
      .and_then([&] { return remove_copied_slots(layout); })
      .and_then([&] { return move_former_state(layout); })
      .and_then([&] { return os::remove_durably(scope_file(layout)); });
}

// `mode` is what follows the program's name, and must come first.
Result<std::string> run_postgres_alone(net::Loop& loop, const Separation& separation, std::vector<std::string> mode,
                                       const std::string& sql, Duration timeout) {
  const Layout& layout = separation.layout;
  const BootTime soon = loop.after(30s);
  const auto control = net::run_blocking(loop, read_control(loop, separation.install, layout.data_dir, soon), soon);
  if (!control) return std::unexpected(control.error());
  const std::string config = find_own_files(layout, "").config_file;
  std::vector<std::string> settings = {"config_file=" + (config.empty() ? "/dev/null" : config),
                                       "data_directory=" + layout.data_dir,
                                       "archive_mode=off",
                                       "restore_command=exit 1",
                                       "recovery_end_command=",
                                       "archive_cleanup_command=",
                                       "recovery_min_apply_delay=0",
                                       "recovery_target_timeline=latest",
                                       "hot_standby=off",
                                       "synchronous_standby_names=",
                                       "default_transaction_read_only=off",
                                       "shared_buffers=128MB",
                                       "huge_pages=off",
                                       "exit_on_error=on",
                                       "log_destination=stderr",
                                       "lc_messages=C"};
  for (const char* target : {"", "_lsn", "_name", "_time", "_xid"})
    settings.push_back(fmt::format("recovery_target{}=", target));
  if (const auto prepared = control->settings.find("max_prepared_transactions"); prepared != control->settings.end())
    settings.push_back(prepared->first + "=" + prepared->second);
  net::ProcessSpec spec;
  // The shell replaces itself, so that PostgreSQL receives the signal if this process is killed.
  spec.argv = {"/bin/sh", "-c", "exec \"$@\" <<END\n$0\nEND", sql, separation.install.program("postgres")};
  spec.argv.insert(spec.argv.end(), mode.begin(), mode.end());
  spec.argv.insert(spec.argv.end(), {"-D", layout.data_dir});
  for (const std::string& setting : settings) spec.argv.insert(spec.argv.end(), {"-c", setting});
  if (!sql.empty()) spec.argv.emplace_back("template1");
  spec.cwd = layout.data_dir;
  spec.run_as = separation.run_as;
  spec.parent_death_signal = SIGKILL;
  const os::ActAsCaller caller;
  const BootTime deadline = loop.after(timeout);
  auto ran = net::run_blocking(loop, net::run_process(loop, std::move(spec), deadline), deadline + 1s);
  if (!ran) return std::unexpected(ran.error());
  if (ran->status.success()) return std::move(ran->output);
  const std::string_view output = trim(ran->output);
  return fail(Errc::invalid, fmt::format("PostgreSQL {}: {}", ran->status.describe(),
                                         output.substr(output.size() - std::min<size_t>(output.size(), 1000))));
}

// Single-user mode starts no archiver and no background worker. Archive recovery, unlike crash recovery, ends on a new
// timeline, so that other copies of the original can be rewound to this one.
Result<void> promote_alone(net::Loop& loop, const Separation& separation) {
  const Layout& layout = separation.layout;
  if (auto done = os::write_durably(layout.in_data("recovery.signal"), ""); !done) return done;
  if (auto done = os::remove_durably(layout.standby_signal()); !done) return done;
  const auto output =
      run_postgres_alone(loop, separation, {"--single"},
                         "UPDATE pg_catalog.pg_subscription SET subenabled = false WHERE subenabled\n"
                         "SELECT 'enabled=' || count(*) FROM pg_catalog.pg_subscription WHERE subenabled",
                         kSeparationRecovery);
  if (!output) return std::unexpected(output.error());
  if (output->find("\"enabled=0\"") == std::string::npos || !says_shut_down(layout.data_dir))
    return fail(Errc::invalid, "could not disable the subscriptions: " + *output);
  return os::write_durably(separation_marker(layout), kSeparationPromoted);
}

// Afterwards has_record() is false.
Result<void> restore_own_configuration(const Layout& layout) {
  if (is_our_conf(os::read_data_file(layout.postgresql_conf()).value_or(""))) {
    const auto rules = os::read_data_file(layout.in_data("pg_hba.base.conf"));
    auto done = rules ? os::write_durably(layout.hba_conf(), *rules) : os::remove_durably(layout.hba_conf());
    if (done) done = os::write_durably(layout.postgresql_conf(), os::read_data_file(layout.base_conf()).value_or(""));
    if (!done) return done;
  }
  for (const std::string& path :
       {layout.base_conf(), layout.novote_mark(), layout.initdb_mark(), layout.timelines_file()}) {
    if (auto done = os::remove_durably(path); !done) return done;
  }
  return {};
}

}  // namespace

bool is_being_separated(const Layout& layout) {
  return os::exists(separation_marker(layout));
}

Result<void> check_unused(const Layout& layout, const std::string& original) {
  // The server of a killed separate() exits shortly after it.
  for (int i = 0; i < 50 && is_being_separated(layout) && !processes_in(layout.data_dir).empty(); ++i)
    std::this_thread::sleep_for(100ms);
  if (!processes_in(layout.data_dir).empty())
    return fail(Errc::conflict,
                fmt::format("PostgreSQL is running in {0}; stop it: pg_ctl stop -D {0}", layout.data_dir));
  std::set<std::string> own;
  for (const std::string& directory : folders_elsewhere(layout)) own.insert(os::real_path(directory));
  if (own.empty()) return {};
  std::set<std::string> others;
  if (!original.empty()) others.insert(os::real_path(original));
  for (const pid_t pid : os::all_pids()) {
    const std::string cwd = fmt::format("/proc/{}/cwd", pid);
    if (os::exists(cwd + "/PG_VERSION")) others.insert(os::real_path(cwd));
  }
  others.erase(os::real_path(layout.data_dir));
  for (const std::string& other : others) {
    for (const std::string& directory : folders_elsewhere(Layout::beside(other))) {
      if (!own.contains(os::real_path(directory))) continue;
      return fail(Errc::conflict,
                  fmt::format("{} is also used by the server in {}; copy that directory too, and change the link in "
                              "pg_tblspc or the link pg_wal in {}",
                              directory, other, layout.data_dir));
    }
  }
  return {};
}

Result<void> forget_cluster(const Layout& layout) {
  return mark_novote(layout).and_then([&] { return os::remove_durably(dynamic_config_file(layout)); }).and_then([&] {
    return remove_former_files(layout);
  });
}

Result<void> check_separation(net::Loop& loop, const Separation& separation) {
  if (os::target_exists(separation.layout.unusable_mark()))
    return fail(Errc::invalid, "this data directory was copied during a clone or rewind, and is incomplete");
  const std::string label = os::read_prefix(separation.layout.in_data("backup_label"), 200);
  const size_t file = label.find("(file ");
  if (file != std::string::npos && !os::exists(separation.layout.in_data("pg_wal/" + label.substr(file + 6, 24))))
    return fail(Errc::invalid,
                "this backup lacks its WAL; set restore_command in postgresql.auto.conf, create "
                "recovery.signal, and start the agent");
  return run_postgres_alone(loop, separation, {"-C", "port"}, "", 30s).transform([](const std::string&) {});
}

Result<void> separate(net::Loop& loop, const Separation& separation) {
  const Layout& layout = separation.layout;
  if (!separation_has_promoted(layout)) {
    auto done = os::write_durably(separation_marker(layout), "started\n")
                    .and_then([&] { return rewrite_dynamic_config(separation); })
                    .and_then([&] { return remove_former_files(layout); })
                    .and_then([&] { return promote_alone(loop, separation); });
    if (!done) return done;
  }
  return restore_own_configuration(layout).and_then([&] { return os::remove_durably(separation_marker(layout)); });
}

}  // namespace pgdba::pg
