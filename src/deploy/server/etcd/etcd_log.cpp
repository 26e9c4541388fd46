#include "deploy/server/etcd/etcd_log.h"

#include <algorithm>
#include <array>
#include <fstream>
#include <optional>
#include <string_view>

#include "os/files.h"

namespace pgdba::deploy {

namespace {

constexpr uint64_t kWalEntry = 2;
constexpr uint64_t kWalState = 3;
constexpr uint64_t kWalSnapshot = 5;
constexpr uint64_t kMaxWalRecordBytes = uint64_t{64} << 20;

// A protocol buffer. Those in the WAL have small field numbers, and at most one field that is not an integer.
struct WalMessage {
  std::array<uint64_t, 8> numbers{};
  std::string_view bytes;
};

std::optional<uint64_t> take_varint(std::string_view& input) {
  uint64_t value = 0;
  for (unsigned shift = 0; shift < 64 && !input.empty(); shift += 7) {
    const uint64_t byte = static_cast<unsigned char>(input.front());
    input.remove_prefix(1);
    value |= (byte & 0x7fU) << shift;
    if (byte < 0x80) return value;
  }
  return std::nullopt;
}

std::optional<WalMessage> parse_wal_message(std::string_view input) {
  WalMessage message;
  while (!input.empty()) {
    const uint64_t tag = take_varint(input).value_or(0);
    const auto value = take_varint(input);
    const uint64_t field = tag / 8;
    if (!value || field == 0 || field >= message.numbers.size()) return std::nullopt;
    if (tag % 8 == 0) {
      message.numbers.at(field) = *value;
      continue;
    }
    if (tag % 8 != 2 || *value > input.size()) return std::nullopt;
    message.bytes = input.substr(0, *value);
    input.remove_prefix(*value);
  }
  return message;
}

// A record follows its length, which has 7 bytes in little-endian order, and one byte with the size of the padding.
std::optional<WalMessage> read_wal_record(std::istream& wal, std::string& buffer) {
  std::array<char, 8> header{};
  if (!wal.read(header.data(), header.size())) return std::nullopt;
  uint64_t length = 0;
  for (size_t i = 0; i < 7; ++i) length |= uint64_t{static_cast<unsigned char>(header.at(i))} << (8 * i);
  if (length == 0 || length > kMaxWalRecordBytes) return std::nullopt;
  buffer.resize(length + static_cast<unsigned char>(header.back()) % 8U);
  if (!wal.read(buffer.data(), static_cast<std::streamsize>(buffer.size()))) return std::nullopt;
  return parse_wal_message(std::string_view(buffer).substr(0, length));
}

// FNV-1a. Servers compare the results, so it must never change.
uint64_t hash_log_bytes(std::string_view bytes, uint64_t hash = 0xcbf29ce484222325) {
  for (const char byte : bytes) hash = (hash ^ static_cast<unsigned char>(byte)) * 0x100000001b3;
  return hash;
}

}  // namespace

wire::JsonValue EtcdLog::summary(uint64_t from, uint64_t to) const {
  wire::JsonValue out = wire::JsonValue::object();
  if (hashes.empty()) return out;
  from = std::max(from, first);
  to = std::min<uint64_t>(to, first + hashes.size() - 1);
  if (from > to) return out;
  uint64_t digest = 0;
  for (uint64_t index = from; index <= to; ++index)
    digest = hash_log_bytes(std::to_string(hashes[index - first]), digest);
  out.set("first", static_cast<int64_t>(from)).set("last", static_cast<int64_t>(to));
  out.set("digest", std::to_string(digest));
  return out;
}

bool EtcdLog::conflicts_with(const wire::JsonValue& other) const {
  const int64_t from = other.integer("first");
  const int64_t to = other.integer("last");
  const wire::JsonValue own = summary(static_cast<uint64_t>(from), static_cast<uint64_t>(to));
  return own.integer("first") == from && own.integer("last") == to && own.text("digest") != other.text("digest");
}

EtcdLog parse_etcd_log(std::istream& wal) {
  EtcdLog out;
  std::string buffer;
  while (const auto record = read_wal_record(wal, buffer)) {
    const uint64_t type = record->numbers[1];
    if (type != kWalEntry && type != kWalState && type != kWalSnapshot) continue;
    const auto message = parse_wal_message(record->bytes);
    if (!message) break;
    if (type == kWalState) {
      out.commit = std::max(out.commit, message->numbers[3]);
    } else if (type == kWalSnapshot) {
      // A snapshot from the leader supersedes uncommitted entries without overwriting them.
      if (message->numbers[1] > out.commit) out.hashes.clear();
    } else {
      const uint64_t index = message->numbers[3];
      if (index <= out.commit) break;  // a partly written index
      if (out.hashes.empty() || index < out.first || index > out.first + out.hashes.size()) out.first = index;
      out.hashes.resize(index - out.first);  // a new leader overwrites uncommitted entries
      out.hashes.push_back(hash_log_bytes(message->bytes, hash_log_bytes(std::to_string(message->numbers[2]))));
    }
  }
  out.hashes.resize(out.commit < out.first ? 0 : std::min<uint64_t>(out.hashes.size(), out.commit - out.first + 1));
  return out;
}

EtcdLog read_etcd_log(const std::string& wal_directory) {
  std::string newest;
  for (const std::string& name : os::list_folder(wal_directory)) {
    if (name.ends_with(".wal")) newest = std::max(newest, name);
  }
  if (newest.empty()) return {};
  std::ifstream wal(wal_directory + "/" + newest, std::ios::binary);
  return parse_etcd_log(wal);
}

}  // namespace pgdba::deploy
