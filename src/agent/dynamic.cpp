#include "agent/dynamic.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "conf/effective.h"
#include "conf/patroni_keys.h"
#include "ha/replica/topology.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/config/config_files.h"
#include "pg/config/member_files.h"
#include "pg/config/own_settings.h"
#include "pg/config/parameter_check.h"
#include "wire/archive_settings.h"
#include "wire/background_workers.h"
#include "wire/config_json.h"
#include "wire/json_value.h"

namespace pgdba::agent {

namespace {

constexpr std::string_view kConfigLog = "config";
constexpr std::string_view kCopy = "patroni.dynamic.json";

pg::RoleInputs role_inputs(conf::AgentSettings local, const conf::RoleSettings& role, const model::DynamicConfig& dynamic, int version,
                           std::vector<std::string>& warnings) {
  local.postgresql.roles.clear();
  for (const auto& [name, value] : role.parameters) local.postgresql.parameters[name] = value;
  if (!role.pg_hba.empty()) local.postgresql.pg_hba = role.pg_hba;
  if (!role.pg_ident.empty()) local.postgresql.pg_ident = role.pg_ident;
  std::vector<std::string> own;
  const pg::FileInputs inputs = file_inputs(local, dynamic, version, own);
  for (const std::string& warning : own) {
    if (std::ranges::count(warnings, warning) == 0) warnings.push_back(warning);
  }
  return {inputs.parameters, inputs.recovery, inputs.pg_hba, inputs.pg_ident};
}

}  // namespace

pg::FileInputs file_inputs(const conf::AgentSettings& local, const model::DynamicConfig& dynamic, int version, std::vector<std::string>& warnings) {
  pg::FileInputs inputs;
  conf::EffectiveParameters effective = conf::effective_parameters(local, dynamic, version);
  warnings = std::move(effective.warnings);
  inputs.parameters = std::move(effective.parameters);
  inputs.recovery = std::move(effective.recovery);
  // The first two have fields of their own, since the agent connects by them; the others pg/ sets as the design needs them.
  for (const char* name : {"listen_addresses", "port", "cluster_name", "hot_standby", "restart_after_crash", "wal_retrieve_retry_interval"}) {
    inputs.parameters.erase(name);
  }
  inputs.listen_addresses = local.postgresql.listen_addresses;
  inputs.port = local.postgresql.port;
  inputs.pg_hba = conf::effective_pg_hba(local, dynamic).value_or(std::vector<std::string>{});
  inputs.pg_ident = conf::effective_pg_ident(local, dynamic).value_or(std::vector<std::string>{});
  // A logical slot that is there after a failover was decoded on a standby, from rows that vacuum must have left on the primary.
  const bool logical = std::any_of(dynamic.slots.begin(), dynamic.slots.end(), [](const auto& slot) { return slot.second.logical; });
  if (logical && local.tags.may_lead()) inputs.parameters["hot_standby_feedback"] = "on";
  inputs.config_base_name = local.postgresql.config_base_name;
  inputs.custom_conf = local.postgresql.custom_conf;
  if (inputs.custom_conf.empty() && !inputs.config_base_name.empty()) inputs.custom_conf = inputs.config_base_name + ".base.conf";
  inputs.use_slots = dynamic.postgresql.use_slots;
  if (!inputs.use_slots && dynamic.synchronous_mode != model::SyncMode::off && dynamic.synchronous_node_count > 1) {
    warnings.push_back(fmt::format("synchronous_node_count {} counts as 1 with use_slots: false, where a standby that reconnects may count twice",
                                   dynamic.synchronous_node_count));
  }
  for (const auto& [name, role] : local.postgresql.roles) inputs.roles[name] = role_inputs(local, role, dynamic, version, warnings);
  return inputs;
}

Task<Result<model::Conditions>> remove_invalid_parameters(net::Loop& loop, const LocalPg& local, pg::FileInputs& inputs, BootTime deadline) {
  using Parameters = std::map<std::string, std::string>;
  std::vector<std::pair<Parameters*, Parameters*>> groups = {{&inputs.parameters, &inputs.recovery}};
  for (auto& role : inputs.roles) groups.emplace_back(&role.second.parameters, &role.second.recovery);
  model::Conditions messages;
  for (const auto& group : groups) {
    Parameters all = *group.first;
    all.insert(group.second->begin(), group.second->end());
    auto checked = co_await pg::check_parameters(loop, local.install(), local.settings().layout.run_dir, std::move(all), deadline);
    if (!checked) co_return std::unexpected(checked.error());
    const auto invalid = [&](const auto& setting) { return !checked->good.contains(setting.first); };
    std::erase_if(*group.first, invalid);
    std::erase_if(*group.second, invalid);
    for (const std::string& message : checked->warnings) {
      const auto rejected = model::condition("setting_rejected", message).with("setting", checked->names[message]);
      if (std::ranges::count(messages, rejected) == 0) messages.push_back(rejected);
    }
  }
  co_return messages;
}

Dynamic::Dynamic(net::Loop& loop, LocalPg& local, ClientAccess& access, const conf::AgentSettings& settings, std::function<void()> render)
    : loop_(loop), local_(local), access_(access), settings_(settings), render_(std::move(render)), changed_(loop),
      workers_by_default_(!os::exists(local.settings().layout.in_state(wire::kNoWorkersFile))) {}

void Dynamic::set(const model::DynamicConfig& config, std::string json, bool patroni_members) {
  wanted_ = config;
  json_ = std::move(json);
  local_.server().set_dynamic_config(json_);
  patroni_members_ = patroni_members;
  in_force_ = wanted_;
  in_force_.timings = model::adjust(wanted_.timings, patroni_members);
}

pg::FileInputs Dynamic::current_inputs(std::vector<std::string>& warnings) {
  pg::FileInputs inputs = file_inputs(settings_, in_force_, local_.install().version, warnings);
  inputs.standby_cluster = standby_.settings();
  if (sends_feedback_) inputs.parameters["hot_standby_feedback"] = "on";
  wire::enforce_archive_settings(json_, local_.install().version, inputs.parameters);
  for (auto& role : inputs.roles) wire::enforce_archive_settings(json_, local_.install().version, role.second.parameters);
  access_problems_ = access_.apply(json_, inputs);
  warnings.insert(warnings.end(), access_problems_.begin(), access_problems_.end());
  const wire::JsonValue config = wire::parse_json_value(json_).value_or(wire::JsonValue());
  if (!config[wire::kBackupKey].boolean(wire::kBackgroundWorkersKey, workers_by_default_)) {
    inputs.parameters["max_worker_processes"] = "0";
    for (auto& role : inputs.roles) role.second.parameters["max_worker_processes"] = "0";
  }
  if (inputs.pg_ident.empty() && (settings_.postgresql.pg_ident || config["postgresql"]["pg_ident"].as_list() != nullptr)) {
    // The first configuration that is read from etcd is not a change.
    const bool emptied = inputs_before_check_ && (settings_.postgresql.pg_ident || computed_ != 0) &&
                         std::ranges::count(inputs_before_check_->pg_ident, pg::kEmptyIdentList) == 0;
    inputs.pg_ident = {std::string(emptied ? pg::kEmptiedIdentList : pg::kEmptyIdentList)};
  }
  return inputs;
}

void Dynamic::load() {
  const std::string path = local_.settings().layout.in_data(kCopy);
  std::string json = settings_.bootstrap.dcs_json;
  // A backup of the remote primary contains that cluster's configuration, which would make this one a second primary.
  const auto initial = wire::parse_dynamic_config(json);
  const bool foreign = initial && initial->config.standby_cluster && os::target_exists(local_.settings().layout.in_data("backup_label"));
  const bool unfinished = os::target_exists(local_.settings().layout.unusable_mark());  // possibly a copy of another cluster
  if (auto copy = os::read_data_file(path); copy && !foreign && !unfinished) {
    json = *copy;
    copied_ = *copy;
  }
  auto reading = wire::parse_dynamic_config(json);
  if (!reading) {
    log::warning(kConfigLog, "{} is not usable, starting from the defaults: {}", copied_.empty() ? "bootstrap.dcs" : path, reading.error().text);
    reading = wire::ConfigReading{};
  }
  set(reading->config, json, false);
  standby_.set_section(in_force_.standby_cluster);
  standby_.load(local_.settings().layout);
  std::vector<std::string> told_by_run;
  local_.set_inputs(current_inputs(told_by_run));
}

void Dynamic::replace_defaults() {
  std::vector<std::string> told_by_run;
  if (copied_.empty()) local_.set_inputs(current_inputs(told_by_run));
}

// The core acts on the view at once. It must neither connect under a member's name (W9b) nor lack the archive (C8) meanwhile.
void Dynamic::update_standby_settings(const model::ClusterView& view) {
  standby_.update(view);
  if (local_.server().inputs().standby_cluster == standby_.settings()) return;
  pg::FileInputs inputs = local_.server().inputs();
  inputs.standby_cluster = standby_.settings();
  local_.set_inputs(std::move(inputs));
  render_();
}

void Dynamic::take(const model::ClusterView& view) {
  if (access_.update_members(view)) changed_.notify();
  if (!view.config) return;  // gone: what was in force stays, the leader writes it again
  update_standby_settings(view);
  const bool logical = std::ranges::any_of(view.config->value.slots, [](const auto& slot) { return slot.second.logical; });
  const bool published = view.status && !view.status->value.logical_slots.empty();
  // PostgreSQL drops its own copy of a dropped slot only while the feedback is on.
  const auto& answers = local_.reading().answers;
  const bool synced = answers && answers->in_recovery && std::ranges::any_of(answers->slots, &model::Slot::synced);
  const bool feedback = (logical || published || synced) && (settings_.tags.may_lead() || ha::relays_to_candidate(view, local_.settings().name));
  if (std::exchange(sends_feedback_, feedback) != feedback) changed_.notify();
  const bool patroni = std::any_of(view.members.begin(), view.members.end(), [](const auto& m) { return !m.second.value.runs_pgdba(); });
  if (view.config_json == json_ && patroni == patroni_members_) {
    // Another value may have been there in between.
    if (std::exchange(revision_, view.config->mod) != view.config->mod) changed_.notify();
    return;
  }
  if (patroni && !patroni_members_ && view.config->value.timings.ttl < 20s) {
    log::warning(kConfigLog, "a cluster member runs Patroni, which requires a ttl of at least 20 s; this agent now applies the same minimum");
  }
  if (view.config_json != json_) {
    if (auto reading = wire::parse_dynamic_config(view.config_json, wanted_)) {
      for (const std::string& warning : reading->warnings) log::warning(kConfigLog, "{}", warning);
    }
    log::info(kConfigLog, "the dynamic configuration changed revision={}", view.config->mod);
  }
  set(view.config->value, view.config_json, patroni);
  tell_adjusted();
  revision_ = view.config->mod;
  changed_.notify();
}

void Dynamic::tell_adjusted() {
  const auto text = [](const model::Timings& t) {
    const auto seconds = [](Duration d) { return std::chrono::duration<double>(d).count(); };
    return fmt::format("ttl {} s, loop_wait {} s, retry_timeout {} s", seconds(t.ttl), seconds(t.loop_wait), seconds(t.retry_timeout));
  };
  const std::string wanted = text(wanted_.timings), in_force = text(in_force_.timings);
  // Below 20 s the other two follow ttl by design.
  if (wanted_.timings.ttl < 20s || wanted == in_force || in_force == adjusted_) return;
  adjusted_ = in_force;
  log::warning(kConfigLog, "{} violate the rule loop_wait + 2 * retry_timeout <= ttl: this member uses {}", wanted, in_force);
}

void Dynamic::warn_of_ineffective_settings() {
  if (revision_ == 0 || std::exchange(examined_, std::pair(revision_, patroni_members_)) == std::pair(revision_, patroni_members_)) return;
  const auto settings = wire::diff_config("{}", json_);
  if (!settings) return;
  std::vector<std::string> warnings;
  for (const wire::ConfigChange& setting : *settings) {
    const std::string problem = conf::stored_setting_problem(setting.path, setting.after, patroni_members_);
    // Such a parameter is reported when the files are written.
    const std::string name = setting.path.substr(setting.path.rfind('.') + 1);
    if (problem.empty() || (pg::is_own_setting(name) && local_.server().inputs().parameters.contains(name))) continue;
    warnings.push_back(fmt::format("{}: {}", setting.path, problem));
    if (std::ranges::find(ineffective_, warnings.back()) == ineffective_.end()) log::warning(kConfigLog, "{}", warnings.back());
  }
  ineffective_ = std::move(warnings);
}

void Dynamic::reload(const conf::AgentSettings& settings) {
  settings_ = settings;
  ++reloads_;
  changed_.notify();
}

Task<void> Dynamic::run() {
  for (;;) {
    const uint64_t reloads = reloads_;
    co_await standby_.save(loop_);
    co_await access_.reload_servers();
    const model::Revision revision = revision_;
    const std::optional<bool> differ = co_await compute_inputs();
    if (differ.value_or(false)) render_();
    if (differ) {
      computed_ = revision;
      computed_reloads_ = reloads;
    }
    if (revision == revision_) warn_of_ineffective_settings();
    co_await keep_copy();
    // Also now and then without a change: the data directory may have come only now.
    co_await changed_.wait_for(10s);
  }
}

Task<std::optional<bool>> Dynamic::compute_inputs() {
  std::vector<std::string> warnings;
  pg::FileInputs inputs = current_inputs(warnings);
  pg::FileInputs before = local_.server().inputs();
  const bool unchanged = inputs_before_check_ == inputs;  // an omitted value changes only the warnings
  pg::FileInputs unchecked = inputs;
  if (!unchanged) {
    auto checked = co_await remove_invalid_parameters(loop_, local_, inputs, loop_.after(20s));
    if (!checked) {
      log::warning(kConfigLog, "could not validate the parameters; the previous values remain in effect: {}", checked.error().text);
      co_return std::nullopt;
    }
    refused_ = *checked;
  }
  for (const model::Condition& rejected : refused_) warnings.push_back(rejected.text);
  for (const std::string& warning : warnings) {
    if (std::find(warned_.begin(), warned_.end(), warning) == warned_.end()) log::warning(kConfigLog, "{}", warning);
  }
  warned_ = std::move(warnings);
  if (unchanged) co_return false;
  inputs_before_check_ = std::move(unchecked);
  inputs.standby_cluster = standby_.settings();  // it may have changed during the check
  const bool differs = !(before == inputs);
  local_.set_inputs(std::move(inputs));
  co_return differs;
}

Task<void> Dynamic::keep_copy() {
  // Not into a directory that a clone or initdb wants empty.
  if (local_.reading().data != model::DataDir::present || json_.empty()) co_return;
  if (json_ == copied_ && !local_.reading().answers) co_return;  // a clone or rewind replaces the copy
  const std::string path = local_.settings().layout.in_data(kCopy);
  std::function<Result<void>()> write = [path, json = json_] { return os::write_if_different(path, json).transform([](bool) {}); };
  const std::string writing = json_;
  auto written = co_await loop_.offload<Result<void>>(std::move(write));
  if (written) copied_ = writing;
}

}  // namespace pgdba::agent
