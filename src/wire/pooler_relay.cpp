#include "wire/pooler_relay.h"

#include <algorithm>
#include <functional>

#include "wire/access_settings.h"
#include "wire/cluster_json.h"
#include "wire/cluster_view.h"
#include "wire/drain_tag.h"
#include "wire/keys.h"
#include "wire/pooler_section.h"
#include "wire/upgrade_json.h"

namespace pgdba::wire {

namespace {

constexpr int kRelayFormat = 1;

// The timings are those that the agent has accepted, which differ from the text if that is invalid.
std::string config_for_poolers(const model::DynamicConfig& config, std::string_view text) {
  const JsonValue stored = parse_json_value(text).value_or(JsonValue());
  JsonValue out, rules = JsonValue::list();
  out.set("ttl", std::to_string(to_ms(config.timings.ttl)) + "ms").set("pause", config.pause);
  out.set("failure_timeout", std::to_string(to_ms(config.failure_timeout)) + "ms");
  if (config.site.superseded) out.set("pgdba_site", JsonValue().set("superseded", true));
  if (config.failsafe_mode) out.set("failsafe_mode", true);
  // The options of these methods contain passwords. Such a rule is invalid for a pooler, with or without them.
  for (const std::string& rule : parse_access_settings(text).pg_hba) {
    const size_t value = rule.find('=', std::min(rule.find("ldap"), rule.find("radius")));
    rules.add(value == std::string::npos ? rule : rule.substr(0, value) + "=withheld");
  }
  if (!stored[kPoolerKey].is_null()) out.set(kPoolerKey, stored[kPoolerKey]);
  out.set(kAccessKey, stored[kAccessKey]).set("postgresql", JsonValue().set("pg_hba", rules));
  return format_json_value(out, JsonStyle::compact);
}

std::string member_for_poolers(model::Member member) {
  member.pending_restart_reason = {};  // contains parameter values
  const bool draining = member.tags.other.contains(kDrainTag);
  member.tags = {};
  if (draining) member.tags.other[kDrainTag] = "true";
  return format_member(member);
}

}  // namespace

JsonValue keys_for_poolers(const model::ClusterView& view) {
  JsonValue out = JsonValue::object();
  const auto add = [&](std::string_view key, const auto& entry, const auto& format) {
    out.set(key, JsonValue().set("value", format(entry.value)).set("create", entry.create).set("mod", entry.mod));
  };
  if (view.initialize) add(keys::initialize, *view.initialize, std::identity());
  if (view.leader) add(keys::leader, *view.leader, std::identity());
  if (view.term) add(keys::term, *view.term, format_term);
  if (view.status) add(keys::status, *view.status, format_status);
  if (view.failover) add(keys::failover, *view.failover, format_failover);
  if (view.switchover) add(keys::switchover, *view.switchover, format_switchover);
  if (view.upgrade) add(keys::upgrade, *view.upgrade, format_upgrade_hold);
  if (view.config)
    add(keys::config, *view.config, [&](const auto& config) { return config_for_poolers(config, view.config_json); });
  for (const auto& [name, member] : view.members) add(keys::member(name), member, member_for_poolers);
  // Of the other poolers, only the host in the name, the drain timeout and the load matter.
  for (auto [name, entry] : view.poolers) {
    const model::PoolerRecord& all = entry.value;
    entry.value = {.drain_ms = all.drain_ms, .clients = all.clients, .waiting = all.waiting};
    entry.mod = entry.create;
    add(keys::pooler(name), entry, format_pooler);
  }
  return out;
}

std::string format_relay_state(const model::ClusterView& view, const JsonValue& keys, std::string_view tag,
                               std::string_view trouble, BootTime request_received) {
  const int64_t as_of_ms = std::chrono::floor<std::chrono::milliseconds>(view.as_of - request_received).count();
  JsonValue out;
  out.set("format", kRelayFormat).set("cluster_id", static_cast<int64_t>(view.cluster_id));
  out.set("revision", view.revision).set("as_of_ms", as_of_ms).set("tag", tag).set("trouble", trouble);
  return format_json_value(out.set("keys", keys), JsonStyle::compact);
}

Result<RelayState> parse_relay_state(const JsonValue& response, BootTime request_sent) {
  constexpr int64_t kYearMs = int64_t{365} * 24 * 3600 * 1000, kMinuteMs = 60'000;
  const auto* entries = response["keys"].as_object();
  const int64_t as_of_ms = std::max(response.integer("as_of_ms", -kYearMs), -kYearMs);
  if (response.integer("format") != kRelayFormat || entries == nullptr || as_of_ms > kMinuteMs)
    return fail(Errc::invalid, "unsupported response: install the cluster's version of pgdba on this host");
  std::vector<KeyValue> kvs;
  for (const auto& [key, entry] : *entries)
    kvs.push_back({key, entry.text("value"), entry.integer("create"), entry.integer("mod")});
  ReadHeader header;
  header.revision = response.integer("revision");
  header.cluster_id = static_cast<uint64_t>(response.integer("cluster_id"));
  header.as_of = request_sent + std::chrono::microseconds(as_of_ms * (as_of_ms > 0 ? 900 : 1100));
  return RelayState{build_cluster_view("", kvs, header), response.text("tag"), response.text("trouble")};
}

}  // namespace pgdba::wire
