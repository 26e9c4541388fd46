// How many transactions this member's PostgreSQL has ended, for the page's curve.
//
// Not part of the agent's own reading: up to PostgreSQL 14 these numbers wait for the statistics collector, and no
// decision may. So there is a connection for it, only while somebody asks, with at most two queries a second however
// many do.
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
  BootTime next_{};  // before it nobody asks PostgreSQL; the query under way has ended by then
  wire::JsonValue newest_;
};

}  // namespace pgdba::agent::ui
