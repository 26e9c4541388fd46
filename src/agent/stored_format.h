// Checks that the stored data has a supported format (base/format.h) before anything is written, and records the format
// where it is missing.
#pragma once

#include <string>

#include "base/error.h"
#include "dcs/store.h"
#include "net/loop.h"
#include "pg/layout.h"

namespace pgdba::agent {

// Checks both the data directory and the state directory, because a copy of the data may lack the latter. Creates
// nothing.
Result<void> check_data_format(const pg::Layout& layout);
// Call after pg::prepare(). A failed write does not prevent the start: without the file, the format is 1.
void note_data_format(const pg::Layout& layout);

// Retries until etcd responds or `stopping` is set, and logs the reason. Fails if the keys below `prefix` have an
// unsupported format.
Task<Result<void>> settle_etcd_format(net::Loop& loop, dcs::Store& store, std::string prefix, const bool& stopping);

}  // namespace pgdba::agent
