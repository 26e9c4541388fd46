// The record that a member keeps of its cluster beside its data directory (model::ClusterRecord), as JSON.
//
// Versioned: text of a newer version is rejected (Errc::invalid), and the reader must then modify nothing. Invariant:
// parse(format(x)) == x.
#pragma once

#include <string>
#include <string_view>

#include "base/error.h"
#include "model/local.h"

namespace pgdba::wire {

Result<model::ClusterRecord> parse_cluster_record(std::string_view text);
std::string format_cluster_record(const model::ClusterRecord& record);

}  // namespace pgdba::wire
