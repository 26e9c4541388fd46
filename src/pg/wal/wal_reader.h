// Reads WAL records from segment files and validates them as PostgreSQL's startup process does: page headers (magic,
// timeline, address), record header, back link and CRC-32C. A record may cross pages and segments. Blocking.
//
// pg_waldump prints every record as text, which takes minutes per GB; this reads about a GB per second. The parts of
// the format that it uses are the same in all supported versions, except for those in PgWalFormat.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/time.h"

namespace pgdba::pg {

std::string wal_file_name(uint32_t timeline, uint64_t segment, uint64_t segment_size);

class WalReader {
 public:
  // The path of a segment's file, or an empty string if there is none. The previous file is already closed.
  using Locate = std::function<std::string(uint32_t timeline, uint64_t segment)>;

  WalReader(uint64_t segment_size, Locate locate);
  ~WalReader();
  WalReader(const WalReader&) = delete;
  WalReader& operator=(const WalReader&) = delete;

  void use(uint32_t timeline);          // accepts pages of this timeline and of earlier ones
  void seek(uint64_t position);         // to the start of a record
  bool seek_segment(uint64_t segment);  // to the first record that starts in this segment or later
  bool seek_page(uint64_t position);    // to the first record that starts on the page of this position or later
  bool step();                          // reads the next record; false: there is no valid one

  // These describe the current record, after a successful step().
  [[nodiscard]] uint64_t start() const { return start_.value_or(0); }
  [[nodiscard]] bool is_commit() const;
  [[nodiscard]] uint32_t xid() const;  // 0: the record belongs to no transaction
  [[nodiscard]] bool is_end_of_recovery() const;
  [[nodiscard]] bool is_shutdown_checkpoint() const;  // also written at the end of crash recovery
  [[nodiscard]] std::optional<uint64_t> checkpoint_next_xid() const;
  [[nodiscard]] std::optional<WallTime> transaction_time() const;  // of a commit, an abort or PREPARE TRANSACTION
  [[nodiscard]] std::optional<std::string_view> restore_point() const;
  [[nodiscard]] std::optional<std::string_view> created_tablespace() const;  // its location; empty: in pg_tblspc

  [[nodiscard]] uint64_t end() const { return end_; }  // of the last valid record; for a switch, of its segment
  [[nodiscard]] uint64_t records() const { return records_; }
  // Set if a file exists but could not be read. The end of the WAL is then unknown.
  [[nodiscard]] const std::optional<Error>& error() const { return error_; }

 private:
  [[nodiscard]] uint64_t header_length(uint64_t page_start) const;
  const unsigned char* page(uint64_t at);
  bool open(uint64_t segment);
  bool fill_window(uint64_t address);
  bool fail_with_errno();
  void close();
  bool read_record(uint64_t start);

  uint64_t size_;
  Locate locate_;
  uint32_t timeline_ = 0;
  std::string path_;
  int file_ = -1;
  uint64_t segment_ = 0;
  std::vector<unsigned char> window_;
  uint64_t window_start_ = 0, window_bytes_ = 0;
  std::optional<Error> error_;
  std::vector<unsigned char> record_;
  uint16_t magic_ = 0;  // of the page on which the record starts
  std::optional<uint64_t> start_;
  uint64_t end_ = 0, records_ = 0;
};

}  // namespace pgdba::pg
