// The requests of one transaction, and a digest of the responses that its client has received.
//
// Invariant: while complete() is true, the requests can be sent again from the state that names_before() returns. The
// journal never holds more than the size limit.
#pragma once

#include <string>
#include <string_view>

#include "pool/prepared/client_names.h"

namespace pgdba::pool {

// The result does not depend on how the stream is divided. Short streams are compared without hashing.
class StreamDigest {
 public:
  void add(std::string_view bytes, StatementTable::Digest hash);
  [[nodiscard]] uint64_t size() const { return size_; }
  bool operator==(const StreamDigest&) const = default;

 private:
  uint64_t size_ = 0;
  std::string block_;  // the hash of the previous block, followed by the bytes since
};

class Journal {
 public:
  void reset() {
    if (needs_cleanup_) [[unlikely]]
      clean_up();
    end_ = 0;
    names_.clear();
  }
  void add(std::string_view requests, size_t limit) {
    if (end_ + requests.size() > buffer_.size() && !make_room(requests.size(), limit)) return;
    std::copy(requests.begin(), requests.end(), buffer_.data() + end_);
    end_ += requests.size();
  }
  void abandon();
  // The first transaction of a pipeline has ended. `unsent` bytes of its responses are still to pass received().
  void drop_first_batch(size_t unsent);

  // Without `digested`, the transaction can no longer be repeated transparently.
  void received(std::string_view responses, bool digested, StatementTable::Digest hash);
  NameLog& names() { return names_; }

  [[nodiscard]] bool complete() const { return !abandoned_; }
  [[nodiscard]] bool comparable() const { return !undigested_; }
  // The next responses belong to this transaction, and the client has received none of its results.
  [[nodiscard]] bool can_withhold() const { return complete() && comparable() && unsent_ == 0; }
  [[nodiscard]] std::string_view requests() const { return {buffer_.data() + begin_, end_ - begin_}; }
  [[nodiscard]] const StreamDigest& responses() const { return responses_; }
  [[nodiscard]] StatementNames names_before(StatementNames current) const { return names_.undo(std::move(current)); }

 private:
  void clean_up();
  bool make_room(size_t more, size_t limit);

  std::string buffer_;
  size_t begin_ = 0, end_ = 0;
  bool needs_cleanup_ = false;  // a member other than end_ has changed, or the buffer is large
  bool abandoned_ = false, undigested_ = false;
  size_t unsent_ = 0;
  StreamDigest responses_;
  NameLog names_;
};

}  // namespace pgdba::pool
