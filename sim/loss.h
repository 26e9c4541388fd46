// etcd's data is lost while every agent is down: what is left is on the members' disks. And the person who settles with
// `pgdba cluster recover` what the members cannot know.
#pragma once

#include "events.h"

namespace pgdba::sim {

class World;
class Node;

// As soon as nothing else is broken: all machines off, etcd empty. They come back one by one; one may have lost its
// disk, one may stay away for long.
void lose_etcd(World& world, Random& dice);
// All machines off and etcd empty, nothing else.
void stop_all_without_etcd(World& world);
void empty_disk(Node& node, bool record_too);

// Looks now and then, once everything runs again: when nobody leads, and the members ask for a person, it orders the
// one that has said it has the most to lead. It reinitializes a member that keeps writes which the leader lacks.
class Operator {
 public:
  explicit Operator(World& world) : world_(world) {}
  void look();

 private:
  void discard_kept_writes();

  World& world_;
  Time discarded_at_{};
  Time stuck_since_{};
};

// D5: etcd is restored to before a switchover while all hosts are down. The former leader starts last.
void restore_outdated_etcd(World& world);
// D6: a forced leader is given up before its first write, because the former etcd has returned. The other members
// continue until etcd is lost again, and then all members start.
void give_up_forced_leader(World& world);

}  // namespace pgdba::sim
