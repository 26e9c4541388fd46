#include "deploy/server/service_names.h"

#include <fmt/format.h>

#include <algorithm>

#include "deploy/server/dns_names.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

std::string service_names_key(const NodeFile& node) {
  return fmt::format("/pgdba/{}/service-names", node.cluster);
}

std::string service_names_file(const NodeFile& node) {
  return node.in_directory("service-names.json");
}

ServiceNames decode_service_names(std::string_view text) {
  return service_names_of(wire::parse_json_value(text).value_or(wire::JsonValue()));
}

}  // namespace

ServiceNames ServiceNames::changed_to(std::set<std::string> new_names, WallTime now) const {
  const int64_t clock = std::chrono::duration_cast<std::chrono::milliseconds>(now.time_since_epoch()).count();
  return {std::move(new_names), std::max(version + 1, clock)};
}

wire::JsonValue json_of(const ServiceNames& list) {
  const wire::JsonValue::List names(list.names.begin(), list.names.end());
  return wire::JsonValue().set("names", names).set("version", list.version);
}

ServiceNames service_names_of(const wire::JsonValue& value) {
  ServiceNames out{{}, value.integer("version")};
  if (const auto* names = value["names"].as_list()) {
    for (const wire::JsonValue& entry : *names) {
      // An invalid name would prevent every renewal.
      if (const std::string* name = entry.as_text(); name != nullptr && !problem_with_dns_name(*name))
        out.names.insert(*name);
    }
  }
  return out;
}

Outcome<std::set<std::string>> parse_service_names(const std::vector<std::string>& arguments) {
  std::set<std::string> out;
  for (const std::string& argument : arguments) {
    std::string name = canonical_dns_name(argument);
    if (auto problem = problem_with_dns_name(name))
      return give_up(Exit::usage, fmt::format("the service name \"{}\" {}", argument, *problem),
                     "the same command with a name such as db.example.com");
    out.insert(std::move(name));
  }
  if (out.size() > kMaxServiceNames)
    return give_up(Exit::usage, fmt::format("a cluster can have at most {} service names", kMaxServiceNames),
                   "the same command with fewer names");
  return out;
}

ServiceNames stored_service_names(const NodeFile& node) {
  return decode_service_names(os::read_file(service_names_file(node)).value_or(""));
}

Result<void> store_service_names(const NodeFile& node, const ServiceNames& list) {
  if (list == stored_service_names(node)) return {};
  return os::write_atomic(service_names_file(node), wire::format_json_value(json_of(list)) + "\n", 0644);
}

Task<Result<PublishedServiceNames>> read_service_names(dcs::Store& store, NodeFile node, BootTime deadline) {
  // Read first, because a copy that is updated meanwhile would seem to be newer than etcd.
  const ServiceNames copy = stored_service_names(node);
  const auto range = co_await store.range_prefix(service_names_key(node), dcs::Read::linearizable, deadline);
  if (!range) co_return std::unexpected(range.error());
  PublishedServiceNames out;
  if (!range->kvs.empty()) {
    out.list = decode_service_names(range->kvs.front().value);
    out.revision = range->kvs.front().mod;
  }
  out.in_etcd = out.list.version >= copy.version;
  if (!out.in_etcd) out.list = copy;
  co_return out;
}

Task<Result<void>> write_service_names(dcs::Store& store, NodeFile node, ServiceNames list, int64_t revision,
                                       BootTime deadline) {
  const std::string key = service_names_key(node);
  dcs::Txn txn;
  txn.compares.push_back(dcs::Compare::mod_is(key, revision));
  txn.then_ops.push_back(dcs::Op::put(key, wire::format_json_value(json_of(list), JsonStyle::compact)));
  const auto result = co_await store.txn(std::move(txn), deadline);
  if (!result) co_return std::unexpected(result.error());
  if (!result->succeeded) co_return fail(Errc::conflict, "the service names were changed concurrently");
  co_return Result<void>();
}

Task<Result<ServiceNames>> sync_service_names(dcs::Store& store, NodeFile node, BootTime deadline) {
  const auto current = co_await read_service_names(store, node, deadline);
  if (!current) co_return std::unexpected(current.error());
  Result<void> done;
  if (current->list.version > stored_service_names(node).version) done = store_service_names(node, current->list);
  if (!current->in_etcd) done = co_await write_service_names(store, node, current->list, current->revision, deadline);
  if (!done) co_return std::unexpected(done.error());
  co_return current->list;
}

}  // namespace pgdba::deploy
