// How many transactions this member's PostgreSQL has ended, for the page's curve.
//
// Separate from the agent's status poll: up to PostgreSQL 14 these counters wait for the statistics collector, which
// must not delay a decision. It therefore uses its own connection, only while there are requests, and runs at most two
// queries per second.
#pragma once

#include <functional>

#include "net/loop.h"
#include "net/pq.h"
#include "wire/json_value.h"

namespace pgdba::agent::ui {

class Transactions {
 public:
  using Target = std::function<net::PgTarget()>;
  Transactions(net::Loop& loop, Target target) : loop_(loop), target_(std::move(target)), db_(loop) {}

  // {"count": n, "at": milliseconds of a clock that never jumps}; null: PostgreSQL does not tell.
  Task<wire::JsonValue> read();
  // From time to time.
  void close_if_unused();

 private:
  net::Loop& loop_;
  Target target_;
  net::PgConnection db_;
  BootTime next_{};  // earliest time of the next query; the running one has finished by then
  wire::JsonValue newest_;
};

}  // namespace pgdba::agent::ui
