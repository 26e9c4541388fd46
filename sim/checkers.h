// The judges. They know what no member knows: every record, every acknowledgement, every primary.
//
// A: every acknowledged write is on the primary of the newest term, from its promotion on.
//    It is on as many other members as its commit waited for, when it is acknowledged; and nobody destroys a data directory
//    before two others have what it holds (R2).
// B: once a newer term has a primary, an older one acknowledges no write that the newer one lacks (W10's wording), and no
//    term has two primaries. No deadline is later than what etcd guarantees for its lease (L1, L2, W14). A term rises only
//    when the primary changes (L5), and its primary is on the timeline that was recorded for it (R1). A row that a client could read behind an open gate is not lost later (G4).
// Q: under the replica lease, once a newer term has a primary, neither the agent of an older primary nor any
//    pooler offers that server to clients. A primary's deadline is at most ttl after its last grant or etcd lease renewal.
// In asynchronous mode only B is judged; A's loss is bounded by configuration there.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "events.h"
#include "model/cluster.h"
#include "wal.h"

namespace pgdba::sim {

class World;

struct Violation {
  Time at{};
  std::string promise;  // "A", "B", "G4", "C", "D", "shell"
  std::string text;
};

class Checkers {
 public:
  explicit Checkers(World& world) : world_(world) {}
  // A server has become a primary, has started as one, or has loaded another term.
  void on_primary(int member);
  void on_written(RecordId record) { unacknowledged_.push_back(record); }
  void on_acknowledged(RecordId record, int member);
  void on_read(RecordId record, int member);
  // A primary showed something to a client although its own agent has long seen another owner of the lock (W11).
  void on_primary_read(int member);
  // A commit that waited for `count` standbys was released.
  void on_sync_release(RecordId record, int member, int count);
  // A clone or rewind is about to replace the data of a member.
  void on_replace(int member, int source);
  // The guardian of a primary was told until when it may write.
  void on_deadline(int member, model::LeaseId lease, BootTime deadline);
  // A term was committed to etcd for the first time.
  void on_term(const model::TermRecord& term, const std::string& leader_before);
  void on_etcd_change();
  void on_grant(int leader);
  // A firewall refused a connection in place of this member. Q does not cover an election on those grounds.
  void on_false_refusal(int member);
  // A fault took data: for a while copies are not counted.
  void on_data_lost();
  // The member has every write that was acknowledged or read.
  void check_all(int member);
  // The operator has accepted the loss of these writes.
  void forget_writes();
  // A fault has replaced every disk that held these writes.
  void forget_overwritten_writes();
  // The other members continue without the writes that this one has. It must keep them until the operator decides (R8).
  void entrust_writes_to(int member);
  [[nodiscard]] bool has_entrusted_writes(int member) const { return entrusted_.contains(member); }
  void release_writes_of(int member) { entrusted_.erase(member); }
  // The operator has given up the newest primary. The next one may have a lower term, but must have all writes.
  void forget_primary();
  void violate(std::string promise, std::string text);

  [[nodiscard]] const std::vector<RecordId>& unacknowledged() const { return unacknowledged_; }
  [[nodiscard]] const std::optional<Violation>& violation() const { return violation_; }
  [[nodiscard]] RecordId newest_acknowledged() const { return acknowledged_.empty() ? 0 : acknowledged_.back(); }
  [[nodiscard]] size_t acknowledged() const { return acknowledged_.size(); }
  [[nodiscard]] int newest() const { return newest_; }
  [[nodiscard]] model::Term newest_term() const { return newest_term_; }
  [[nodiscard]] int primaries() const { return primaries_; }
  [[nodiscard]] Time last_acknowledged() const { return last_acknowledged_; }
  [[nodiscard]] bool counts_copies() const;
  [[nodiscard]] bool has_acknowledged_writes(int member) const;  // always true in asynchronous mode

 private:
  void check_former_primaries();
  [[nodiscard]] int copies(RecordId record, int without) const;

  World& world_;
  std::vector<RecordId> unacknowledged_;
  std::vector<RecordId> acknowledged_;
  std::vector<RecordId> read_;
  std::map<int, RecordId> entrusted_;  // the last acknowledged write that only this member has
  std::optional<Violation> violation_;
  int newest_ = -1;
  model::Term newest_term_ = -1;
  int primaries_ = 0;
  Time last_acknowledged_{};
  std::optional<Time> data_lost_at_;
  std::map<model::Term, bool> replica_lease_;  // in force when the term was last the current one
  std::map<int, Time> granted_at_;
  std::map<int, Time> falsely_refused_at_;
  Duration longest_ttl_{};
};

}  // namespace pgdba::sim
