// POST /reload with `wait_ms` in its body, which is answered when the reload has taken effect.
//
// 200 has `postgres` (whether PostgreSQL has reloaded as well) and `warnings`; 503 is a failure, 504 a timeout, and
// 400 an invalid `wait_ms`. Patroni ignores the body and answers 202. Each request waits for a reload
// that began after it arrived, so concurrent requests cannot confirm each other too early.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <iterator>

#include "agent/agent.h"
#include "base/text.h"
#include "conf/access_rules.h"
#include "model/names.h"
#include "net/pq.h"
#include "os/durable.h"
#include "pg/config/ident.h"
#include "pg/config/member_files.h"
#include "pg/config/own_settings.h"
#include "pg/config/trial_start.h"
#include "wire/archive_settings.h"
#include "wire/json_value.h"

namespace pgdba::agent {

namespace {

constexpr Duration kReloadPoll = 20ms;
constexpr Duration kFileCheckTimeout = 10s;
constexpr int64_t kMaxReloadWaitMs = 1'000'000'000;

// Returns the errors; all settings that could not be applied; whether only a restart can load the TLS key; the
// settings that require a restart; and the lines of included files that ALTER SYSTEM overrides.
// PostgreSQL keeps pending_restart set after a line that requires a restart is removed again.
// A rule that has a type was loaded, and its error is only a remark. "Could not be applied" is also reported for a
// setting that waits for a restart, and for a built-in string setting that names an object in another database.
constexpr const char* kFileErrorsQuery = R"(WITH settings AS (
  SELECT pg_catalog.concat_ws(': ', f.sourcefile || ' line ' || f.sourceline, f.name, error) AS message,
    error <> 'setting could not be applied'
      OR s.context <> 'postmaster' AND (s.vartype <> 'string' OR s.name LIKE '%.%') AS certain
  FROM pg_catalog.pg_file_settings f
    LEFT JOIN pg_catalog.pg_settings s ON pg_catalog.lower(s.name) = pg_catalog.lower(f.name)
  WHERE error NOT LIKE '%without restarting%'
), errors AS (
  SELECT message FROM settings WHERE certain
  UNION ALL SELECT 'pg_hba.conf line ' || line_number || ': ' || error FROM pg_catalog.pg_hba_file_rules
    WHERE error IS NOT NULL AND type IS NULL
  {}
) SELECT (SELECT pg_catalog.string_agg(message, '; ') FROM errors),
  (SELECT pg_catalog.string_agg(message, '; ') FROM settings),
  pg_catalog.current_setting('ssl') = 'on' AND pg_catalog.current_setting('ssl_passphrase_command') <> ''
    AND pg_catalog.current_setting('ssl_passphrase_command_supports_reload') = 'off',
  (SELECT pg_catalog.string_agg(name, ', ') FROM pg_catalog.pg_settings
    WHERE pending_restart AND (name <> 'restore_command' OR pg_catalog.pg_is_in_recovery()) AND (source = 'configuration file'
      OR pg_catalog.lower(name) IN (SELECT pg_catalog.lower(name) FROM pg_catalog.pg_file_settings WHERE error IS NOT NULL))),
  (SELECT pg_catalog.string_agg(f.name || ' in ' || f.sourcefile || ' line ' || f.sourceline, ', ')
    FROM pg_catalog.pg_file_settings f JOIN pg_catalog.pg_file_settings a
      ON pg_catalog.lower(a.name) = pg_catalog.lower(f.name) AND a.setting <> f.setting
    WHERE a.sourcefile = pg_catalog.current_setting('data_directory') || '/postgresql.auto.conf'
      AND f.sourcefile NOT IN (a.sourcefile, pg_catalog.current_setting('config_file'),
        pg_catalog.current_setting('data_directory') || '/postgresql.conf')))";
constexpr const char* kIdentErrors = R"(UNION ALL SELECT 'pg_ident.conf line ' || line_number || ': ' || error
  FROM pg_catalog.pg_ident_file_mappings WHERE error IS NOT NULL)";
constexpr int kFirstVersionWithIdentView = 15;

// A check that could not run has not passed.
std::unexpected<Error> unconfirmed(const Error& error) {
  return fail(error.code == Errc::timeout ? Errc::timeout : Errc::unavailable,
              "the settings may have been loaded, but could not be checked: " + error.text);
}

// The parts of PostgreSQL's files in which a rendering discards manual changes.
struct FileSnapshot {
  std::map<std::string, std::string> altered;    // by ALTER SYSTEM
  std::map<std::string, std::string> generated;  // by path
  std::string ha_conf;                           // contains a hash of the generated text
  std::vector<std::string> missing{};            // files with the operator's contents
  std::string own_ident{};                       // pg_ident.conf, if the operator wrote it and no copy exists
  std::string ident{};
};

Task<FileSnapshot> snapshot_files(net::Loop& loop, pg::Layout layout) {
  const std::function<FileSnapshot()> read = [layout] {
    FileSnapshot files{pg::read_auto_conf(layout), {}, os::read_data_file(layout.ha_conf()).value_or("")};
    for (const std::string& path : {layout.postgresql_conf(), layout.hba_conf(), layout.live_hba_conf()})
      files.generated[path] = os::read_data_file(path).value_or("");
    files.ident = os::read_data_file(layout.ident_conf()).value_or("");
    const bool has_ident_copy = os::target_exists(layout.in_data("pg_ident.base.conf"));
    if (!has_ident_copy && !pg::is_our_conf(files.ident)) files.own_ident = files.ident;
    if (!has_ident_copy && !os::target_exists(layout.ident_conf())) files.missing.push_back(layout.ident_conf());
    if (!os::target_exists(layout.base_conf())) files.missing.push_back(layout.base_conf());
    return files;
  };
  co_return co_await loop.offload(read);
}

void warn_of_discarded_changes(const FileSnapshot& before, const FileSnapshot& after,
                               std::vector<std::string>& warnings) {
  for (const auto& [name, value] : before.altered) {
    if (pg::wins_over_files(name) && !after.altered.contains(name))
      warnings.push_back(fmt::format("ALTER SYSTEM SET {} was undone, because pgdba manages this parameter", name));
  }
  for (const std::string& path : before.missing) {
    if (std::ranges::count(after.missing, path) == 0)
      warnings.push_back(fmt::format("{} was missing and has been created; any manual changes in it are lost", path));
  }
  const auto without_blanks = [](std::string text) {
    std::erase_if(text, [](char c) { return c == ' ' || c == '\t' || c == '\r'; });
    return text;
  };
  const auto is_lost = [&, kept = without_blanks(after.ident)](const std::string& line) {
    return !trim(line).starts_with('#') && kept.find(without_blanks(line)) == std::string::npos;
  };
  if (std::ranges::any_of(split(pg::with_agent_map(before.own_ident, "", ""), '\n'), is_lost))
    warnings.emplace_back("the mappings in pg_ident.conf were overwritten by postgresql.pg_ident");
  if (before.ha_conf != after.ha_conf) return;  // the generated text has changed as well
  for (const auto& [path, text] : before.generated) {
    if (text != after.generated.at(path))
      warnings.push_back(fmt::format("manual changes to {} were overwritten, because pgdba generates this file", path));
  }
}

Task<Result<net::Rows>> query_file_errors(net::Loop& loop, pg::Server& server, BootTime deadline) {
  net::PgConnection connection(loop);
  const auto connected = co_await server.connect(connection, server.local_target("pgdba_reload"), deadline);
  if (!connected) co_return std::unexpected(connected.error());
  const std::string query = fmt::format(fmt::runtime(kFileErrorsQuery),
                                        server.install().major() >= kFirstVersionWithIdentView ? kIdentErrors : "");
  co_return co_await connection.query(query, {}, deadline);
}

// Rendering alone does not detect an error in a file that pgdba does not write, and only a new connection proves that
// the postmaster has handled the signal. Returns warnings. Errc::invalid: a file has an error.
Task<Result<std::vector<std::string>>> check_postgres_files(net::Loop& loop, LocalPg& local, SettingsCheck& settings,
                                                            BootTime deadline) {
  const auto rows = co_await query_file_errors(loop, local.server(), std::min(deadline, loop.after(kFileCheckTimeout)));
  if (!rows) co_return unconfirmed(rows.error());
  if (const auto errors = rows->text(0, 0))
    co_return fail(Errc::invalid, fmt::format("PostgreSQL rejected the configuration: {}", *errors));
  std::vector<std::string> warnings;
  if (rows->text(0, 2) == "t")
    warnings.emplace_back(
        "an encrypted TLS key is loaded only by a restart, because ssl_passphrase_command_supports_reload is off");
  if (const auto names = rows->text(0, 3))
    warnings.push_back(fmt::format("a restart of PostgreSQL is required for {}", *names));
  if (local.reading().newcomer.started_elsewhere) {
    warnings.emplace_back(
        "parameters and pg_ident take effect at the first restart of this adopted server; until then it uses its own "
        "configuration files, whose values and certificates are not fully validated");
    co_return warnings;
  }

  // The server only logs an invalid value or certificate, and keeps the previous one.
  const auto verdict = co_await settings.evaluate_current(deadline);
  if (!verdict) co_return unconfirmed(verdict.error());
  if (verdict->fault) {
    const auto lines = rows->text(0, 1);
    co_return fail(Errc::invalid, fmt::format("PostgreSQL rejected the configuration: {}{}{}", verdict->fault->text,
                                              lines ? "; " : "", lines.value_or("")));
  }
  for (const auto& [name, role] : local.server().inputs().roles) {
    if (const std::string problem = conf::ident_syntax_problem(role.pg_ident); !problem.empty())
      warnings.push_back(fmt::format("in the role {}: {}", name, problem));
  }
  const auto inputs = pg::inputs_for_role(local.server().inputs(), pg::role_of_config(local.reading().on_disk));
  for (const auto& [name, value] : verdict->altered) {
    if (const auto own = inputs.parameters.find(name); own != inputs.parameters.end() && own->second != value)
      warnings.push_back(fmt::format("{0} is overridden by ALTER SYSTEM; run ALTER SYSTEM RESET {0}", name));
  }
  if (const auto lines = rows->text(0, 4))
    warnings.push_back(fmt::format("ALTER SYSTEM overrides {}; run ALTER SYSTEM RESET", *lines));
  co_return warnings;
}

}  // namespace

Task<net::Response> Agent::answer_reload(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = api_.refuse_early(request, peer)) co_return std::move(*refusal);
  const int64_t wait_ms = wire::parse_json_value(request.body).value_or(wire::JsonValue()).integer("wait_ms", -1);
  if (wait_ms < 0 && request.body.find("wait_ms") != std::string::npos)
    co_return rest::json_response(R"({"message":"wait_ms must be a non-negative integer in a JSON object"})", 400);
  FileSnapshot before;
  if (wait_ms >= 0) before = co_await snapshot_files(loop_, local_.settings().layout);
  net::Response scheduled = co_await api_.answer(request, peer);
  if (scheduled.status != 202 || wait_ms < 0) co_return scheduled;

  const BootTime deadline = loop_.after(std::chrono::milliseconds(std::min(wait_ms, kMaxReloadWaitMs)));
  std::vector<std::string> warnings = last_reload_.warnings;
  const std::string certificate_error = last_reload_.certificate_error;
  Result<bool> reloaded = co_await await_reload(warnings, deadline);
  if (reloaded && !certificate_error.empty()) reloaded = fail(Errc::invalid, certificate_error);

  wire::JsonValue body;
  std::vector<std::string> discarded;
  if (!reloaded || *reloaded) {
    const FileSnapshot after = co_await snapshot_files(loop_, local_.settings().layout);
    warn_of_discarded_changes(before, after, discarded);
  }
  if (!reloaded) {
    discarded.insert(discarded.begin(), reloaded.error().text);
    body.set("message", join(discarded, "; "));
    co_return rest::json_response(wire::format_json_value(body, JsonStyle::compact),
                                  reloaded.error().code == Errc::timeout ? 504 : 503);
  }
  std::ranges::copy(discarded, std::back_inserter(warnings));
  if (client_access_.generated() && settings_.postgresql.pg_hba != merged_.at_start.pg_hba &&
      !wire::parse_access_settings(dynamic_.json()).pg_hba.empty())
    warnings.emplace_back(
        "postgresql.pg_hba in patroni.yml is overridden by the cluster's list; use `pgdba cluster config set`");
  std::ranges::copy(wire::archive_setting_warnings(dynamic_.json(), settings_.postgresql.parameters),
                    std::back_inserter(warnings));
  std::ranges::copy(merged_.problems, std::back_inserter(warnings));
  std::ranges::copy(dynamic_.warnings(), std::back_inserter(warnings));
  for (const model::Condition& warning : hooks_.warnings()) warnings.push_back(warning.text);
  std::ranges::copy(local_.file_warnings(), std::back_inserter(warnings));
  body.set("message", "reloaded").set("postgres", *reloaded);
  body.set("warnings", wire::JsonValue::List(warnings.begin(), warnings.end()));
  co_return rest::json_response(wire::format_json_value(body, JsonStyle::compact));
}

Task<Result<bool>> Agent::await_reload(std::vector<std::string>& warnings, BootTime deadline) {
  const auto skipped = [&warnings](const std::string& reason) {
    warnings.push_back("PostgreSQL was not reloaded: " + reason);
    return false;
  };
  if (upgrade_.suspended()) co_return skipped("a major upgrade is in progress");
  const uint64_t reload = dynamic_.reloads();
  std::optional<BootTime> first_failure;
  while (loop_.now() < deadline) {
    co_await loop_.sleep_for(kReloadPoll);
    if (dynamic_.computed_reloads() < reload) continue;
    const std::optional<model::PgState> state = status().state;
    if (state == model::PgState::running && !local_.guarded() && !local_.reading().newcomer.started_elsewhere) {
      warnings.emplace_back(
          "PostgreSQL was started outside pgdba, so its reload cannot be confirmed; the agent restarts it unless the "
          "cluster is paused");
      co_return false;
    }
    const bool rendered =
        (state || local_.reading().access_refused) && rendering_.seen_by(local_.reading().measured_at);
    if (!rendered && rendering_.seen_by(loop_.now())) local_.observe_now();  // only the reading is missing
    if (state && *state != model::PgState::running) {
      // The files are written only after a clone, a rewind or a start, which can take hours.
      const ha::Action* action = lanes_.running(ha::Lane::local);
      const bool busy = action != nullptr && action->id < kOwnActions;
      if (rendered || busy || local_.reading().data != model::DataDir::present)
        co_return skipped(fmt::format("its state is \"{}\"", model::to_string(*state)));
    }
    const std::optional<BootTime> failure = rendering_.failed_at();
    if (!rendered && (!failure || failure == first_failure)) continue;

    const std::string message = rendering_message_;
    if (rendered && !message.empty()) co_return skipped(message);
    const auto files = co_await check_postgres_files(loop_, local_, settings_check_, deadline);
    if (!files && files.error().code == Errc::invalid) co_return std::unexpected(files.error());
    if (rendered) {
      if (!files && files.error().code == Errc::timeout) continue;
      if (!files) co_return std::unexpected(files.error());
      std::ranges::copy(*files, std::back_inserter(warnings));
      co_return true;
    }
    // A single failure can be caused by load or by a change of role. The rendering is then repeated.
    if (first_failure)
      co_return fail(Errc::unavailable, "could not reload PostgreSQL or confirm the reload: " + message);
    first_failure = failure;
  }
  co_return fail(Errc::timeout, "PostgreSQL has not reloaded yet");
}

}  // namespace pgdba::agent
