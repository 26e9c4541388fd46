#include "pool/recovery/journal.h"

#include <algorithm>

#include "pool/connection/message_cursor.h"

namespace pgdba::pool {

namespace {

constexpr size_t kDigestBlock = 4096, kKeptJournal = 4096;

}  // namespace

void StreamDigest::add(std::string_view bytes, StatementTable::Digest hash) {
  size_ += bytes.size();
  while (!bytes.empty()) {
    const std::string_view part = bytes.substr(0, kDigestBlock - block_.size());
    block_.append(part);
    bytes.remove_prefix(part.size());
    if (block_.size() < kDigestBlock) return;
    const auto sum = hash(block_);
    block_.assign(sum.begin(), sum.end());
  }
}

void Journal::clean_up() {
  if (buffer_.size() > kKeptJournal) std::string().swap(buffer_);
  begin_ = unsent_ = 0;
  needs_cleanup_ = abandoned_ = undigested_ = false;
  responses_ = {};
}

bool Journal::make_room(size_t more, size_t limit) {
  const size_t needed = requests().size() + more;
  if (needed > limit) abandon();
  if (abandoned_) return false;
  std::string larger(std::min(2 * needed, limit), '\0');
  end_ = requests().copy(larger.data(), larger.size());
  begin_ = 0;
  buffer_.swap(larger);
  needs_cleanup_ = true;
  return true;
}

void Journal::abandon() {
  std::string().swap(buffer_);
  begin_ = end_ = 0;
  names_.clear(true);
  needs_cleanup_ = abandoned_ = true;
}

void Journal::drop_first_batch(size_t unsent) {
  wire::Message message;
  while (!ends_batch(message.type)) {
    if (wire::read_message(requests(), message) != wire::Scan::complete) return abandon();
    begin_ += message.size();
  }
  needs_cleanup_ = true;
  undigested_ = false;
  unsent_ = unsent;
  responses_ = {};
  names_.clear();
}

void Journal::received(std::string_view responses, bool digested, StatementTable::Digest hash) {
  const size_t earlier = std::min(unsent_, responses.size());
  unsent_ -= earlier;
  responses.remove_prefix(earlier);
  if (responses.empty() || abandoned_) return;
  needs_cleanup_ = true;
  undigested_ = undigested_ || !digested;
  if (!undigested_) responses_.add(responses, hash);
}

}  // namespace pgdba::pool
