// Adopts a server or backup that pgdba did not create; see newcomer.h.
#include <fmt/format.h>
#include <signal.h>

#include <algorithm>
#include <filesystem>
#include <memory>

#include "base/text.h"
#include "model/published_settings.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/config/hba.h"
#include "pg/config/member_files.h"
#include "pg/config/own_files.h"
#include "pg/config/own_settings.h"
#include "pg/datadir/control.h"
#include "pg/datadir/marks.h"
#include "pg/datadir/newcomer.h"
#include "pg/server/log_tail.h"
#include "pg/server/processes.h"

namespace pgdba::pg {

namespace {

constexpr std::string_view kHbaBegins =
    "# pgdba: what its settings say, behind what was here; from the next restart on they count alone\n";
constexpr std::string_view kHbaEnds = "# pgdba: end\n";

// ---- configuration of a server that runs on files of its own

std::string own_lines(const model::PgConfig& config, const std::string& generation) {
  const std::pair<std::string, std::string> lines[] = {
      {"lc_messages", "C"},  // the reading of its log for a PANIC goes by these words (H4)
      {"pgdba.config_generation", generation},
      {"pgdba.ha_config", format_ha_config(config)},
      {"pgdba.term", std::to_string(config.term)},
      {model::protected_name("pgdba.ha_config"), format_ha_config(config)},
      {model::protected_name("pgdba.term"), std::to_string(config.term)},
      {model::protected_name("pgdba.starts"), ""},
      {"primary_conninfo", ""},
      {"restart_after_crash", "off"},  // only the agent restarts it (H3)
      {"synchronous_standby_names", format_sync_names(config.sync_names)}};
  std::string out;
  for (const auto& [name, value] : lines) out += fmt::format("{} = '{}'\n", name, value);
  return out;
}

// Settings from ALTER SYSTEM are kept, except those that own_lines() sets.
bool is_in_own_lines(const std::string& name) {
  static constexpr std::string_view kNames[] = {"lc_messages", "primary_conninfo", "restart_after_crash",
                                                "synchronous_standby_names"};
  return name.starts_with("pgdba.") || std::ranges::find(kNames, name) != std::end(kNames);
}

Result<void> write_auto_conf(const Layout& layout, const std::string& lines) {
  auto text = os::read_data_file(layout.auto_conf());
  if (!text && text.error().code != Errc::not_found) return std::unexpected(text.error());
  std::string kept;
  for (const std::string& line : split(text.value_or(""), '\n')) {
    const std::string name = lower(trim(line).substr(0, trim(line).find_first_of(" \t=")));
    if (!line.empty() && !is_in_own_lines(name)) kept += line + "\n";
  }
  auto written = os::write_if_different(layout.auto_conf(), kept + lines);
  if (!written) return std::unexpected(written.error());
  return {};
}

std::string without_block(std::string text) {
  const size_t begins = text.find(kHbaBegins);
  const size_t ends = begins == std::string::npos ? begins : text.find(kHbaEnds, begins);
  if (ends != std::string::npos) text.erase(begins, ends + kHbaEnds.size() - begins);
  return text;
}

// A link stays one, and the file as open as it was.
Result<void> write_behind(const std::string& path, const std::string& text) {
  std::error_code error;
  const std::string file = std::filesystem::canonical(path, error);
  if (error) return fail(Errc::unavailable, fmt::format("{}: {}", path, error.message()));
  const auto mode = std::filesystem::status(file, error).permissions();
  auto written = os::write_if_different(file, text);
  if (!written) return std::unexpected(written.error());
  if (*written && !error) std::filesystem::permissions(file, mode, error);
  return {};
}

// Appended after the existing lines, so that no existing client loses access.
void add_hba_lines(const Settings& settings, const FileInputs& inputs, const std::string& hba_file, int major,
                   std::vector<std::string>& warnings) {
  if (inputs.pg_hba.empty()) return;
  constexpr std::string_view kConfigured = "# as configured\n";
  const Hba hba = render_hba(settings, inputs.pg_hba, false, "", major);
  const size_t lines = hba.text.find(kConfigured);
  warnings.insert(warnings.end(), hba.warnings.begin(), hba.warnings.end());
  auto text = os::read_data_file(hba_file);
  if (!text || lines == std::string::npos) {
    warnings.push_back(
        fmt::format("could not read {}: the other members can connect only if it already allows them", hba_file));
    return;
  }
  std::string wanted = without_block(*text);
  if (!wanted.empty() && !wanted.ends_with('\n')) wanted += '\n';
  wanted += fmt::format("{}{}{}", kHbaBegins, std::string_view(hba.text).substr(lines + kConfigured.size()), kHbaEnds);
  if (auto written = write_behind(hba_file, wanted); !written) {
    warnings.push_back(fmt::format(
        "{}: add the pg_hba entries manually, or the other members cannot connect until the pending restart",
        written.error().text));
  }
}

Task<Result<OwnFiles>> files_of_running(Server& server, BootTime deadline) {
  auto rows = co_await server.query(
      "SELECT name, setting FROM pg_settings WHERE name IN ('config_file', 'hba_file', 'ident_file', "
      "'unix_socket_directories') "
      "OR (source = 'command line' AND context <> 'internal')",
      {}, deadline);
  if (!rows)
    co_return std::unexpected(
        std::move(rows.error()).context("while querying the server's configuration file locations"));
  OwnFiles out;
  for (size_t i = 0; i < rows->size(); ++i) {
    const std::string name(rows->text(i, 0).value_or(""));
    std::string value(rows->text(i, 1).value_or(""));
    if (name == "config_file") {
      out.config_file = std::move(value);
    } else if (name == "hba_file") {
      out.hba_file = std::move(value);
    } else if (name == "ident_file") {
      out.ident_file = std::move(value);
    } else {
      out.more[name] = std::move(value);
    }
  }
  co_return out;
}

}  // namespace

Task<Result<Applied>> apply_elsewhere(Server& server, model::PgConfig config, BootTime deadline) {
  auto files = co_await files_of_running(server, deadline);
  if (!files) co_return std::unexpected(files.error());
  const Layout layout = server.settings().layout;
  config.gate_closed = false;  // existing clients keep their access
  config.upstream = model::PgConfig::Upstream::none;
  struct Made {
    std::vector<std::string> warnings;
    std::string generation;
  };
  auto made = std::make_shared<Made>();
  std::function<Result<void>()> write = [layout, made, files = *files, config, settings = server.settings(),
                                         inputs = server.inputs(), major = server.install().major()]() -> Result<void> {
    add_hba_lines(settings, inputs_for_role(inputs, "primary"), files.hba_file, major, made->warnings);
    const std::string hba = os::read_data_file(files.hba_file).value_or("");
    made->generation = fmt::format("{:08x}{:08x}", path_hash(format_ha_config(config)), path_hash(hba));
    if (auto taken = take_own_files(layout, files); !taken) return taken;
    return write_auto_conf(layout, own_lines(config, made->generation));
  };
  if (auto written = co_await server.on_files(write); !written) co_return std::unexpected(written.error());
  Applied out;
  out.warnings = std::move(made->warnings);
  auto postmaster = living_postmaster(layout);
  if (!postmaster || ::kill(*postmaster, SIGHUP) != 0) co_return out;
  for (;;) {
    auto seen = co_await server.query("SELECT current_setting('pgdba.config_generation', true)", {}, deadline);
    if (!seen) co_return std::unexpected(std::move(seen.error()).context("while confirming a reload"));
    if (seen->text(0, 0).value_or("") == made->generation) break;
    if (server.loop().now() + 5ms >= deadline)
      co_return fail(Errc::timeout, "PostgreSQL has not loaded postgresql.auto.conf in time");
    co_await server.loop().sleep_for(5ms);
  }
  out.loaded = true;
  co_return out;
}

namespace {

// ---- a guardian for it

Task<Result<void>> begin_guard(Server& server, BootTime deadline) {
  for (;;) {
    const GuardStatus status = server.guard().status();
    if (status.state == GuardStatus::State::ready) break;
    if (status.state == GuardStatus::State::refused)
      co_return fail(Errc::conflict, "the guardian refused: " + status.problem);
    if (server.loop().now() >= deadline)
      co_return fail(Errc::timeout, "timed out waiting for the guardian to become ready");
    co_await server.loop().sleep_for(1ms);
  }
  if (auto going = server.guard().go(); !going) co_return going;
  while (server.guard().status().state == GuardStatus::State::ready && server.loop().now() < deadline)
    co_await server.loop().sleep_for(1ms);
  co_return Result<void>{};
}

}  // namespace

// Describes, for the operator, what requires the restart.
Task<Result<Attended>> shortcomings(Server& server, BootTime deadline) {
  Attended out;
  auto rows = co_await server.query(
      "SELECT name, setting FROM pg_settings WHERE context IN ('postmaster', 'internal') AND unit IS NULL", {},
      deadline);
  if (!rows) co_return std::unexpected(std::move(rows.error()));
  std::map<std::string, std::string> has;
  for (size_t i = 0; i < rows->size(); ++i)
    has[std::string(rows->text(i, 0).value_or(""))] = std::string(rows->text(i, 1).value_or(""));
  for (const auto& [name, wanted] : server.inputs().parameters) {
    auto now = has.find(name);
    if (now == has.end() || now->second == wanted || is_own_setting(name) || name == "unix_socket_directories")
      continue;
    out.waits[name] = {now->second, wanted};
    out.lacks.push_back(
        fmt::format("{} is {} on this server but {} in the cluster configuration, which applies after the restart; to "
                    "keep the current value, run: pgdba cluster config set postgresql.parameters.{}={}",
                    name, now->second, wanted, name, now->second));
  }
  if (has["wal_level"] == "minimal" || has["max_wal_senders"] == "0") {
    out.lacks.emplace_back(
        "replicas cannot stream from this server until it is restarted: it runs with wal_level = minimal or "
        "max_wal_senders = 0");
  }
  if (has["data_checksums"] == "off" && has["wal_log_hints"] == "off") {
    out.lacks.emplace_back(
        "this server has neither checksums nor wal_log_hints: until it is restarted, it cannot rejoin as a former "
        "primary with pg_rewind and is cloned instead");
  }
  const std::string wanted = join(server.inputs().listen_addresses, ",");
  if (has["listen_addresses"] != wanted) {
    out.waits["listen_addresses"] = {has["listen_addresses"], wanted};
    out.lacks.push_back(
        fmt::format("this server listens on '{}' and will listen on '{}' after its restart; make sure that the other "
                    "members can reach it",
                    has["listen_addresses"], wanted));
  }
  co_return out;
}

Task<Result<Attended>> attend(Server& server, BootTime deadline) {
  const Layout layout = server.settings().layout;
  auto files = co_await files_of_running(server, deadline);
  if (!files) co_return std::unexpected(files.error());
  std::function<Result<void>()> prepare = [layout, files = *files]() -> Result<void> {
    if (auto marked = os::write_durably(bring_in_mark(layout), files.config_file + "\n"); !marked) return marked;
    return take_own_files(layout, files);
  };
  if (auto prepared = co_await server.on_files(prepare); !prepared) co_return std::unexpected(prepared.error());
  auto postmaster = postmaster_elsewhere(layout);
  if (!postmaster) co_return fail(Errc::conflict, "the existing server has exited");
  if (auto launched = server.guard().attend(layout.data_dir, server.settings().log_file, *postmaster); !launched)
    co_return std::unexpected(launched.error());
  if (auto begun = co_await begin_guard(server, deadline); !begun) co_return std::unexpected(begun.error());
  auto lacks = co_await shortcomings(server, deadline);
  co_return lacks ? std::move(*lacks) : Attended();  // the guardian watches, whatever the server answers
}

namespace {

// ---- recovery of a backup

// `prepared`: how many prepared transactions its primary could have.
std::vector<std::string> recovery_command(const Server& server, const OwnFiles& files, const std::string& prepared) {
  const Layout& layout = server.settings().layout;
  std::vector<std::string> out{server.install().program("postgres"), "-D", layout.data_dir};
  const auto set = [&](std::string_view name, std::string_view value) {
    out.emplace_back("-c");
    out.push_back(fmt::format("{}={}", name, value));
  };
  out.emplace_back("-c");
  out.emplace_back(kRecoveryJob);
  set("config_file", files.config_file.empty() ? "/dev/null" : files.config_file);
  set("hot_standby", "off");  // without queries, its settings can be lower than the primary's
  if (!prepared.empty()) set("max_prepared_transactions", prepared);
  set("data_directory", layout.data_dir);
  set("hba_file", layout.in_run("recovery.hba"));
  set("listen_addresses", "");
  set("unix_socket_directories", layout.run_dir);
  set("port", std::to_string(server.inputs().port));
  set("external_pid_file", "");
  set("ssl", "off");  // its certificates may not be on this machine
  set("logging_collector", "off");
  set("lc_messages", "C");
  set("recovery_target_action", "promote");
  set("synchronous_standby_names", "");
  set("primary_conninfo", "");
  set("restart_after_crash", "off");
  return out;
}

Result<void> prepare_recovery(const Layout& layout) {
  if (auto marked = os::write_durably(bring_in_mark(layout), kRecovery); !marked) return marked;
  // The server listens only on a socket in a private directory, so only this agent can connect.
  if (auto written = os::write_durably(layout.in_run("recovery.hba"), "local all all trust\n"); !written)
    return written;
  return os::remove_durably(layout.standby_signal());
}

// Waits until the server accepts connections and pg_control shows a primary. (A backup's pg_control also shows that
// until recovery has begun.)
Task<Result<void>> recovered(Server& server, int64_t log_start, BootTime deadline) {
  for (Duration pause = 20ms;; pause = std::min<Duration>(pause * 2, 1s)) {
    const GuardStatus status = server.guard().status();
    if (status.state == GuardStatus::State::all_dead || (!status.alive && !status.postmaster_alive)) {
      const std::string text(trim(log_from(server.settings().log_file, log_start, 1500)));
      co_return fail(Errc::invalid, fmt::format("PostgreSQL could not finish the recovery of this backup: {}",
                                                text.empty() ? status.problem : text));
    }
    const auto file = read_postmaster_pid(server.settings().layout);
    const bool ready = file && file->pid == status.postmaster_pid && file->status == "ready";
    auto control = co_await read_control(server.loop(), server.install(), server.settings().layout.data_dir,
                                         server.loop().after(5s));
    if (ready && control && control->file.state == model::ControlState::in_production) co_return Result<void>{};
    if (server.loop().now() >= deadline) co_return fail(Errc::timeout, "recovery of this backup has not finished yet");
    co_await server.loop().sleep_for(pause);
  }
}

}  // namespace

Task<Result<void>> finish_recovery(Server& server, std::string config_dir, Progress* progress, BootTime deadline) {
  const Layout layout = server.settings().layout;
  if (auto stopped = co_await server.make_sure_stopped(deadline); !stopped) co_return stopped;
  // A member's backup resembles a stopped data directory. A status poll would recreate standby.signal, and recovery
  // would never finish.
  const Server::JobMark job(server);
  if (progress != nullptr) progress->step = "recovery of the backup";
  std::function<Result<void>()> prepare = [layout] { return prepare_recovery(layout); };
  if (auto prepared = co_await server.on_files(prepare); !prepared) co_return prepared;
  const OwnFiles files = find_own_files(layout, config_dir);
  auto control = co_await read_control(server.loop(), server.install(), layout.data_dir, server.loop().after(5s));
  const std::string prepared = control && control->settings.contains("max_prepared_transactions")
                                   ? control->settings.at("max_prepared_transactions")
                                   : "";
  const int64_t log_start = size_of(server.settings().log_file);
  if (auto launched = server.guard().launch(layout.data_dir, server.settings().log_file,
                                            recovery_command(server, files, prepared), false);
      !launched)
    co_return launched;
  auto done = co_await begin_guard(server, server.loop().after(10s));
  if (done) done = co_await recovered(server, log_start, deadline);
  // Also after a failure, so that no remaining process blocks the next attempt.
  auto ended = co_await server.stop(done ? Server::StopMode::fast : Server::StopMode::immediate, 10min, deadline);
  std::function<Result<void>()> tidy = [layout] { return os::remove_durably(layout.standby_signal()); };
  auto tidied = co_await server.on_files(tidy);
  if (!done) co_return done;
  if (!ended) co_return ended;
  co_return tidied;
}

}  // namespace pgdba::pg
