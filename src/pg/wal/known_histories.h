// The history files of a data directory, remembered from one reading to the next. Each lists all timelines before it,
// so their size grows with the square of the number of failovers, and an agent looks every few milliseconds while
// clients wait.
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
  // The same object as last time, as long as the files say the same. An error: one of them cannot be read. Blocking.
  Result<std::shared_ptr<const Histories>> read(const Layout& layout);

  struct Reading;

 private:
  std::mutex mutex_;
  std::shared_ptr<const Reading> last_;
};

}  // namespace pgdba::pg
