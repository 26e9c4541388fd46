// How long writes are away, measured as a client sees it: one small committed write after the other, through the pooler
// or, where none answers, to whichever node takes it, each 10 ms, from a thread of its own.
// What counts is the longest time between two acknowledged ones.
//
// Works where this user has the cluster's password in a file. It writes only WAL (wire/probe_sql.h).
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "net/pq.h"

namespace pgdba::client {

class WriteProbe {
 public:
  // Starts at once. Only the first pooler is used. A primary older than `first_major` is only read, because pg_upgrade
  // refuses a logical slot that has not consumed the probe's WAL.
  WriteProbe(const std::vector<net::PgTarget>& poolers, const std::vector<net::PgTarget>& members, int first_major = 0);
  ~WriteProbe();
  WriteProbe(const WriteProbe&) = delete;
  WriteProbe& operator=(const WriteProbe&) = delete;

  [[nodiscard]] int acknowledged() const;
  bool wait_acknowledged(int more, Duration patience) const;  // until so many more than now were acknowledged
  // Between two acknowledged writes so far, before a late first one, or since the last one. nullopt: none was acknowledged.
  [[nodiscard]] std::optional<Duration> longest_gap() const;

  struct Impl;

 private:
  std::unique_ptr<Impl> impl_;
};

// One write, acknowledged by PostgreSQL (in synchronous mode that includes the standbys).
Result<void> write_once(net::Loop& loop, net::PgTarget target, Duration patience);

// One query, for a standby cluster.
Result<void> read_once(net::Loop& loop, net::PgTarget target, Duration timeout);

// denied: the node at this port does not take this password of the user.
Result<void> log_in(net::Loop& loop, uint16_t port, const std::string& user, const Secret& password, Duration patience);
Result<void> log_in(net::Loop& loop, net::PgTarget target, Duration patience);

}  // namespace pgdba::client
