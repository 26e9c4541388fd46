// POST /reload with `wait_ms` in its body, which is answered when the reload has taken effect.
//
// 200 has `postgres` (whether PostgreSQL has reloaded as well) and `warnings`; 503 is a failure, and 504 a timeout.
// Patroni and older agents ignore the body and answer 202. Each request waits for a reload that began after it arrived,
// so concurrent requests cannot confirm each other too early.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <iterator>

#include "agent/agent.h"
#include "model/names.h"
#include "net/pq.h"
#include "wire/json_value.h"

namespace pgdba::agent {

namespace {

constexpr Duration kReloadPoll = 20ms;
constexpr Duration kFileCheckTimeout = 10s;
constexpr int64_t kMaxReloadWaitMs = 1'000'000'000;

// Returns the errors; all settings that could not be applied; and whether only a restart can load the TLS key.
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
    AND pg_catalog.current_setting('ssl_passphrase_command_supports_reload') = 'off')";
constexpr const char* kIdentErrors = R"(UNION ALL SELECT 'pg_ident.conf line ' || line_number || ': ' || error
  FROM pg_catalog.pg_ident_file_mappings WHERE error IS NOT NULL)";
constexpr int kFirstVersionWithIdentView = 15;

// Rendering alone does not detect an error in a file that pgdba does not write. Errc::invalid: there is one.
Task<Result<void>> check_postgres_files(net::Loop& loop, LocalPg& local, SettingsCheck& settings,
                                        std::vector<std::string>& warnings, BootTime deadline) {
  deadline = std::min(deadline, loop.after(kFileCheckTimeout));
  net::PgConnection connection(loop);
  const auto connected = co_await connection.connect(local.server().local_target("pgdba_reload"), deadline);
  if (!connected) co_return fail(Errc::unavailable, connected.error().text);
  const std::string query = fmt::format(fmt::runtime(kFileErrorsQuery),
                                        local.install().major() >= kFirstVersionWithIdentView ? kIdentErrors : "");
  const auto rows = co_await connection.query(query, {}, deadline);
  if (!rows) co_return fail(Errc::unavailable, rows.error().text);
  if (const auto errors = rows->text(0, 0))
    co_return fail(Errc::invalid, fmt::format("PostgreSQL rejected the configuration: {}", *errors));
  if (rows->text(0, 2) == "t")
    warnings.emplace_back(
        "an encrypted TLS key is loaded only by a restart, because ssl_passphrase_command_supports_reload is off");

  // The server only logs an invalid value or certificate, and keeps the previous one.
  const auto fault = co_await settings.find_current_fault();
  if (!fault) co_return fail(Errc::unavailable, fault.error().text);
  if (!*fault) co_return Result<void>();
  const auto lines = rows->text(0, 1);
  co_return fail(Errc::invalid, fmt::format("PostgreSQL rejected the configuration: {}{}{}", (*fault)->text,
                                            lines ? "; " : "", lines.value_or("")));
}

}  // namespace

Task<net::Response> Agent::answer_reload(const net::Request& request, const net::PeerAddress& peer) {
  net::Response scheduled = co_await api_.answer(request, peer);
  if (scheduled.status != 202) co_return scheduled;
  const int64_t wait_ms = wire::parse_json_value(request.body).value_or(wire::JsonValue()).integer("wait_ms", -1);
  if (wait_ms < 0) co_return scheduled;

  const BootTime deadline = loop_.after(std::chrono::milliseconds(std::min(wait_ms, kMaxReloadWaitMs)));
  std::vector<std::string> warnings = last_reload_.warnings;
  const std::string certificate_error = last_reload_.certificate_error;
  Result<bool> reloaded = co_await await_reload(warnings, deadline);
  if (reloaded && !certificate_error.empty()) reloaded = fail(Errc::invalid, certificate_error);

  wire::JsonValue body;
  if (!reloaded) {
    body.set("message", reloaded.error().text);
    co_return rest::json_response(wire::format_json_value(body, JsonStyle::compact),
                                  reloaded.error().code == Errc::timeout ? 504 : 503);
  }
  std::ranges::copy(merged_.problems, std::back_inserter(warnings));
  std::ranges::copy(dynamic_.refused(), std::back_inserter(warnings));
  std::ranges::copy(dynamic_.access_problems(), std::back_inserter(warnings));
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
    const bool rendered = state && rendering_.seen_by(local_.reading().measured_at);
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
    const auto files = co_await check_postgres_files(loop_, local_, settings_check_, warnings, deadline);
    if (!files && files.error().code == Errc::invalid) co_return tl::unexpected(files.error());
    if (rendered) {
      if (!files) warnings.push_back("could not check PostgreSQL's configuration files: " + files.error().text);
      co_return true;
    }
    // A single failure can be caused by load or by a change of role. The rendering is then repeated.
    if (first_failure) co_return fail(Errc::unavailable, "could not reload PostgreSQL: " + message);
    first_failure = failure;
  }
  co_return fail(Errc::timeout, "PostgreSQL has not reloaded yet");
}

}  // namespace pgdba::agent
