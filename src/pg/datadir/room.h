// Checks for enough disk space before the old data is deleted. A clone that runs out of space has destroyed one copy
// without creating another, and fills a disk that other programs may use.
#pragma once

#include <cstdint>
#include <string>

#include "base/error.h"

namespace pgdba::pg {

// `need`: the size of the source's data directory without WAL. unavailable: the disk of `data_dir` has less space, even
// after emptying `data_dir`; the text has the figures. Blocks while it reads all file sizes. Succeeds if the space
// cannot be measured.
Result<void> room_for(const std::string& data_dir, uint64_t need);

// Whether the disk of `directory` has less than 1 GB free, or cannot be measured. Blocks.
bool space_is_low(const std::string& directory);

}  // namespace pgdba::pg
