// What a member finds on its node and pgdba has not made: a server of before, or a restored backup. pg/ finds it,
// ha/bootstrap/adoption.h decides what becomes of it.
#pragma once

#include <cstdint>
#include <string>

namespace pgdba::model {

struct Newcomer {
  // The data is there and no cluster has left a record in it, or it is a backup that nobody has started yet.
  bool unclaimed = false;
  // Of unclaimed data: it was left as somebody's standby, whose primary may live.
  bool standby = false;
  // Of unclaimed data: a backup that a person has copied here, and that may hold the record of the cluster that it was
  // taken of.
  bool restored = false;
  // Of stopped unclaimed data: a backup or point-in-time recovery that PostgreSQL has yet to finish.
  bool to_recover = false;
  // A person wants PostgreSQL to recover what is here, up to a target perhaps: recovery.signal lies in a stopped data
  // directory.
  bool recovery_asked = false;
  // The running postmaster was started by somebody else and runs on files of its own.
  bool started_elsewhere = false;
  uint16_t port = 0;  // of that server
  // Why that server cannot be this member as it is, and what to do.
  std::string obstacle;
  bool operator==(const Newcomer&) const = default;
};

}  // namespace pgdba::model
