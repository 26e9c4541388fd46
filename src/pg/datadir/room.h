// Is there room for a copy of the source's data? Asked before the old data goes: a clone that ends for lack of space
// has deleted one copy and made none, and fills a disk that others may write to.
#pragma once

#include <cstdint>
#include <string>

#include "base/error.h"

namespace pgdba::pg {

// `need`: bytes of the source's data directory without WAL. unavailable: the disk of `data_dir` has less, even without
// what is in `data_dir` now; the text has the figures. Reads every file's size there: blocking. What cannot be measured
// is no obstacle.
Result<void> room_for(const std::string& data_dir, uint64_t need);

}  // namespace pgdba::pg
