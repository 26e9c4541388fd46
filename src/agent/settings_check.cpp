#include "agent/settings_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "agent/dynamic.h"
#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "base/text.h"
#include "base/units.h"
#include "conf/dynamic_postgresql.h"
#include "conf/effective.h"
#include "net/log.h"
#include "pg/config/debian_cluster.h"
#include "pg/config/hba.h"
#include "pg/config/member_files.h"
#include "wire/config_json.h"

namespace pgdba::agent {

namespace {

constexpr Duration kRecheckValid = 5min;  // detects a library that was uninstalled
constexpr Duration kRecheckFaulty = 10s;
constexpr Duration kTrialTimeout = 20s;
constexpr int kFailedChecksBeforeWarning = 3;
constexpr const char* kReadOnlySetting = "default_transaction_read_only";

}  // namespace

Task<Result<SettingsCheck::Verdict>> SettingsCheck::evaluate(pg::FileInputs inputs, std::string scratch,
                                                             BootTime deadline) {
  deadline = std::min(deadline, loop_.after(kTrialTimeout));
  const pg::Layout layout = local_.settings().layout;
  const pg::Install install = local_.install();
  auto rejected = co_await remove_invalid_parameters(loop_, local_, inputs, deadline);
  if (!rejected) co_return std::unexpected(rejected.error());
  std::vector<std::string> roles(1);  // the general settings come first
  for (const auto& role : inputs.roles) {
    if (role.second.parameters != inputs.parameters) roles.push_back(role.first);
  }
  Result<std::optional<pg::SettingFault>> fault;
  for (const std::string& role : roles) {
    pg::Trial trial{install, layout, pg::inputs_for_role(inputs, role), layout.in_run(scratch)};
    fault = co_await pg::try_settings(loop_, std::move(trial), deadline);
    if (!fault || *fault) break;
  }
  if (!fault) co_return std::unexpected(fault.error());
  const std::function<std::map<std::string, std::string>()> read = [layout] { return pg::read_auto_conf(layout); };
  Verdict verdict;
  verdict.rejected = std::move(*rejected);
  verdict.fault = std::move(*fault);
  verdict.altered = co_await loop_.offload(read);
  co_return verdict;
}

Task<void> SettingsCheck::check_current(pg::FileInputs inputs) {
  auto verdict = co_await evaluate(inputs, ".trial-current");
  if (inputs != checked_) bad_setting_.reset();
  checked_ = std::move(inputs);
  if (!verdict) {
    check_error_ = "PostgreSQL's settings could not be validated: " + verdict.error().text;
    if (++failed_checks_ == kFailedChecksBeforeWarning) log::warning("config", "{}", check_error_);
    co_return;
  }
  failed_checks_ = 0;
  const auto& values = verdict->altered.contains(kReadOnlySetting) ? verdict->altered : checked_.parameters;
  read_only_ = values.contains(kReadOnlySetting) && parse_bool(values.at(kReadOnlySetting)).value_or(false);
  if (!verdict->fault) {
    bad_setting_.reset();
    co_return;
  }
  const pg::SettingFault& fault = *verdict->fault;
  if (!bad_setting_ || bad_setting_->text != fault.text) log::error("config", "{}", fault.text);
  const bool shared = node_.dynamic().postgresql.parameters.contains(fault.setting) &&
                      !node_.settings().postgresql.parameters.contains(fault.setting);
  const char* source = verdict->altered.contains(fault.setting) ? "alter_system" : shared ? "cluster" : "member";
  bad_setting_ = wire::BadSetting{fault.text, fault.setting, fault.replacement, source};
}

Task<void> SettingsCheck::poll() {
  // An adopted server runs on its own configuration files until its first restart.
  if (local_.reading().data != model::DataDir::present || local_.reading().newcomer.started_elsewhere) {
    bad_setting_.reset();
    failed_checks_ = 0;
    recheck_at_ = {};
    co_return;
  }
  // While PostgreSQL starts, the file is about to be renamed.
  const std::function<std::vector<std::string>()> find_debian = [settings = local_.settings()] {
    return pg::debian_cluster_warnings(settings.layout, settings.config_dir);
  };
  if (local_.reading().answers) debian_warnings_ = co_await loop_.offload(find_debian);
  const pg::FileInputs inputs = local_.server().inputs();
  const std::function<std::string()> read = [layout = local_.settings().layout, inputs] {
    return pg::trial_files_fingerprint(layout, inputs);
  };
  std::string files = co_await loop_.offload(read);
  if (inputs == checked_ && files == fingerprint_ && loop_.now() < recheck_at_) co_return;
  fingerprint_ = std::move(files);
  co_await check_current(inputs);
  recheck_at_ = loop_.after(bad_setting_ || failed_checks_ > 0 ? kRecheckFaulty : kRecheckValid);
}

void SettingsCheck::describe(wire::PgdbaStatus& status) const {
  if (bad_setting_ && checked_ == local_.server().inputs()) status.bad_setting = bad_setting_;
  if (failed_checks_ >= kFailedChecksBeforeWarning)
    status.conditions.push_back(model::condition("settings_not_validated", check_error_));
  for (const std::string& warning : debian_warnings_)
    status.conditions.push_back(model::condition("debian_cluster", warning));
  if (read_only_ && node_.believes_leader())
    status.conditions.push_back(model::condition("read_only_default", kReadOnlySetting));
}

void SettingsCheck::check_access(const model::DynamicConfig& proposed, const std::string& json, wire::JsonValue& errors,
                                 wire::JsonValue& warnings) const {
  const auto problems_of = [&](const model::DynamicConfig& config, const std::string& text) {
    std::vector<std::string> ignored;
    pg::FileInputs inputs =
        file_inputs(with_dynamic_settings(node_.settings(), text).settings, config, local_.install().version, ignored);
    std::vector<std::string> problems =
        access_.generated()
            ? access_.apply(text, inputs)
            : pg::render_hba(local_.settings(), inputs.pg_hba, false, "", local_.install().major()).warnings;
    problems.push_back(conf::ident_syntax_problem(inputs.pg_ident));
    for (const auto& [name, role] : inputs.roles) {
      if (role.pg_ident != inputs.pg_ident) problems.push_back(conf::ident_syntax_problem(role.pg_ident));
      if (role.pg_hba == inputs.pg_hba) continue;
      std::ranges::copy(pg::render_hba(local_.settings(), role.pg_hba, false, "", local_.install().major()).warnings,
                        std::back_inserter(problems));
    }
    std::ranges::copy(with_dynamic_settings(node_.settings(), text).errors, std::back_inserter(problems));
    return problems;
  };
  const model::DynamicConfig& current = node_.dynamic();
  const auto existing = problems_of(current, node_.cluster() != nullptr ? node_.cluster()->config_json : "");
  for (const std::string& problem : problems_of(proposed, json)) {
    if (!problem.empty()) (std::ranges::count(existing, problem) > 0 ? warnings : errors).add(problem);
  }
  const conf::PostgresqlSettings& own = node_.settings().postgresql;
  if (own.pg_hba && !access_.generated() && proposed.postgresql.pg_hba != current.postgresql.pg_hba)
    warnings.add("pg_hba has no effect, because the member's patroni.yml overrides it");
  if (own.pg_ident && proposed.postgresql.pg_ident != current.postgresql.pg_ident)
    warnings.add("pg_ident has no effect, because the member's patroni.yml overrides it");
}

void SettingsCheck::check_replaced_keys(const std::string& json, wire::JsonValue& warnings) const {
  if (node_.cluster() == nullptr) return;
  const auto changes = wire::diff_config(node_.cluster()->config_json, json);
  std::set<std::string> reported;
  for (const wire::ConfigChange& change : changes.value_or(std::vector<wire::ConfigChange>())) {
    const std::vector<std::string> path = split(change.path, '.');
    if (change.after.empty() || path.size() < 2 || path[0] != "postgresql") continue;
    if (conf::file_replaces_key(node_.settings(), path[1]) && reported.insert(path[1]).second)
      warnings.add(fmt::format("{} has no effect, because the member's patroni.yml overrides it", path[1]));
  }
}

// A fault that exists already is only a warning, so that it does not block other changes or a partial repair.
Task<Result<wire::JsonValue>> SettingsCheck::compare(std::optional<model::DynamicConfig> proposed, std::string json) {
  if (local_.reading().data != model::DataDir::present)
    co_return fail(Errc::unavailable, "it has no data directory yet");
  const model::DynamicConfig current = node_.dynamic();
  std::vector<std::string> ignored;
  const pg::FileInputs current_inputs = file_inputs(node_.settings(), current, local_.install().version, ignored);
  conf::AgentSettings settings = node_.settings();
  if (proposed) settings = with_dynamic_settings(settings, json).settings;
  const pg::FileInputs inputs = file_inputs(settings, proposed.value_or(current), local_.install().version, ignored);
  auto after = co_await evaluate(inputs, ".trial-request");
  if (!after) co_return std::unexpected(after.error());
  Result<Verdict> before = Verdict();
  if (proposed && (after->fault || !after->rejected.empty()))
    before = co_await evaluate(current_inputs, ".trial-request");
  if (!before) co_return std::unexpected(before.error());

  wire::JsonValue errors = wire::JsonValue::list(), warnings = wire::JsonValue::list();
  if (after->fault) {
    const bool existed = before->fault && before->fault->setting == after->fault->setting;
    const bool was_hidden =
        before->fault && !after->fault->setting.empty() && current_inputs.parameters.contains(after->fault->setting) &&
        inputs.parameters.contains(after->fault->setting) &&
        current_inputs.parameters.at(after->fault->setting) == inputs.parameters.at(after->fault->setting);
    (existed || was_hidden ? warnings : errors).add(after->fault->text);
  }
  if (!proposed) co_return wire::JsonValue().set("errors", errors).set("warnings", warnings);
  for (const model::Condition& rejected : after->rejected) {
    if (std::ranges::contains(before->rejected, rejected)) continue;
    const std::string& message = rejected.text;
    // Another version of PostgreSQL may have a parameter that this one does not know.
    const bool unknown = message.find("unrecognized configuration parameter") != std::string::npos;
    (unknown ? warnings : errors).add(message.substr(message.find(": ") + 2));
  }
  for (const auto& [name, value] : proposed->postgresql.parameters) {
    const auto old = current.postgresql.parameters.find(name);
    if (conf::is_controlled(name) || (old != current.postgresql.parameters.end() && old->second == value)) continue;
    if (after->altered.contains(name)) {
      warnings.add(fmt::format("{} has no effect, because ALTER SYSTEM overrides it", name));
    } else if (const auto& own = node_.settings().postgresql.parameters; access_.generated()) {
      if (const auto fixed = own.find(lower(name)); fixed != own.end() && fixed->second != value)
        errors.add(fmt::format("{} cannot be changed, because the generated patroni.yml overrides it", name));
    } else if (own.contains(name)) {
      warnings.add(fmt::format("{} has no effect, because the member's patroni.yml overrides it", name));
    }
  }
  check_access(*proposed, json, errors, warnings);
  check_replaced_keys(json, warnings);
  co_return wire::JsonValue().set("errors", errors).set("warnings", warnings);
}

Task<bool> SettingsCheck::await_request_turn(BootTime deadline) {
  while (loop_.now() < std::min(request_until_, deadline)) co_await loop_.sleep_for(20ms);
  if (loop_.now() >= deadline) co_return false;
  request_until_ = loop_.after(2 * kTrialTimeout);  // also ends the turn of a request that was cancelled
  co_return true;
}

Task<Result<SettingsCheck::Verdict>> SettingsCheck::evaluate_current(BootTime deadline) {
  const bool ready = co_await await_request_turn(deadline);
  if (!ready) co_return fail(Errc::timeout, "another check is running");
  auto verdict = co_await evaluate(local_.server().inputs(), ".trial-request", deadline);
  request_until_ = {};
  co_return verdict;
}

Task<net::Response> SettingsCheck::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  const auto failure = [](int code, const std::string& text) {
    return rest::json_response(wire::format_json_value(wire::JsonValue().set("message", text), JsonStyle::compact),
                               code);
  };
  std::optional<model::DynamicConfig> proposed;
  if (!request.body.empty()) {
    auto reading = wire::parse_dynamic_config(request.body, node_.dynamic());
    if (!reading) co_return failure(400, reading.error().text);
    proposed = std::move(reading->config);
  }
  (void)co_await await_request_turn(BootTime::max());
  auto report = co_await compare(std::move(proposed), request.body);
  request_until_ = {};
  if (!report) co_return failure(503, report.error().text);
  co_return rest::json_response(wire::format_json_value(*report, JsonStyle::compact));
}

}  // namespace pgdba::agent
