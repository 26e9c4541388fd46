// Knows which members have the commits that a read must see (docs/design/replica-reads.md).
//
// A sample is the leader's flush position. Observers take the samples and read the replicas' replay positions, but only
// when a read has asked for one in the same round.
//
// Invariants: a sample counts only if it was answered in its term while servers of the leader could be assigned, and
// for a read only if it was requested no more than max_staleness before the read arrived. A replica's position counts
// only on the sample's timeline, and for a server connection only if it was requested after that connection's login.
#pragma once

#include <deque>

#include "pool/servers/observers.h"

namespace pgdba::pool {

inline constexpr Micros kWaitForReplica = 20ms;
// The OIDs of pg_current_wal_flush_lsn() and pg_last_wal_replay_lsn(). A function call needs no plan.
inline constexpr uint32_t kFlushPositionFunction = 3330, kReplayPositionFunction = 3821;
// An observer's first query. The name of a WAL file begins with the primary's timeline.
inline constexpr std::string_view kPrepareObserver =
    "SET TRANSACTION ISOLATION LEVEL READ COMMITTED;SET statement_timeout=0;"
    "SET default_transaction_isolation='read committed';SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN "
    "pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()) END";

// A position of the primary can be behind the header of a page that has no record yet. Replay stops before it.
inline Lsn without_page_header(Lsn position) {
  constexpr uint64_t kPage = 8192, kHeader = 24, kSmallestSegment = 1 << 20, kLongHeader = 40;
  if (position.bytes % kSmallestSegment == kLongHeader) return {position.bytes - kLongHeader};
  return {position.bytes % kPage == kHeader ? position.bytes - kHeader : position.bytes};
}

class ReadPositions : Component<Observers>, ObserverOwner {
 public:
  using Component::Component;

  // The client's next transaction has arrived.
  void begin(Client& client, Micros staleness) const;
  // True: ClientRead::position is known. Requests a sample if it is not, or if later reads will need one.
  bool resolve(Client& client);
  // For a resolved read. If the member is not known to have its position, that is requested.
  bool has_position(const std::string& member, const Client& client);
  bool admits(const Server& server, const Client& client);

  // A read has waited for this replica in vain. It counts as behind until it has caught up.
  void mark_behind(const std::string& member);
  [[nodiscard]] bool is_connecting(const std::string& member) const;  // its observer, for the first attempt
  bool is_behind(const std::string& member, Pool& asking);
  // Since when no sample could be taken; 0: none is outstanding.
  [[nodiscard]] TimePoint without_sample_since() const;
  [[nodiscard]] bool sampling_fails() const { return leader_.attempts != 0; }

  // The clients that ReadGate has not passed yet.
  ClientQueue& waiting() { return waiting_; }
  void wait(Client& client);

  [[nodiscard]] bool idle() const { return !wanted_; }
  void progress();  // after ReadGate's
  void tick();

 private:
  struct Sample {
    uint64_t number = 0;
    TimePoint asked_at = 0;
    Lsn position;
  };
  struct Source {
    Server* observer = nullptr;
    Pool* wanted_by = nullptr;  // in this round
    const Pool* failed_for = nullptr;
    TimePoint retry_at = 0;
    int attempts = 0;
    bool due = false;  // it was wanted while its observer was not prepared
    bool closed_by_us = false;
    uint32_t asked_timeline = 0;  // of the running query
  };
  struct Replica : Source {
    Lsn position;
    uint32_t timeline = 0;
    TimePoint asked_at = 0;  // for `position`
    int unchanged = 0;       // consecutive answers
    bool behind = false;
    Lsn target;  // at which it is no longer behind
  };

  void answered(Server& observer) override;
  void closed(const Server& observer, std::string_view why) override;
  void follow_term();
  void want(Source& source, Pool& pool);
  void want_sample(Pool& pool);
  bool prepares(Source& source, const std::string& member);
  void ask(Source& source, uint32_t function);
  void add_sample(Server& observer, Lsn position);
  void close(Source& source, std::string_view why);
  [[nodiscard]] bool leader_serves() const;

  Source leader_;
  std::map<std::string, Replica, std::less<>> replicas_;
  std::deque<Sample> samples_;  // of term_ and timeline_, thinned out except for the last one
  uint64_t term_ = 0, requested_ = 0;
  uint32_t timeline_ = 0;
  TimePoint unanswered_since_ = 0, wanted_at_ = 0;
  bool wanted_ = false;
  ClientQueue waiting_;
};

}  // namespace pgdba::pool
