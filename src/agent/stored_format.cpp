#include "agent/stored_format.h"

#include <fmt/format.h>

#include <filesystem>
#include <iterator>

#include "base/format.h"
#include "net/log.h"
#include "os/durable.h"
#include "os/files.h"

namespace pgdba::agent {

namespace {

constexpr std::string_view kFormatLog = "agent";
constexpr std::string_view kKey = "pgdba/format";
constexpr std::string_view kFile = "format";              // in the state directory
constexpr std::string_view kFileInData = "pgdba.format";  // travels with clones and backups

Result<void> check_file(const std::string& path) {
  std::error_code error;
  if (!std::filesystem::exists(path, error)) return {};
  return check_format_text(path, os::read_prefix(path, 64));
}

}  // namespace

Result<void> check_data_format(const pg::Layout& layout) {
  if (auto known = check_file(layout.in_state(kFile)); !known) return known;
  return check_file(layout.in_data(kFileInData));
}

void note_data_format(const pg::Layout& layout) {
  const std::string path = layout.in_state(kFile);
  if (!os::target_exists(path)) (void)os::write_durably(path, fmt::format("{}\n", kFormat));
}

Task<Result<void>> settle_etcd_format(net::Loop& loop, dcs::Store& store, std::string prefix, const bool& stopping) {
  const std::string key = prefix + std::string(kKey);
  std::string told;
  for (BootTime told_at{}; !stopping;) {
    const BootTime deadline = loop.after(3s);
    auto range = co_await store.range_prefix(key, dcs::Read::linearizable, deadline);
    if (range) {
      for (const dcs::KeyValue& found : range->kvs) {
        if (found.key == key) co_return check_format_text("etcd's " + key, found.value);
      }
      // Not awaited: without the key the format is 1, and an etcd that rejects writes must not delay the start.
      dcs::Txn txn;
      txn.compares.push_back(dcs::Compare::absent(key));
      txn.then_ops.push_back(dcs::Op::put(key, fmt::format("{}", kFormat)));
      (void)co_await store.txn(std::move(txn), deadline);
      break;
    }
    // A member without a quorum reported its cluster ID, and then etcd was restored. Nothing was read from the old
    // cluster.
    if (const uint64_t other = store.foreign_cluster(); range.error().code == Errc::conflict && other != 0) {
      log::info(kFormatLog, "etcd was wiped or restored: the cluster ID changed cluster_id={:x}", other);
      store.accept_cluster(other);
      continue;
    }
    if (range.error().text != told || loop.now() > told_at + 5s) {
      told = range.error().text;
      told_at = loop.now();
      const bool refused = range.error().code == Errc::denied;  // retrying does not help
      log::at(refused ? log::Level::error : log::Level::info, kFormatLog, "waiting for etcd: {}", told);
    }
    co_await loop.sleep_for(200ms);
  }
  co_return Result<void>();
}

}  // namespace pgdba::agent
