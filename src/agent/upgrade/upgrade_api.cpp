#include "agent/upgrade/upgrade_api.h"

#include <fmt/format.h>

#include <set>

#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "agent/upgrade/files_route.h"
#include "net/log.h"
#include "wire/config_json.h"

namespace pgdba::agent {

using wire::JsonValue;

Task<net::Response> UpgradeApi::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (request.target == wire::kUpgradeFilesPath)
    co_return co_await answer_upgrade_files(loop_, request, driver_.record(), local_.settings().layout);
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  Result<JsonValue> report = fail(Errc::conflict, "another command has replaced this job");
  if (request.method == "POST") {
    JsonValue order = wire::parse_json_value(request.body).value_or(nullptr);
    if (order.text("job") != "state")
      log::info("rest", "upgrade step {} requested from {}", log::quoted(order.text("job")), peer.ip);
    report = co_await perform(std::move(order));
  } else if (const auto job = job_; job && request.target.ends_with(job_id_)) {
    report = co_await job->report(loop_.after(400ms));
  }
  if (!report)
    report = JsonValue().set("error", report.error().text).set("refused", report.error().code == Errc::denied);
  co_return rest::json_response(wire::format_json_value(*report, JsonStyle::compact));
}

Task<Result<JsonValue>> UpgradeApi::perform(JsonValue order) {
  const std::string kind = order.text("job");
  static const std::set<std::string_view> kJobs = {"check",    "prepare",        "drop_stanza",      "analyze",
                                                   "rehearse", "save_passwords", "restore_passwords"};
  if (kJobs.contains(kind)) co_return start_job(std::move(order));
  if (kind != "state") {
    auto write = kind == "start" ? announcement(order) : amendment(order);
    if (!write) co_return std::unexpected(write.error());
    if (auto written = co_await driver_.write(std::move(*write)); !written) co_return std::unexpected(written.error());
  }
  co_return JsonValue().set("result", state(order));
}

// A request with the upgrade's `id` shows that the command is still waiting for it.
JsonValue UpgradeApi::state(const JsonValue& order) {
  JsonValue out = JsonValue::object();
  if (const model::Upgrade* record = driver_.record()) {
    if (order.text("id") == record->id) driver_.note_command();
    out.set("record", wire::json_of(*record).set("token", nullptr));
  }
  return out;
}

Result<void> UpgradeApi::check_cluster() const {
  const model::ClusterView& cluster = *node_.cluster();
  if ((driver_.record() != nullptr && driver_.record()->open()) ||
      driver_.mark().stage != model::UpgradeMark::Stage::none)
    return fail(Errc::denied, "another upgrade is in progress");
  if (!node_.cluster_fresh() || !cluster.leader || !cluster.members.contains(cluster.leader->value))
    return fail(Errc::denied, "etcd does not confirm a leader");
  if (local_.reading().newcomer.started_elsewhere)
    return fail(Errc::denied, "its server was started outside pgdba: pgdba cluster restart --pending");
  if (!node_.settings().restapi.rotating_passwords.empty())
    return fail(Errc::denied, "a password rotation is unfinished: pgdba cluster rotate-passwords");
  if (cluster.failover && cluster.failover->value.present())
    return fail(Errc::denied, "a switchover is scheduled or in progress");
  return {};
}

Result<JsonValue> UpgradeApi::start_job(JsonValue order) {
  const model::ClusterView& cluster = *node_.cluster();
  const std::string kind = order.text("job");
  const model::Upgrade* record = driver_.record();
  const auto is_in = [&](model::Upgrade::Phase phase) {
    return record != nullptr && record->id == order.text("id") && record->phase == phase;
  };
  if (kind == "rehearse" || kind == "save_passwords") {
    if (!is_in(model::Upgrade::Phase::upgraded) || !driver_.has_old_data())
      return fail(Errc::denied, "it no longer has the data of the old version");
    order.set("undo_patch", record->undo_patch);
  } else if (kind == "restore_passwords") {
    if (!is_in(model::Upgrade::Phase::reverted)) return fail(Errc::denied, "the rollback is not committed");
  } else if (kind != "analyze") {
    if (auto good = check_cluster(); !good) return std::unexpected(good.error());
    std::vector<std::string> slots;
    for (const auto& [name, member] : cluster.members) {
      slots.push_back(model::slot_name(name));
      if (cluster.leader && cluster.leader->value == name) order.set("source_url", member.value.api_url);
    }
    order.set("member_slots", fmt::format("{}", fmt::join(slots, ",")));
  }
  if (job_) (void)job_->process->signal(SIGKILL);
  auto started = driver_.jobs().start_process(std::move(order));
  if (!started) return std::unexpected(started.error());
  job_ = std::move(*started);
  job_id_ = unguessable_job_id();
  return JsonValue().set("id", job_id_);
}

Result<ha::UpgradeWrite> UpgradeApi::announcement(const JsonValue& order) const {
  const model::ClusterView& cluster = *node_.cluster();
  auto record = check_cluster().and_then([&] { return wire::upgrade_of(order["record"]); });
  if (!record) return std::unexpected(record.error());
  if (!node_.believes_leader() || record->source != node_.settings().name || !cluster.initialize ||
      !std::ranges::equal(cluster.members, record->members,
                          [](const auto& a, const auto& b) { return a.first == b.first; }))
    return fail(Errc::denied, "the leader or the members changed during the checks; repeat the command");
  for (const std::string& patch : {record->patch, record->undo_patch}) {
    if (const auto valid = wire::patch_config(cluster.config_json, patch); !valid)
      return std::unexpected(valid.error());
  }
  record->from = local_.install().major();
  if (record->to <= record->from) return fail(Errc::denied, "the new version must be higher than the current one");
  record->old_system = cluster.initialize->value;
  record->source_url = cluster.members.at(record->source).value.api_url;
  record->token = unguessable_job_id();
  return ha::Upgrader::announce(std::move(*record), cluster);
}

Result<ha::UpgradeWrite> UpgradeApi::amendment(const JsonValue& order) const {
  using Phase = model::Upgrade::Phase;
  const model::Upgrade* current = driver_.record();
  const std::string kind = order.text("job");
  if (current == nullptr || current->id != order.text("id") ||
      !(kind == "cancel" ? current->phase == Phase::reverting : current->on_new_version()))
    return fail(Errc::denied, "the state of the upgrade has changed; repeat the command");
  ha::UpgradeWrite write{*current};
  if (kind == "completed") {
    write.record.completed = true;
  } else if (kind == "finish" || kind == "cancel") {
    write.record.phase = Phase::finished;
  } else if (kind == "rollback") {
    if (current->phase != Phase::upgraded || current->kept != node_.settings().name || !driver_.has_old_data())
      return fail(Errc::denied, "it no longer has the data of the old version");
    return ha::Upgrader::request_rollback(*current, *node_.cluster());
  } else {
    return fail(Errc::denied, "unrecognized request");
  }
  return write;
}

}  // namespace pgdba::agent
