// The part of an observation that comes from the files of the data directory.
//
// Invariant: files that cannot be read in time keep their last known state, and a directory that has not been read yet
// is never reported as empty.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "pg/datadir/control.h"
#include "pg/datadir/file_facts.h"
#include "pg/server/server.h"
#include "pg/wal/wal_tail.h"

namespace pgdba::pg {

class DataDirObserver {
 public:
  explicit DataDirObserver(Server& server) : server_(server), loop_(server.loop()) {}

  // `out.process` must be set. The first call ignores the deadline.
  Task<void> read(model::LocalPg& out, BootTime deadline);

  // These are valid after the first read().
  [[nodiscard]] const FileFacts& files() const { return *files_; }
  [[nodiscard]] const ControlData* control() const { return control_ && *control_ ? &**control_ : nullptr; }
  Task<Result<WalTail>> wal_tail(model::Position end, BootTime deadline);

 private:
  Task<void> refresh_files(BootTime deadline);
  Task<void> refresh_control(model::PgProcess process, BootTime deadline);

  Server& server_;
  net::Loop& loop_;

  std::optional<FileFacts> files_;
  std::shared_ptr<std::mutex> reading_files_ = std::make_shared<std::mutex>();
  std::shared_ptr<std::mutex> reading_tail_ = std::make_shared<std::mutex>();
  std::string logged_error_;

  std::optional<Result<ControlData>> control_;
  int64_t control_ns_ = 0;
  int64_t control_inode_ = 0;
  BootTime control_read_at_{};
  bool was_down_ = true;
  bool control_was_invalid_ = false;
};

}  // namespace pgdba::pg
