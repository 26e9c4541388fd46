#include "agent/rest/recovery.h"

#include <algorithm>
#include <set>
#include <utility>

#include "agent/cluster_record.h"
#include "agent/local_pg.h"
#include "base/json_writer.h"
#include "ha/etcd/histories.h"
#include "model/replica_lease.h"

namespace pgdba::agent::rest {

namespace {

void write_position(JsonWriter& w, const model::Position& position) {
  if (position.term != 0) {
    w.integer("term", position.term);
  } else {
    w.null("term");
  }
  w.unsigned_integer("timeline", position.timeline).text("lsn", format_lsn(position.lsn));
}

// Empty if the member's WAL is part of the history in etcd, even though it has not followed a forced leader yet.
std::string separate_timeline(const model::ClusterView& cluster, const model::Member& member) {
  const auto own = cluster.timelines.find(member.timeline);
  if (own == cluster.timelines.end() || own->second.value.nonce != member.lost_timeline) return member.lost_timeline;
  bool before_fork = false;  // of the last forced recovery
  for (const auto& [number, key] : cluster.timelines) {
    if (key.value.forced)
      before_fork =
          key.value.parent == member.timeline && member.xlog_location && member.xlog_location <= key.value.begins;
  }
  return before_fork ? "" : member.lost_timeline;
}

// D6. While etcd has a cluster no reports are used, and a lost timeline cannot be ranked against any other.
std::set<std::string> conflicts_of(const model::ClusterView& cluster, const std::string& name) {
  if (const auto report = cluster.data.find(name); report != cluster.data.end())
    return ha::conflicting_members(report->second.value, cluster.data);
  std::set<std::string> names;
  const auto own = cluster.members.find(name);
  if (own == cluster.members.end()) return names;
  for (const auto& [other, key] : cluster.members) {
    if (separate_timeline(cluster, key.value) != separate_timeline(cluster, own->second.value)) names.insert(other);
  }
  return names;
}

void write_member(JsonWriter& w, const model::ClusterView& cluster, const std::string& name) {
  auto member = cluster.members.find(name);
  auto word = cluster.data.find(name);
  w.begin_object().text("name", name).boolean("running", member != cluster.members.end());
  if (word != cluster.data.end()) {
    w.text("system_id", std::to_string(word->second.value.system_id));
  } else {
    w.null("system_id");
  }
  if (word != cluster.data.end() && word->second.value.position) {
    write_position(w, ha::dated_position(word->second.value, cluster.data));
  } else if (word == cluster.data.end() && member != cluster.members.end() && member->second.value.xlog_location) {
    write_position(w, {0, member->second.value.timeline, *member->second.value.xlog_location});
  } else if (const auto promise = cluster.promises.find(name);
             promise != cluster.promises.end() && promise->second.value.state == model::Promise::State::active) {
    write_position(w, promise->second.value.position);  // it has stopped PostgreSQL for the election (W3)
  } else {
    w.null("term").null("timeline").null("lsn");
  }
  if (word != cluster.data.end()) w.boolean("recorded", !word->second.value.members.empty());
  if (const auto conflicts = conflicts_of(cluster, name); !conflicts.empty()) {
    w.key("conflicts").begin_array();
    for (const std::string& other : conflicts) w.text(other);
    w.end_array();
  }
  const bool may_lead = member == cluster.members.end() || member->second.value.tags.may_lead();
  w.boolean("may_lead", may_lead).end_object();
}

// The keys of failed members expire, and members report their data only while etcd has no cluster. The last leader or
// its synchronous standby may have data that no other member has, so the operator must see that it is missing.
std::set<std::string> all_names(const model::ClusterView& cluster, std::set<std::string> names) {
  for (const auto& [name, member] : cluster.members) names.insert(name);
  for (const auto& [name, word] : cluster.data) {
    names.insert(name);
    names.insert(word.value.members.begin(), word.value.members.end());
  }
  if (cluster.sync) {
    names.insert(cluster.sync->value.leader);
    names.insert(cluster.sync->value.standbys.begin(), cluster.sync->value.standbys.end());
  }
  if (cluster.term) names.insert(cluster.term->value.leader);
  names.erase("");  // no leader
  return names;
}

}  // namespace

std::set<std::string> members_before_reset(const Node& node) {
  if (std::ranges::none_of(node.cluster()->members, [](const auto& each) { return each.second.value.etcd_reset; }))
    return {};
  const auto record = read_cluster_record(pg_settings(node.settings()).layout).value_or(std::nullopt);
  return record ? record->members : std::set<std::string>();
}

std::string recovery_json(const model::ClusterView& keys, const model::DynamicConfig& config,
                          std::set<std::string> recorded) {
  model::ClusterView cluster = keys;
  const bool cluster_known = cluster.initialize && !cluster.initialize->value.empty();
  if (cluster_known) cluster.data.clear();  // under an outdated etcd, only some members may report (D7)
  JsonWriter w;
  w.begin_object();
  if (cluster.leader) {
    w.text("leader", cluster.leader->value);
  } else {
    w.null("leader");
  }
  w.boolean("cluster_known", cluster_known);
  w.boolean("standby_cluster", config.standby_cluster.has_value());
  // The primary may then outlive its leader key. An etcd that has lost its data no longer shows the timeout.
  if (config.failure_timeout > Duration{} || model::failure_timeout_in_force(cluster) > Duration{})
    w.boolean("replica_lease", true);
  if (config.failsafe_mode) w.boolean("failsafe_mode", true);
  w.key("members").begin_array();
  for (const std::string& name : all_names(cluster, std::move(recorded))) write_member(w, cluster, name);
  w.end_array().end_object();
  return w.take();
}

Task<wire::RestAnswer> recover(Node& node) {
  // Allows for the last leader's lease to expire, and for a promotion.
  auto answer =
      co_await node.operate(ha::Request::Kind::recover, false, node.now() + 3 * node.dynamic().timings.ttl + 30s);
  if (!answer) co_return wire::RestAnswer{503, answer.error().text, false};
  co_return wire::RestAnswer{answer->ok ? 200 : 409, answer->text, false};
}

}  // namespace pgdba::agent::rest
