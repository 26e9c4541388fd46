#include "agent/upgrade/upgrade_driver.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>

#include "agent/cluster_record.h"
#include "agent/upgrade/transaction.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/server/programs.h"
#include "wire/keys.h"
#include "wire/sight.h"
#include "wire/upgrade_json.h"

namespace pgdba::agent {

namespace {

using UpgradeStage = model::UpgradeMark::Stage;

std::string upgrade_mark_path(const pg::Layout& layout) {
  return layout.in_state("upgrade.json");
}

// The identifier is the first field of pg_control in every version. "0": there is data, but it cannot be identified.
std::string local_system_identifier(const pg::Layout& layout) {
  int error = 0;
  if ((os::list_folder(layout.data_dir, &error).empty() && error == 0) || os::exists(layout.unusable_mark())) return {};
  uint64_t id = 0;
  const std::string bytes = os::read_prefix(layout.in_data("global/pg_control"), sizeof id);
  if (bytes.size() == sizeof id) std::memcpy(&id, bytes.data(), sizeof id);
  return std::to_string(id);
}

}  // namespace

UpgradeDriver::UpgradeDriver(net::Loop& loop, rest::Node& node, dcs::Store& store, LocalPg& local)
    : loop_(loop),
      node_(node),
      store_(store),
      local_(local),
      jobs_(loop, node, local),
      upgrader_(local.settings().name),
      wake_(loop) {}

Result<void> UpgradeDriver::load() {
  const pg::Layout& layout = local_.settings().layout;
  view_.system = local_system_identifier(layout);
  auto mark = os::read_data_file(upgrade_mark_path(layout)).and_then(wire::parse_upgrade_mark);
  if (mark) view_.mark = std::move(*mark);
  if (mark || mark.error().code == Errc::not_found) return {};
  return std::unexpected(std::move(mark.error()).context(upgrade_mark_path(layout)));
}

void UpgradeDriver::begin() {
  view_.major = local_.install().major();
  suspended_ = upgrader_.suspends_core(view_);
}

void UpgradeDriver::cluster_changed() {
  view_.cluster = node_.cluster();
  const auto& key = view_.cluster->upgrade;
  if (!key) {
    record_.reset();
    record_json_.clear();
  } else if (record_json_ != key->value.json) {
    record_json_ = key->value.json;
    auto parsed = wire::parse_json_value(record_json_).and_then(wire::upgrade_of);
    if (!parsed) log::error("upgrade", "could not read {}: {}", wire::keys::upgrade, parsed.error().text);
    if (parsed && record_ && record_->phase != parsed->phase)
      log::info("upgrade", "PostgreSQL {} to {}: {}{}", parsed->from, parsed->to, wire::name_of(parsed->phase),
                parsed->error.empty() ? "" : ": " + parsed->error);
    if (parsed) record_ = std::move(*parsed);
  }
  view_.record = record();
  if (record_ || suspended_) wake_.notify();
}

bool UpgradeDriver::needs_restart() const {
  return data_replaced_ || upgrader_.suspends_core(view_) != suspended_;
}

void UpgradeDriver::note_command() {
  view_.command_seen = loop_.now();
  wake_.notify();
}

void UpgradeDriver::stop_requested() {
  if (!suspended_ || stop_deadline_) return;
  stop_deadline_ = loop_.after(15s);
  wake_.notify();
}

Task<void> UpgradeDriver::run() {
  while (!needs_restart()) {
    if (stop_deadline_) {
      if (view_.mark.stage != UpgradeStage::joined || loop_.now() > *stop_deadline_) break;
      ha::UpgradeJobResult interrupted;
      interrupted.error = "its agent was stopped";
      if (record_ && record_->undecided()) upgrader_.job_ended(interrupted, loop_.now());
    }
    co_await step();
    co_await remove_unused_workspace();
    const bool clients_wait = record_ && record_->hold != Duration{};
    const Duration idle = view_.mark.stage != UpgradeStage::none || suspended_ ? Duration(500ms) : Duration(1h);
    if (!needs_restart()) co_await wake_.wait_for(clients_wait ? Duration(10ms) : idle);
  }
  co_await job_.stop();
}

Task<void> UpgradeDriver::step() {
  const model::LocalPg& pg = local_.reading();
  view_.now = loop_.now();
  view_.wall = loop_.wall_now();
  view_.ttl = node_.dynamic().timings.ttl;
  view_.accepts_clients =
      node_.believes_leader() && pg.answers && !pg.answers->in_recovery && pg.loaded && !pg.loaded->gate_closed;
  view_.has_standby =
      pg.answers && std::ranges::count(pg.answers->replication, "streaming", &model::ReplicationRow::state) > 0;
  ha::UpgradeDecision decision = upgrader_.step(view_);
  if (std::exchange(state_, decision.state) != decision.state && !state_.empty()) log::info("upgrade", "{}", state_);
  const model::Revision revision = view_.cluster->revision;
  if (decision.job) {
    // After the decision, a job depends only on the member's own mark.
    const bool current = record_ && record_->undecided() && record_->id == view_.mark.record.id;
    const bool after_rollback = record_ && decision.job == ha::UpgradeJob::restore_passwords;
    model::Upgrade record = current || after_rollback ? *record_ : view_.mark.record;
    if (!job_.done()) co_await job_.stop();
    job_ = loop_.start(run_job(*decision.job, std::move(record)), "upgrade job");
  }
  if (decision.mark) co_await store_mark(std::move(*decision.mark));
  if (!decision.write || view_.cluster->revision != revision) co_return;
  if (const auto written = co_await write(std::move(*decision.write));
      !written && written.error().code != Errc::conflict) {
    log::warning("upgrade", "could not update etcd: {}", written.error().text);
    co_await loop_.sleep_for(500ms);
  }
}

// An upgrade that ends before the conversion leaves an empty cluster of the new version behind.
Task<void> UpgradeDriver::remove_unused_workspace() {
  const bool in_use = view_.mark.stage != UpgradeStage::none || (record_ && record_->undecided());
  if (!std::exchange(workspace_was_in_use_, in_use) || in_use) co_return;
  const std::string workspace = local_.settings().layout.in_state("upgrade");
  if (!os::exists(workspace) || os::exists(workspace + "/began")) co_return;
  const ha::UpgradeJobResult result = co_await jobs_.run(ha::UpgradeJob::undo, model::Upgrade());
  if (!result.error.empty()) log::warning("upgrade", "could not remove {}: {}", workspace, result.error);
}

Task<void> UpgradeDriver::run_job(ha::UpgradeJob job, model::Upgrade record) {
  ha::UpgradeJobResult result = co_await jobs_.run(job, std::move(record));
  upgrader_.job_ended(std::move(result), loop_.now());
  wake_.notify();
}

Task<void> UpgradeDriver::store_mark(model::UpgradeMark mark) {
  const std::function<Result<void>()> store = [mark, layout = local_.settings().layout, old = local_.install()] {
    if (mark.stage == UpgradeStage::none) return os::remove_durably(upgrade_mark_path(layout));
    // The old programs remain necessary after bin_dir has changed: for a kept member, a rollback and older backups.
    auto recorded =
        mark.stage == UpgradeStage::joined ? pg::select_programs(layout, {old.major(), old.bin_dir}) : Result<void>();
    return recorded ? os::write_durably(upgrade_mark_path(layout), wire::format_upgrade_mark(mark)) : recorded;
  };
  if (const auto stored = co_await loop_.offload(store); !stored) {
    log::error("upgrade", "{}", stored.error().text);
    co_return co_await loop_.sleep_for(1s);
  }
  data_replaced_ = view_.mark.stage == UpgradeStage::installing || view_.mark.stage == UpgradeStage::discarding;
  view_.mark = std::move(mark);
  wake_.notify();
}

Task<Result<void>> UpgradeDriver::write(ha::UpgradeWrite wanted) {
  model::ClusterRecord own;
  if (!wanted.system.empty()) own = read_cluster_record(local_.settings().layout).value_or(std::nullopt).value_or(own);
  auto txn = upgrade_transaction(std::move(wanted), *view_.cluster, own.timelines);
  if (!txn) co_return std::unexpected(txn.error());
  for (dcs::Op& op : txn->then_ops) {
    if (op.key != wire::keys::leader || op.kind != dcs::Op::Kind::put) continue;
    const auto ttl = std::max<std::chrono::seconds>(std::chrono::ceil<std::chrono::seconds>(view_.ttl), 10s);
    const auto lease = co_await store_.lease_grant(ttl, loop_.after(3s));
    if (!lease) co_return std::unexpected(lease.error());
    op.lease = lease->id;
  }
  const auto result = co_await node_.write(std::move(*txn), loop_.after(3s));
  if (!result) co_return std::unexpected(result.error());
  if (!result->succeeded) co_return fail(Errc::conflict, "the cluster changed concurrently; repeat the command");
  co_return Result<void>();
}

void UpgradeDriver::describe(wire::NodeStatus& status) const {
  if (!status.pgdba) return;
  wire::PgdbaStatus& own = *status.pgdba;
  if (suspended_) {
    const bool kept = record_ && record_->phase == model::Upgrade::Phase::upgraded && record_->kept == status.name;
    status.role = model::Role::replica;
    own.situation_name = kept ? wire::kKeptBack : wire::kUpgrading;
    own.failure = state_;
    own.situation = state_.substr(0, state_.find(", so "));
    if (const auto& config = view_.cluster->config) own.config_revision = config->mod;
  } else if (record_ && record_->on_new_version() && !record_->completed && node_.believes_leader()) {
    own.conditions.push_back(model::condition("upgrade_unfinished", fmt::to_string(record_->to)));
  }
}

}  // namespace pgdba::agent
