#include "agent/replacement.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "agent/cluster_record.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/datadir/replacement.h"
#include "pg/server/processes.h"
#include "wire/config_json.h"
#include "wire/keys.h"
#include "wire/strict_default.h"
#include "wire/upgrade_json.h"

namespace pgdba::agent {

namespace {

using wire::JsonValue;
using KeysByName = std::map<std::string, dcs::KeyValue, std::less<>>;

constexpr Duration kEtcdAnswer = 5s;

std::set<std::string> names_in(const JsonValue& list) {
  std::set<std::string> out;
  if (list.as_list() == nullptr) return out;
  for (const JsonValue& name : *list.as_list()) {
    if (name.as_text() != nullptr) out.insert(*name.as_text());
  }
  return out;
}

JsonValue order_in(const std::string& text) {
  return wire::parse_json_value(text).value_or(JsonValue());
}

// Only while the order is as it was read.
Task<Result<void>> write_under(const Replacing& at, const dcs::KeyValue& order, std::vector<dcs::Op> operations) {
  dcs::Txn txn({dcs::Compare::mod_is(order.key, order.mod)}, std::move(operations));
  auto written = co_await at.store.txn(std::move(txn), at.loop.after(kEtcdAnswer));
  if (!written) co_return std::unexpected(written.error());
  if (!written->succeeded) co_return fail(Errc::conflict, "another member has changed the restore request");
  co_return Result<void>();
}

Task<Result<void>> delete_old_cluster(const Replacing& at, const KeysByName& keys, const dcs::KeyValue& order) {
  using wire::KeyKind;
  for (const auto& [name, key] : keys) {
    const KeyKind kind = wire::classify_key(name).kind;
    // Terms go on: to a pooler a lower one is news of the past.
    if (kind == KeyKind::unknown || kind == KeyKind::pooler || kind == KeyKind::config || kind == KeyKind::term ||
        kind == KeyKind::upgrade)
      continue;
    std::vector<dcs::Op> removal = {dcs::Op::remove(key.key)};
    if (auto removed = co_await write_under(at, order, std::move(removal)); !removed) co_return removed;
  }
  co_return Result<void>();
}

// An error describes what the member is waiting for.
Task<Result<void>> try_to_leave(const Replacing& at) {
  auto range = co_await at.store.range_prefix(at.prefix, dcs::Read::linearizable, at.loop.after(kEtcdAnswer));
  if (!range) co_return std::unexpected(range.error());
  KeysByName keys;
  for (const dcs::KeyValue& key : range->kvs) keys[key.key.substr(at.prefix.size())] = key;
  const dcs::KeyValue key = keys[std::string(kReplacementKey)];
  JsonValue order = order_in(key.value);
  std::set<std::string> pending = names_in(order["pending"]);
  if (pending.erase(at.member) == 0) co_return Result<void>();
  const std::string source = order.text("source");
  // Until the source has gone through with it the others keep their data in place: without the order they go on as
  // before.
  const auto made = keys.find(wire::keys::initialize);
  if (source != at.member && (pending.contains(source) || made == keys.end() || made->second.value.empty()))
    co_return fail(Errc::unavailable, fmt::format("waiting for {} to start the restored cluster", source));
  for (const auto& entry : keys) {
    const wire::KeyKind kind = wire::classify_key(entry.first).kind;
    if (source == at.member && (kind == wire::KeyKind::member || kind == wire::KeyKind::leader))
      co_return fail(Errc::unavailable, fmt::format("waiting for {} to leave the cluster", entry.first));
  }
  std::function<Result<void>()> replace = [layout = at.layout, id = order.text("id"),
                                           leads = source == at.member]() -> Result<void> {
    if (pg::living_postmaster(layout)) return fail(Errc::unavailable, "waiting until PostgreSQL has stopped");
    const auto lock = lock_cluster_record();
    return pg::replace_data(layout, id, leads);
  };
  if (auto replaced = co_await at.loop.offload(replace); !replaced) co_return replaced;
  std::vector<dcs::Op> operations;
  if (source == at.member) {
    if (auto deleted = co_await delete_old_cluster(at, keys, key); !deleted) co_return deleted;
    operations.push_back(dcs::Op::put(at.prefix + std::string(wire::keys::config), order.text("config")));
  }
  order.set("pending", JsonValue::List(pending.begin(), pending.end()));
  operations.push_back(pending.empty() ? dcs::Op::remove(key.key)
                                       : dcs::Op::put(key.key, wire::format_json_value(order, JsonStyle::compact)));
  co_return co_await write_under(at, key, std::move(operations));
}

}  // namespace

bool is_pending(const std::string& order, const std::string& member) {
  return !order.empty() && names_in(order_in(order)["pending"]).contains(member);
}

Task<Result<void>> order_replacement(rest::Node& node, const pg::Layout& layout, wire::jobs::Replace wanted,
                                     dcs::KeyValue before) {
  const model::ClusterView* cluster = node.cluster();
  const std::string& id = wanted.id;
  if (id.find('/') != std::string::npos || !os::target_exists(pg::staged_data(layout, id)))
    co_return fail(Errc::denied, "the restored data no longer exists on this member");
  if (cluster == nullptr || !cluster->config) co_return fail(Errc::unavailable, "there is no configuration in etcd");
  if (cluster->upgrade && wire::upgrade_of(order_in(cluster->upgrade->value.json)).value_or(model::Upgrade()).open())
    co_return fail(Errc::denied, "a major upgrade is not finished: pgdba cluster upgrade --finish");
  if (!node.settings().tags.may_lead())
    co_return fail(Errc::denied, "this member cannot be promoted, so it cannot start the restored cluster");
  if (node.status().pause)
    co_return fail(Errc::denied, "the cluster is paused, so its agents would not stop PostgreSQL");
  auto config = wire::patch_config(cluster->config_json, wire::format_json_value(wanted.patch, JsonStyle::compact));
  if (!config) co_return std::unexpected(config.error());
  std::set<std::string> pending(wanted.members.begin(), wanted.members.end());
  pending.merge(
      names_in(order_in(before.value)["pending"]));  // a member that missed the last restore has even older data
  pending.insert(node.settings().name);
  if (const auto record = read_cluster_record(layout); record && *record)
    pending.insert((*record)->members.begin(), (*record)->members.end());
  for (const auto& [name, member] : cluster->members) {
    if (!member.value.runs_pgdba())
      co_return fail(Errc::denied, name + " runs Patroni, which does not support an in-place restore");
    pending.insert(name);
  }
  JsonValue order;
  order.set("id", id)
      .set("source", node.settings().name)
      .set("pending", JsonValue::List(pending.begin(), pending.end()))
      .set("config", wire::suspend_strict_default(config->json));
  const std::string key(kReplacementKey);
  dcs::Txn txn({dcs::Compare::mod_is(key, before.mod),
                dcs::Compare::mod_is(std::string(wire::keys::config), cluster->config->mod)},
               {dcs::Op::put(key, wire::format_json_value(order, JsonStyle::compact))});
  auto written = co_await node.write(std::move(txn), node.now() + kEtcdAnswer);
  if (!written) co_return std::unexpected(written.error());
  if (!written->succeeded)
    co_return fail(Errc::denied, "the configuration was changed concurrently, or another restore was requested");
  co_return Result<void>();
}

Task<void> follow_replacement(const Replacing& replacing, const bool& stopping) {
  // A pause began in the meantime and left PostgreSQL running. The next core manages it until the cluster is resumed.
  if (pg::living_postmaster(replacing.layout)) co_return co_await replacing.loop.sleep_for(1s);
  std::string told;
  while (!stopping) {
    auto left = co_await try_to_leave(replacing);
    if (left) {
      log::info("restore", "restarting this member; data from before a restore is kept in {}",
                pg::kept_data(replacing.layout));
      co_return;
    }
    if (std::exchange(told, left.error().text) != left.error().text) log::info("restore", "{}", told);
    co_await replacing.loop.sleep_for(200ms);
  }
}

}  // namespace pgdba::agent
