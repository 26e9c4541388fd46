// Servers that are replaced with older copies of themselves during a full stop, as by restoring virtual machines.
#pragma once

#include "events.h"

namespace pgdba::sim {

class World;

// H6: one member returns as a copy, or two do together with etcd. All members start at about the same time.
// The copies with etcd may be of running servers, and may precede a switchover (D7).
void restore_older_copies(World& world, Random dice);
// R8: two members return as copies together with etcd. The third starts after they have acknowledged writes.
void restore_older_majority(World& world, Random dice);
// R9: the running replicas and etcd are copied. The primary starts after the copies have held an election.
void restore_older_voters(World& world, Random dice);

}  // namespace pgdba::sim
