#include "pg/wal/wal_reader.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include "base/postgres_versions.h"

namespace pgdba::pg {

namespace {

constexpr uint64_t kPage = 8192;
constexpr uint64_t kShortHeader = 24;
constexpr uint64_t kLongHeader = 40;  // first page of a segment
constexpr uint64_t kRecordHeader = 24;
constexpr uint32_t kLargestRecord = 1020U * 1024 * 1024 + 65536;

constexpr size_t kWindow = size_t{128} * 1024;
constexpr std::chrono::seconds kPostgresEpoch{946'684'800};  // 2000-01-01

constexpr uint16_t kFirstIsContrecord = 0x0001;
constexpr uint16_t kLongPage = 0x0002;

constexpr uint8_t kRmXlog = 0;
constexpr uint8_t kXlogCheckpointShutdown = 0x00;
constexpr uint8_t kXlogSwitch = 0x40;
constexpr uint8_t kXlogRestorePoint = 0x70;
constexpr uint8_t kXlogEndOfRecovery = 0x90;
constexpr uint8_t kRmXact = 1;
constexpr uint8_t kXactOpMask = 0x70;
constexpr uint8_t kXactCommit = 0x00;
constexpr uint8_t kXactPrepare = 0x10;
constexpr uint8_t kXactCommitPrepared = 0x30;
constexpr uint8_t kXactAbortPrepared = 0x40;  // the last operation that has a timestamp
constexpr uint8_t kInfoMask = 0x0F;           // the low bits belong to the WAL machinery

template <class T>
T load(const unsigned char* at) {
  T value;
  std::memcpy(&value, at, sizeof value);
  return value;
}

// CRC-32C (Castagnoli), eight bytes at a time.
class Crc32c {
 public:
  Crc32c() {
    for (uint32_t i = 0; i < 256; ++i) {
      uint32_t value = i;
      for (int bit = 0; bit < 8; ++bit) value = (value >> 1) ^ (value & 1 ? 0x82F63B78U : 0);
      table_[0][i] = value;
    }
    for (size_t k = 1; k < 8; ++k) {
      for (size_t i = 0; i < 256; ++i) table_[k][i] = (table_[k - 1][i] >> 8) ^ table_[0][table_[k - 1][i] & 0xFF];
    }
  }
  uint32_t update(uint32_t crc, const unsigned char* data, size_t length) const {
    for (; length >= 8; data += 8, length -= 8) {
      uint64_t word = load<uint64_t>(data) ^ crc;
      crc = 0;
      for (size_t k = 0; k < 8; ++k) crc ^= table_[7 - k][(word >> (8 * k)) & 0xFF];
    }
    for (; length > 0; ++data, --length) crc = (crc >> 8) ^ table_[0][(crc ^ *data) & 0xFF];
    return crc;
  }

 private:
  std::array<std::array<uint32_t, 256>, 8> table_{};
};

// The main data of a record without block references; empty for any other record.
std::string_view main_data(const std::vector<unsigned char>& record) {
  constexpr uint8_t kDataShort = 255, kDataLong = 254, kOrigin = 253, kTopLevelXid = 252;
  size_t at = kRecordHeader;
  if (at < record.size() && record[at] == kOrigin) at += 3;
  if (at < record.size() && record[at] == kTopLevelXid) at += 5;
  if (at >= record.size() || (record[at] != kDataShort && record[at] != kDataLong)) return {};
  at += record[at] == kDataShort ? 2 : 5;
  if (at >= record.size()) return {};
  return {reinterpret_cast<const char*>(record.data()) + at, record.size() - at};
}

}  // namespace

std::string wal_file_name(uint32_t timeline, uint64_t segment, uint64_t segment_size) {
  const uint64_t per_id = (uint64_t{1} << 32) / segment_size;
  return fmt::format("{:08X}{:08X}{:08X}", timeline, segment / per_id, segment % per_id);
}

WalReader::WalReader(uint64_t segment_size, Locate locate)
    : size_(segment_size), locate_(std::move(locate)), window_(kWindow) {}

WalReader::~WalReader() {
  close();
}

void WalReader::use(uint32_t timeline) {
  close();
  timeline_ = timeline;
}

void WalReader::seek(uint64_t position) {
  end_ = position;
  start_.reset();
}

bool WalReader::seek_segment(uint64_t segment) {
  return seek_page(segment * size_);
}

bool WalReader::seek_page(uint64_t position) {
  for (uint64_t at = position / kPage * kPage;; at += kPage) {
    const unsigned char* header = page(at);
    if (header == nullptr) return false;
    const bool continued = (load<uint16_t>(header + 2) & kFirstIsContrecord) != 0;
    const uint64_t remainder = continued ? (uint64_t{load<uint32_t>(header + 16)} + 7) / 8 * 8 : 0;
    if (header_length(at) + remainder >= kPage) continue;
    seek(at + header_length(at) + remainder);
    return true;
  }
}

bool WalReader::step() {
  return read_record(end_ % kPage == 0 ? end_ + header_length(end_) : end_);
}

bool WalReader::is_commit() const {
  const uint8_t operation = record_[16] & kXactOpMask;
  return record_[17] == kRmXact && (operation == kXactCommit || operation == kXactCommitPrepared);
}

uint32_t WalReader::xid() const {
  return load<uint32_t>(record_.data() + 4);
}

bool WalReader::is_end_of_recovery() const {
  return record_[17] == kRmXlog && (record_[16] & ~kInfoMask) == kXlogEndOfRecovery;
}

bool WalReader::is_shutdown_checkpoint() const {
  return record_[17] == kRmXlog && (record_[16] & ~kInfoMask) == kXlogCheckpointShutdown;
}

std::optional<uint64_t> WalReader::checkpoint_next_xid() const {
  const PgWalFormat format = pg_wal_format(magic_);
  const std::string_view data = main_data(record_);
  if (data.size() != format.checkpoint_size) return std::nullopt;
  return load<uint64_t>(reinterpret_cast<const unsigned char*>(data.data()) + format.checkpoint_next_xid);
}

std::optional<WallTime> WalReader::transaction_time() const {
  const uint8_t operation = record_[16] & kXactOpMask;
  if (record_[17] != kRmXact || operation > kXactAbortPrepared) return std::nullopt;
  const std::string_view data = main_data(record_);
  const size_t offset = operation == kXactPrepare ? 16 : 0;  // xl_xact_prepare.prepared_at
  if (data.size() < offset + sizeof(int64_t)) return std::nullopt;
  const auto microseconds = load<int64_t>(reinterpret_cast<const unsigned char*>(data.data()) + offset);
  return WallTime(kPostgresEpoch + std::chrono::microseconds(microseconds));
}

std::optional<std::string_view> WalReader::restore_point() const {
  if (record_[17] != kRmXlog || (record_[16] & ~kInfoMask) != kXlogRestorePoint) return std::nullopt;
  std::string_view data = main_data(record_);
  if (data.size() < sizeof(int64_t)) return std::nullopt;
  data.remove_prefix(sizeof(int64_t));  // xl_restore_point.rp_time
  return data.substr(0, data.find('\0'));
}

std::optional<std::string_view> WalReader::created_tablespace() const {
  constexpr uint8_t kRmTablespace = 5, kTablespaceCreate = 0x00;
  if (record_[17] != kRmTablespace || (record_[16] & ~kInfoMask) != kTablespaceCreate) return std::nullopt;
  std::string_view data = main_data(record_);
  if (data.size() < sizeof(uint32_t)) return std::nullopt;
  data.remove_prefix(sizeof(uint32_t));  // xl_tblspc_create_rec.ts_id
  return data.substr(0, data.find('\0'));
}

uint64_t WalReader::header_length(uint64_t page_start) const {
  return page_start % size_ == 0 ? kLongHeader : kShortHeader;
}

// The page that holds `at`, if its header has that address and this timeline or an ancestor. Valid until the next call.
const unsigned char* WalReader::page(uint64_t at) {
  if ((file_ < 0 || at / size_ != segment_) && !open(at / size_)) return nullptr;
  const uint64_t address = at / kPage * kPage;
  if ((address < window_start_ || address + kPage > window_start_ + window_bytes_) && !fill_window(address))
    return nullptr;
  const unsigned char* header = window_.data() + (address - window_start_);
  // Recycled segments keep old pages: only the address tells them apart.
  if (load<uint64_t>(header + 8) != address) return nullptr;
  if ((load<uint16_t>(header) & 0xFF00) != 0xD100) return nullptr;  // XLOG_PAGE_MAGIC, D1xx in all known versions
  const auto info = load<uint16_t>(header + 2);
  if ((info & kLongPage) != 0 && (address % size_ != 0 || load<uint32_t>(header + 32) != size_)) return nullptr;
  if (address % size_ == 0 && (info & kLongPage) == 0) return nullptr;
  if (load<uint32_t>(header + 4) > timeline_) return nullptr;
  return header;
}

bool WalReader::fail_with_errno() {
  error_ = Error{Errc::unavailable, fmt::format("cannot read {}: {}", path_, std::strerror(errno))};
  return false;
}

bool WalReader::open(uint64_t segment) {
  close();
  path_ = locate_(timeline_, segment);
  if (path_.empty()) return false;
  file_ = ::open(path_.c_str(), O_RDONLY | O_CLOEXEC);
  if (file_ < 0) return errno != ENOENT && fail_with_errno();
  segment_ = segment;
  struct stat info{};
  if (::fstat(file_, &info) != 0) return fail_with_errno();
  if (static_cast<uint64_t>(info.st_size) == size_) return true;
  close();
  return false;
}

// The file is not mapped, because an unreadable block would then raise a signal.
bool WalReader::fill_window(uint64_t address) {
  window_start_ = address;
  window_bytes_ = 0;
  while (window_bytes_ < kPage) {
    const ssize_t got = ::pread(file_, window_.data() + window_bytes_, kWindow - window_bytes_,
                                static_cast<off_t>(address % size_ + window_bytes_));
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) return fail_with_errno();
    if (got == 0) return false;
    window_bytes_ += static_cast<uint64_t>(got);
  }
  return true;
}

void WalReader::close() {
  if (file_ >= 0) ::close(file_);
  file_ = -1;
  window_bytes_ = 0;
}

bool WalReader::read_record(uint64_t start) {
  static const Crc32c kCrc;
  const unsigned char* current = page(start);
  if (current == nullptr) return false;
  const uint64_t offset = start % kPage;
  if (offset < header_length(start - offset)) return false;
  // A record never begins inside another one's continuation.
  if (offset == header_length(start - offset) && (load<uint16_t>(current + 2) & kFirstIsContrecord) != 0) return false;
  const auto length = load<uint32_t>(current + offset);
  if (length < kRecordHeader || length > kLargestRecord) return false;

  magic_ = load<uint16_t>(current);
  record_.clear();
  uint64_t at = start;
  uint64_t left = length;
  for (;;) {
    const uint64_t here = std::min(left, kPage - at % kPage);
    const unsigned char* from = current + at % kPage;
    record_.insert(record_.end(), from, from + here);
    at += here;
    left -= here;
    if (left == 0) break;
    current = page(at);
    if (current == nullptr) return false;
    const auto info = load<uint16_t>(current + 2);
    // The rest of this record was lost in a crash, and the server continued from here.
    if ((info & pg_wal_format(magic_).overwrite_contrecord_flag) != 0) return read_record(at + header_length(at));
    if ((info & kFirstIsContrecord) == 0 || load<uint32_t>(current + 16) != left) return false;
    at += header_length(at);
  }
  const auto previous = load<uint64_t>(record_.data() + 8);
  if (start_ ? previous != *start_ : previous >= start) return false;
  uint32_t crc = kCrc.update(0xFFFFFFFFU, record_.data() + kRecordHeader, length - kRecordHeader);
  crc = kCrc.update(crc, record_.data(), 20) ^ 0xFFFFFFFFU;
  if (crc != load<uint32_t>(record_.data() + 20)) return false;

  start_ = start;
  ++records_;
  end_ = (at + 7) / 8 * 8;
  if (record_[17] == kRmXlog && (record_[16] & ~kInfoMask) == kXlogSwitch) end_ = (end_ + size_ - 1) / size_ * size_;
  return true;
}

}  // namespace pgdba::pg
