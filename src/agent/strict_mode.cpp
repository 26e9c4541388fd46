#include "agent/strict_mode.h"

#include <algorithm>
#include <functional>
#include <set>
#include <utility>

#include "agent/cluster_record.h"
#include "agent/local_pg.h"
#include "agent/rest/config_write.h"
#include "model/tags.h"
#include "net/log.h"

namespace pgdba::agent {

void StrictMode::recovery_requested(uint64_t request) {
  // A leader confirms such a request without doing anything.
  if (node_.cluster() == nullptr || !node_.cluster()->leader) recovery_ = request;
}

void StrictMode::answered(const ha::Answer& answer) {
  if (recovery_ != answer.request) return;
  recovery_.reset();
  recovered_ = answer.ok;
}

bool StrictMode::leads() const {
  return node_.believes_leader() && node_.cluster_fresh() && node_.cluster()->config && node_.cluster()->term;
}

bool StrictMode::has_two_standbys() const {
  const model::ClusterView& cluster = *node_.cluster();
  const auto streams = [&](const auto& entry) {
    const model::Member& member = entry.second.value;
    return entry.first != node_.settings().name && member.replication_state == "streaming" && !member.leaving_sync &&
           model::may_be_synchronous(member.tags) && (!member.runs_pgdba() || member.term == cluster.term->value.term);
  };
  return cluster.sync && !cluster.sync->value.standbys.empty() && std::ranges::count_if(cluster.members, streams) >= 2;
}

// A member that is down counts as a possible standby. Only the servers of `pgdba node` can be removed.
Task<bool> StrictMode::lacks_members() {
  const std::string self = node_.settings().name;
  polled_ = true;
  co_await registry_.poll(node_.settings().scope, self);
  std::set<std::string> known, excluded;
  for (const auto& [name, member] : node_.cluster()->members) {
    known.insert(name);
    if (name != self && !model::may_be_synchronous(member.value.tags)) excluded.insert(name);
  }
  if (const auto& servers = registry_.data_servers()) {
    known = *servers;
  } else {
    if (excluded.empty()) co_return false;
    using Record = std::optional<model::ClusterRecord>;
    const std::function<Record()> read = [layout = pg_settings(node_.settings()).layout] {
      return read_cluster_record(layout).value_or(std::nullopt);
    };
    const Record record = co_await loop_.offload(read);
    if (!record) co_return false;
    known.insert(record->members.begin(), record->members.end());
  }
  const auto is_standby = [&](const std::string& name) { return name != self && !excluded.contains(name); };
  co_return std::ranges::count_if(known, is_standby) < 2;
}

Task<std::string> StrictMode::reason_to_change() {
  const bool standby_cluster = node_.dynamic().standby_cluster.has_value();
  if (state_.outdated) co_return "the operator has changed the setting";
  if (!state_.applied) {
    recovered_ = false;
    if (!state_.pending || standby_cluster || node_.dynamic().synchronous_mode == model::SyncMode::off ||
        !has_two_standbys())
      co_return "";
    // The keys of members that have just failed still say that they stream.
    if (node_.status().replication.empty()) co_return "";
    const bool too_few = co_await lacks_members();
    co_return too_few ? "" : "three data members are streaming";
  }
  if (recovered_) co_return "the cluster was recovered by force";
  if (standby_cluster && node_.status().role == model::Role::standby_leader) co_return "this is a standby cluster";
  if (has_two_standbys()) co_return "";
  const bool too_few = co_await lacks_members();
  co_return too_few ? "fewer than three data members remain" : "";
}

Task<void> StrictMode::run() {
  for (;;) {
    const model::ClusterView* cluster = node_.cluster();
    if (cluster != nullptr && cluster->leader && cluster->leader->value != node_.settings().name) recovered_ = false;
    if (leads() && !recovery_) {  // the answer must not find this task asleep
      if (config_ != cluster->config_json) {
        config_ = cluster->config_json;
        state_ = wire::parse_strict_default(config_);
      }
      const model::Revision revision = cluster->config->mod;
      const std::string reason = co_await reason_to_change();
      if (!reason.empty()) {
        const bool apply = !state_.applied && !state_.outdated;
        std::string json = apply ? wire::apply_strict_default(config_) : wire::suspend_strict_default(config_);
        const auto written = co_await rest::write_config(node_, revision, std::move(json), loop_.after(3s));
        if (written && *written) {
          log::info("config", "the default of synchronous_mode_strict is {}: {}", apply ? "applied" : "suspended",
                    reason);
        }
        if (!written) co_await loop_.sleep_for(2s);
      }
    }
    if (std::exchange(polled_, false)) co_await loop_.sleep_for(500ms);
    co_await node_.changed(loop_.after(1s));
  }
}

}  // namespace pgdba::agent
