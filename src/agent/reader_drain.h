// Lets the transactions on a replica finish before a requested restart (wire/drain_tag.h).
#pragma once

#include <functional>

#include "net/pq.h"

namespace pgdba::agent {

// The tag is published for the lifetime of this object.
class ReaderDrain {
 public:
  explicit ReaderDrain(std::function<void(bool)> publish) : publish_(std::move(publish)) { publish_(true); }
  ~ReaderDrain() { publish_(false); }
  ReaderDrain(const ReaderDrain&) = delete;
  ReaderDrain& operator=(const ReaderDrain&) = delete;

  // Waits for at most half of the time until `deadline`, and not at all for a server that rejects the query.
  static Task<void> wait(net::Loop& loop, net::PgTarget replica, BootTime deadline);

 private:
  std::function<void(bool)> publish_;
};

}  // namespace pgdba::agent
