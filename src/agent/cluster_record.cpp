#include "agent/cluster_record.h"

#include "os/durable.h"
#include "wire/record_json.h"

namespace pgdba::agent {

namespace {

std::string path_of(const pg::Layout& layout) {
  return layout.in_state("cluster.json");
}

}  // namespace

Result<std::optional<model::ClusterRecord>> read_cluster_record(const pg::Layout& layout) {
  auto text = os::read_data_file(path_of(layout));
  if (!text && text.error().code == Errc::not_found) return std::nullopt;
  if (!text) return tl::unexpected(std::move(text.error()));
  auto record = wire::parse_cluster_record(*text);
  if (!record) return tl::unexpected(std::move(record.error()).context(path_of(layout)));
  return std::optional(std::move(*record));
}

Result<void> write_cluster_record(const pg::Layout& layout, const model::ClusterRecord& record) {
  return os::write_durably(path_of(layout), wire::format_cluster_record(record) + "\n");
}

}  // namespace pgdba::agent
