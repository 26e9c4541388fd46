#include "wire/logical_replication.h"

#include <algorithm>
#include <utility>

#include "wire/json_value.h"

namespace pgdba::wire {

namespace {

const JsonValue::List& entries_of(const JsonValue& list) {
  static const JsonValue::List kNone;
  return list.as_list() != nullptr ? *list.as_list() : kNone;
}

}  // namespace

std::string LogicalReplication::slot_missing_on(const std::string& member) const {
  const auto missing = std::ranges::find_if(
      consumers, [&](const SlotConsumer& each) { return each.is_protected && !each.copies.contains(member); });
  return missing == consumers.end() ? "" : missing->slot;
}

JsonValue consumers_json(const LogicalReplication& logical) {
  JsonValue out = JsonValue::list();
  for (const SlotConsumer& each : logical.consumers) {
    JsonValue entry;
    entry.set("slot", each.slot).set("database", each.database).set("state", each.state);
    entry.set("lag_bytes", each.lag_bytes).set("protected", each.is_protected);
    out.add(entry.set("copies", JsonValue::List(each.copies.begin(), each.copies.end())));
  }
  return out;
}

JsonValue subscriptions_json(const LogicalReplication& logical) {
  JsonValue out = JsonValue::list();
  for (const model::Subscription& each : logical.subscriptions) {
    JsonValue entry;
    entry.set("oid", int64_t{each.oid}).set("name", each.name).set("database", each.database);
    entry.set("enabled", each.enabled).set("running", each.running).set("synchronous", each.synchronous);
    out.add(entry.set("lag_ms", each.lag_ms).set("errors", each.errors));
  }
  return out;
}

LogicalReplication parse_logical_replication(const JsonValue& consumers, const JsonValue& subscriptions) {
  LogicalReplication out;
  for (const JsonValue& entry : entries_of(consumers)) {
    SlotConsumer each{entry.text("slot"), entry.text("database"), entry.text("state")};
    if (const auto lag = entry["lag_bytes"].as_integer(); lag && *lag >= 0) each.lag_bytes = *lag;
    each.is_protected = entry.boolean("protected");
    for (const JsonValue& member : entries_of(entry["copies"])) {
      if (const std::string* name = member.as_text()) each.copies.insert(*name);
    }
    out.consumers.push_back(std::move(each));
  }
  for (const JsonValue& entry : entries_of(subscriptions)) {
    out.subscriptions.push_back({static_cast<uint32_t>(entry.integer("oid")), entry.text("name"),
                                 entry.text("database"), entry.boolean("enabled"), entry.boolean("synchronous"),
                                 entry.boolean("running"), entry["lag_ms"].as_integer(), entry["errors"].as_integer()});
  }
  return out;
}

}  // namespace pgdba::wire
