// Runs pg_rewind and pg_basebackup, and stops them when they no longer receive data. TCP keepalives detect only a
// source that is gone, not one that is suspended or a path that loses large packets.
//
// Invariant: the duration of a transfer is never a reason to stop it. Neither is a wait for the local disk, for
// restore_command, or for the checkpoint of a source that responds.
#pragma once

#include <cstdint>
#include <string>

#include "base/error.h"
#include "base/time.h"
#include "net/loop.h"
#include "net/pq.h"
#include "net/process.h"
#include "net/task.h"
#include "pg/actions.h"

namespace pgdba::pg {

struct Transfer {
  enum class Program : uint8_t { rewind, basebackup };

  Transfer() = default;  // not an aggregate: see net/task.h

  Program program = Program::rewind;
  net::ProcessSpec process;
  net::PgTarget source;
  std::string wal_directory;  // into which pg_basebackup streams
  Progress* progress = nullptr;
  Duration stall_timeout = 60s;
};

// Returns the program's output. timeout: it was killed, because it made no progress or reached the deadline.
Task<Result<std::string>> run_transfer(net::Loop& loop, Transfer transfer, BootTime deadline);

}  // namespace pgdba::pg
