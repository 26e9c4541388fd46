#include "agent/upgrade/upgrade_api.h"

#include <fmt/format.h>

#include <variant>

#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "agent/upgrade/files_route.h"
#include "net/log.h"
#include "wire/config_json.h"

namespace pgdba::agent {

using wire::JsonValue;
namespace jobs = wire::jobs;

namespace {

std::unexpected<Error> upgrade_has_changed() {
  return fail(Errc::denied, "the state of the upgrade has changed; repeat the command");
}

}  // namespace

Task<net::Response> UpgradeApi::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (request.target == wire::kUpgradeFilesPath)
    co_return co_await answer_upgrade_files(loop_, request, driver_.record(), local_.settings().layout);
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  Result<Report> report = fail(Errc::conflict, "another command has replaced this job");
  if (request.method == "POST") {
    JsonValue order = wire::parse_json_value(request.body).value_or(nullptr);
    if (jobs::name_of_order(order) != jobs::ReadUpgrade::kJob)
      log::info("rest", "upgrade step {} requested from {}", log::quoted(jobs::name_of_order(order)), peer.ip);
    report = co_await perform(std::move(order));
  } else if (const auto job = job_; job && request.target.ends_with(job_id_)) {
    report = co_await job->report(loop_.after(400ms));
  }
  if (!report) report = jobs::report_of(report.error());
  co_return rest::json_response(wire::format_json_value(wire::encode(*report), JsonStyle::compact));
}

Task<Result<UpgradeApi::Report>> UpgradeApi::perform(JsonValue json) {
  auto action = jobs::decode_any_order<jobs::UpgradeOrder>(json).and_then([this](const jobs::UpgradeOrder& order) {
    return std::visit([this](const auto& one) { return act(one); }, order);
  });
  if (!action) co_return std::unexpected(action.error());
  if (action->job_id) co_return Report{.id = action->job_id};
  if (action->write) {
    if (auto written = co_await driver_.write(std::move(*action->write)); !written)
      co_return std::unexpected(written.error());
  }
  jobs::UpgradeState state;
  if (const model::Upgrade* record = driver_.record()) state.record.emplace(*record).token.clear();
  co_return Report{.result = wire::encode(state)};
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

bool UpgradeApi::is_in(const std::string& id, model::Upgrade::Phase phase) const {
  const model::Upgrade* record = driver_.record();
  return record != nullptr && record->id == id && record->phase == phase;
}

Result<void> UpgradeApi::check_old_data(const std::string& id) const {
  if (is_in(id, model::Upgrade::Phase::upgraded) && driver_.has_old_data()) return {};
  return fail(Errc::denied, "it no longer has the data of the old version");
}

Result<model::Upgrade> UpgradeApi::committed(const std::string& id) const {
  const model::Upgrade* record = driver_.record();
  if (record == nullptr || record->id != id || !record->on_new_version()) return upgrade_has_changed();
  return *record;
}

Result<UpgradeApi::Action> UpgradeApi::start_job(JsonValue order, const PlannedSettings& planned) {
  if (job_) (void)job_->process->signal(SIGKILL);
  auto started = driver_.jobs().start_process(std::move(order), planned);
  if (!started) return std::unexpected(started.error());
  job_ = std::move(*started);
  job_id_ = unguessable_job_id();
  return Action{.job_id = job_id_};
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::CheckUpgrade& order) {
  return check_cluster().and_then([&] { return start_job(encode_order(order), {.changes = order.set}); });
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::PrepareUpgrade& order) {
  return check_cluster().and_then([&] { return start_job(encode_order(order), {.changes = order.set}); });
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::DropStanza& order) {
  return check_cluster().and_then([&] { return start_job(encode_order(order)); });
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::Analyze& order) {
  return start_job(encode_order(order));
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::Rehearse& order) {
  return check_old_data(order.id).and_then(
      [&] { return start_job(encode_order(order), {.undo_patch = driver_.record()->undo_patch}); });
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::SavePasswords& order) {
  return check_old_data(order.id).and_then([&] { return start_job(encode_order(order)); });
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::RestorePasswords& order) {
  if (!is_in(order.id, model::Upgrade::Phase::reverted)) return fail(Errc::denied, "the rollback is not committed");
  return start_job(encode_order(order));
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::ReadUpgrade& order) {
  if (driver_.record() != nullptr && order.id == driver_.record()->id) driver_.note_command();
  return Action();
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::StartUpgrade& order) {
  const model::ClusterView& cluster = *node_.cluster();
  auto record = check_cluster().transform([&] { return order.record; });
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
  return Action{.write = ha::Upgrader::announce(std::move(*record), cluster)};
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::CompleteUpgrade& order) {
  return committed(order.id).transform([](model::Upgrade record) {
    record.completed = true;
    return Action{.write = ha::UpgradeWrite{std::move(record)}};
  });
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::FinishUpgrade& order) {
  return committed(order.id).transform([](model::Upgrade record) {
    record.phase = model::Upgrade::Phase::finished;
    return Action{.write = ha::UpgradeWrite{std::move(record)}};
  });
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::RollBack& order) {
  const auto record = committed(order.id);
  if (!record) return std::unexpected(record.error());
  if (record->phase != model::Upgrade::Phase::upgraded || record->kept != node_.settings().name ||
      !driver_.has_old_data())
    return fail(Errc::denied, "it no longer has the data of the old version");
  return Action{.write = ha::Upgrader::request_rollback(*record, *node_.cluster())};
}

Result<UpgradeApi::Action> UpgradeApi::act(const jobs::CancelRollback& order) {
  if (!is_in(order.id, model::Upgrade::Phase::reverting)) return upgrade_has_changed();
  ha::UpgradeWrite write{*driver_.record()};
  write.record.phase = model::Upgrade::Phase::finished;
  return Action{.write = std::move(write)};
}

}  // namespace pgdba::agent
