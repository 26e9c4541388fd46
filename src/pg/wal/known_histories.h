// Caches the history files of a data directory between polls. Each lists all earlier timelines, so their total size
// grows with the square of the number of failovers, and an agent polls every few milliseconds while clients wait.
#pragma once

#include <memory>
#include <mutex>
#include <set>

#include "pg/wal/history.h"

namespace pgdba::pg {

struct Histories {
  std::vector<History> all;        // as read_histories() gives them
  std::map<uint32_t, Lsn> starts;  // timeline_starts(all)
  std::set<uint32_t> files;        // timelines_with_file(), which includes stubs
};

// For any number of threads; none waits for another one's disk.
class KnownHistories {
 public:
  // Returns the same object while the files are unchanged. Fails if one cannot be read. Blocking.
  Result<std::shared_ptr<const Histories>> read(const Layout& layout);

  struct Reading;

 private:
  std::mutex mutex_;
  std::shared_ptr<const Reading> last_;
};

}  // namespace pgdba::pg
