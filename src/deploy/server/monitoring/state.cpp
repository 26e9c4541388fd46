#include "deploy/server/monitoring/state.h"

#include <fmt/format.h>

#include "deploy/server/addresses.h"
#include "monitoring_texts.h"
#include "os/files.h"
#include "os/ports.h"

namespace pgdba::deploy {

namespace {

std::string monitoring_key(const NodeFile& node) {
  return fmt::format("/pgdba/{}/monitoring", node.cluster);
}

std::string pooler_metrics_line(const NodeFile& node) {
  return fmt::format("http_listen = {}:{}\n", wildcard_host(node.self.address), kPoolerMetricsPort);
}

std::string add_pooler_metrics(const NodeFile& node, std::string ini) {
  constexpr std::string_view kSection = "\n[pgbouncer]\n";
  const size_t at = ini.find(kSection);
  if (at != std::string::npos) ini.insert(at + kSection.size(), pooler_metrics_line(node));
  return ini;
}

Result<void> install_monitoring_file(const std::string& path, std::string_view text) {
  if (const auto current = os::read_file(path); current && *current == text) return {};
  return os::write_atomic(path, text, 0644);
}

}  // namespace

Task<Result<bool>> publish_monitoring(dcs::Store& store, NodeFile node, bool enabled, BootTime deadline) {
  dcs::Txn txn;
  txn.then_ops.push_back(dcs::Op::range(monitoring_key(node)));
  txn.then_ops.push_back(dcs::Op::put(monitoring_key(node), enabled ? "on" : "off"));
  const auto done = co_await store.txn(std::move(txn), deadline);
  co_return done.transform([&](const auto& result) {
    const auto& before = result.results.at(0).kvs;
    return enabled != (!before.empty() && before.front().value == "on");
  });
}

Task<Result<void>> fetch_monitoring(dcs::Store& store, NodeFile node, BootTime deadline) {
  const std::string key = monitoring_key(node);
  const auto range = co_await store.range_prefix(key, dcs::Read::linearizable, deadline);
  if (!range) co_return std::unexpected(range.error());
  if (!range->kvs.empty()) co_return store_monitoring(node, range->kvs.front().value == "on");
  if (!monitoring_enabled(node)) co_return Result<void>();
  dcs::Txn txn({dcs::Compare::absent(key)}, {dcs::Op::put(key, "on")}, {});
  const auto done = co_await store.txn(std::move(txn), deadline);
  co_return done.transform([](const auto&) {});
}

bool monitoring_enabled(const NodeFile& node) {
  return os::exists(node.in_directory("monitoring-enabled"));
}

Result<void> store_monitoring(const NodeFile& node, bool enabled) {
  const std::string marker = node.in_directory("monitoring-enabled");
  if (!enabled) return os::remove_tree(marker);
  return install_monitoring_file(node.in_directory("alert-rules.yml"), kRulesYaml)
      .and_then([&] { return install_monitoring_file(node.in_directory("exporter-queries.yml"), kQueriesYaml); })
      .and_then([&] { return install_monitoring_file(marker, ""); });
}

Result<bool> configure_pooler_metrics(const NodeFile& node) {
  if (node.self.role == Role::witness) return false;
  auto ini = os::read_file(node.pooler_ini());
  if (!ini) return std::unexpected(ini.error());
  const std::string line = pooler_metrics_line(node);
  const size_t at = ini->find(line);
  const bool enabled = monitoring_enabled(node);
  if (enabled == (at != std::string::npos)) return false;
  // A pooler does not start if it cannot bind this port.
  if (enabled && !os::port_is_free(kPoolerMetricsPort))
    return fail(Errc::unavailable, os::describe_holder(os::find_holder(kPoolerMetricsPort)));
  const std::string changed = enabled ? add_pooler_metrics(node, *ini) : ini->erase(at, line.size());
  return os::write_atomic(node.pooler_ini(), changed).transform([] { return true; });
}

std::string keep_pooler_metrics(const NodeFile& node, std::string ini) {
  if (os::read_file(node.pooler_ini()).value_or("").find(pooler_metrics_line(node)) == std::string::npos) return ini;
  return add_pooler_metrics(node, std::move(ini));
}

}  // namespace pgdba::deploy
