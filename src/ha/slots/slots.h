// Which replication slots this node has, and from where on they keep WAL.
//
// Apart from the rest, since it is a table of facts against wishes: what pg_replication_slots shows, against what
// members and the configuration need.
//
// Invariant: WAL that a member may still need (it is there, or was so within member_slots_ttl) is kept on every node,
// from where that member stands: in synchronous mode also on one that may not lead, since the next primary may fetch
// from it what nobody else has (W8).
// What somebody has declared to need (`slots`) is kept on every node that may become the primary.
// In a cluster that pgdba created, so is a consumer's own logical slot (logical_slots.h). Its copies go with the
// original. Whatever else pgdba has made is dropped. Any other slot is never touched, nor is one of ignore_slots.
//
// Invariant: a copy of a logical slot is advanced only to a position that the synchronous standbys have flushed. A
// declared logical slot that a leader has had is created again only after it was dropped from the running primary.
//
// Use: the one who leads calls note_members() before plan() and status(), in each step; anybody calls plan() on a
// reading of a server that answers, and carries out what it says. All of it may be repeated.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/time.h"
#include "model/cluster.h"
#include "model/condition.h"
#include "model/local.h"

namespace pgdba::ha {

struct SlotsInput {
  std::string self;
  bool leads = false;  // this node is the primary, or about to be
  bool may_lead = true;
  bool paused = false;  // nothing is dropped
  const model::ClusterView* cluster = nullptr;
  const model::DynamicConfig* config = nullptr;
  const model::PgAnswers* pg = nullptr;
  bool adopts = false;              // consumers' own logical slots are protected
  std::optional<Lsn> replicated{};  // what the synchronous standbys have flushed; nullopt: commits wait for none
};

struct SlotsPlan {
  std::vector<std::string> drop;       // before anything is made: it may be made again
  std::set<std::string> make;          // physical; also those that are there and not yet on our record
  std::map<std::string, Lsn> advance;  // physical
  // Logical: to make one waits for transactions, to advance one decodes all that lies between.
  model::DeclaredSlots make_logical;
  std::map<std::string, Lsn> advance_logical;
  std::set<std::string> copy;           // logical ones that only a copy of the primary's files can make here
  std::set<std::string> adopt, forget;  // changes of the record
  // Only reported: logical slots of which this standby has no usable copy, and declared ones that the primary has lost.
  std::set<std::string> not_copied, left_behind;
};

class Slots {
 public:
  // The leader's list of members that may return. `tenure`: when it got the lock; what an earlier leader kept counts
  // from then.
  void note_members(const SlotsInput& in, BootTime now, BootTime tenure);
  [[nodiscard]] SlotsPlan plan(const SlotsInput& in) const;
  // The leader's word for `status`: where each reader stands, and whose WAL is kept.
  [[nodiscard]] model::Status status(const SlotsInput& in) const;
  // Of slots without a reader that hold so much WAL that somebody should look.
  [[nodiscard]] static model::Conditions warnings(const SlotsInput& in);

 private:
  struct Wanted {
    model::SlotKind kind;
    bool member = false;
    bool reads_here = false;      // it streams from this node, whoever leads
    std::optional<Lsn> position;  // where its reader stands, when its own connection here does not say so
  };
  [[nodiscard]] std::map<std::string, Wanted> wanted(const SlotsInput& in) const;
  [[nodiscard]] bool is_ours(const SlotsInput& in, const model::Slot& slot) const;
  [[nodiscard]] bool is_left_behind(const SlotsInput& in, const std::string& name) const;
  void plan_drops(const SlotsInput& in, const std::map<std::string, Wanted>& wishes, SlotsPlan& out) const;
  void plan_logical(const SlotsInput& in, const std::string& name, const Wanted& wish, SlotsPlan& out) const;

  BootTime tenure_{};
  std::map<std::string, BootTime> last_seen_;  // by slot name
  std::set<std::string> expired_;              // were members' until just now
  std::set<std::string> had_;                  // slots that this primary has had in this tenure
};

}  // namespace pgdba::ha
