// Data on a member's node that pgdba did not create: an existing server or a restored backup. pg/ detects it, and
// ha/bootstrap/adoption.h decides how to handle it.
#pragma once

#include <cstdint>
#include <string>

namespace pgdba::model {

struct Newcomer {
  // The data has no cluster record, or is a backup that has not been started yet.
  bool unclaimed = false;
  // For unclaimed data: it was a standby, whose primary may still be running.
  bool standby = false;
  // For unclaimed data: a manually restored backup, which may contain the record of its original cluster.
  bool restored = false;
  // For stopped unclaimed data: PostgreSQL has yet to finish a restore or point-in-time recovery.
  bool to_recover = false;
  // The operator has requested recovery, possibly to a target: a stopped data directory contains recovery.signal.
  bool recovery_asked = false;
  // The running postmaster was started by another program and uses its own configuration files.
  bool started_elsewhere = false;
  uint16_t port = 0;  // of that server
  // Why that server cannot be this member as it is, and what to do.
  std::string obstacle;
  bool operator==(const Newcomer&) const = default;
};

}  // namespace pgdba::model
