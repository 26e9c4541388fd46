// Files that must be whole or absent after a crash. Blocking.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <string_view>

#include "base/error.h"
#include "os/files.h"

namespace pgdba::os {

// The temporary file that takes the place of another one.
struct Draft {
  std::string path;
  mode_t mode = 0600;
  bool synced = true;
};
// Writes the draft and renames it; the caller syncs the folder. The caller also makes the errors, because a full disk is
// `unavailable` for an agent, which tries again, and final for a command.
Result<void> replace_file(const std::string& path, std::string_view text, const Draft& draft, Error (*from_errno)(std::string_view what));

// The copy is whole and durable under its name, or not there. It shares the blocks where the file system can.
Result<void> copy_durably(int from, const std::string& to, const Draft& draft, Error (*from_errno)(std::string_view what));
Result<void> copy_durably(const std::string& from, const std::string& to);  // mode 0600

// Temporary file beside it, fsync, rename, fsync of the folder; mode 0600.
Result<void> write_durably(const std::string& path, std::string_view text);
// The same, but nothing is touched when the file has this text already. True: it was written.
Result<bool> write_if_different(const std::string& path, std::string_view text);
Result<void> remove_durably(const std::string& path);  // gone already: done
Result<void> fsync_folder(const std::string& path);
Result<void> rename_durably(const std::string& from, const std::string& to);

// PostgreSQL's programs sync each of a thousand files by itself; one syncfs() does the same in a fraction of the time.
// Opened before the work begins, so that an error in writing back is reported here whenever it happened.
class FileSystem {
 public:
  explicit FileSystem(const std::string& folder);
  Result<void> sync() const;

 private:
  Fd fd_;
  std::string folder_;
};

// Like read_file(), but an I/O error is Errc::unavailable.
Result<std::string> read_data_file(const std::string& path, size_t limit = 16 << 20);
std::string folder_of(const std::string& path);

}  // namespace pgdba::os
