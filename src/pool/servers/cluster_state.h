// From what etcd says of a cluster to what may be lent, and to this pooler's part in a planned switchover. Shared by the
// shell (pooler/) and the simulator, so that what is tested there is what runs.
//
// Pure functions of plain values, and small machines. Invariants: who leads is only what the key `leader` and the newest
// term say together; leaderships are numbered in the order in which they followed each other; "drained" is said only while
// nothing is in flight, in a key written after the switchover that it answers; lending begins again when the switchover is
// over, or when the time to hold is. Each pooler holds when the notice is over, however early it is ready: its clients would only wait
// for the others. In a standby cluster the route to the primary leads to the standby leader, and a new connection is used only
// if its server is in recovery (G5).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "pool/connection/context.h"
#include "pool/connection/rules.h"

namespace pgdba::pool {

// Keys' values with the revisions that made them.
struct LeaderKey {
  std::string leader;
  int64_t create = 0;
};
struct TermKey {
  uint64_t term = 0;
  std::string leader;
  int64_t mod = 0;
  bool standby = false;
};

struct Leadership {
  std::string leader;     // empty: nobody
  uint64_t term = 0;      // ours, or under a Patroni leader the create revision of its key
  bool own_term = false;  // `term` is the setting pgdba.term of the leader's server
  uint64_t last_own = 0;  // the newest term of ours, whoever leads
  bool standby = false;   // the leader is a standby leader
};
// A member of ours writes its term in the transaction in which it takes the lock. So a lock that is younger than the term is
// a Patroni leader's, and the term is that of somebody before it.
Leadership leadership_of(const std::optional<LeaderKey>& leader, const std::optional<TermKey>& term);

// Numbers leaderships, since terms of ours and revisions of etcd cannot be compared: whoever is lent under a lower number is
// of the past. A newer leader has a newer term of ours; between Patroni leaders the younger lock counts (one that makes its lock
// again is the same: a primary is stopped before it may lead once more). Another etcd, or one that went back in time, counts
// its revisions anew; another cluster of the same name also its terms. A standby leader keeps its number across its own terms,
// which begin with each remote timeline. A promotion or demotion always changes the number.
class Succession {
 public:
  // The newest number. Where `now` is news of the past its leader is taken out: nobody may be lent on it. `etcd`: grows with each
  // etcd that takes the place of another.
  uint64_t number_of(Leadership& now, uint64_t etcd, uint64_t system_identifier);

 private:
  uint64_t number_ = 0;
  std::string leader_;
  uint64_t last_own_ = 0;
  uint64_t created_ = 0;  // a Patroni leader's lock; 0: the leader is one of ours
  bool standby_ = false;
  uint64_t etcd_ = 0;
  uint64_t system_identifier_ = 0;
};

// Half of this is how old news may be to lend on. A lock lives as long as was configured when its key was written last: a
// longer ttl counts when the owner has moved its lock to it, a shorter one at once. (Whoever has not heard of the shorter
// one goes on for half the old ttl; the walls at the server's side do not depend on it.)
class LockTtl {
 public:
  Micros follow(Micros configured, int64_t lock_mod);

 private:
  Micros ttl_{0};
  int64_t lock_mod_ = 0;
};

struct ClusterState {
  bool known = false;             // etcd has been read
  bool leader_reachable = false;  // somebody leads, and an address of it is known
  bool any_member = false;
  bool switching = false;
  uint64_t number = 0;            // of the leadership
  TimePoint fresh_until = 0;
  std::string leader = {};
  std::string candidate = {};     // of a switchover that is announced or under way
  TimePoint upgrade_until = 0;       // see UpgradeHold
  bool standby = false;
  bool superseded = false;        // the other site was promoted
  bool unreachable = false;       // see reachability.h
};
RouteState primary_route(const ClusterState& state, const Rules& rules);
RouteState reader_route(const ClusterState& state);

// Asked of each new server of a cluster; verify_server() gets the row. Empty: it is the right one.
std::string_view verify_sql();
// pgdba.starts from that row. Empty while the primary blocks clients, because its commits may not be replicated yet (G4).
std::string starts_of(const std::vector<std::optional<std::string>>& row);
// A leader that is being promoted has these two answers. A connection that got in before its gate closed is kept, and lent only
// when the server itself says that the gate is open (G4). It is asked again with a pause behind the question.
inline constexpr std::string_view kNotYetPrimary = "the server is not (yet) primary", kNotYetOpen = "the server does not accept clients yet";
inline constexpr std::string_view kAfterAPause = " FROM pg_catalog.pg_sleep(0.003)";
inline constexpr Micros kPromotionTakes = 2s;  // at most, or the connection is given up for another one
struct Expected {
  uint64_t system_identifier = 0;  // 0: not known
  uint64_t number = 0;             // of the leadership
  uint64_t term = 0;
  bool own_term = false;
  bool standby = false;
};
std::string verify_server(const Server& server, const std::vector<std::optional<std::string>>& row, const Expected& expected, const Rules& rules = {});

// The switchover that is in etcd, as far as poolers care.
struct SwitchoverKey {
  enum class Step : uint8_t { draining, stopped, over };  // over: also a hand-over, which drains nothing
  int64_t mod = 0;
  uint64_t term = 0;
  std::string from;
  Step step = Step::over;
  TimePoint hold = 0;    // microseconds, from the moment at which it is seen
  TimePoint notice = 0;  // the first of them, in which clients are still served
  std::string to = {};
};

class SwitchoverHold {
 public:
  enum class Change : uint8_t { none, announced, begins, over, gives_up };
  // `leader`: the value of the key; nothing: absent. `term`: the newest of ours.
  Change follow(const std::optional<SwitchoverKey>& key, const std::optional<std::string>& leader, uint64_t term, TimePoint now);
  // The revision that began the switchover that we hold for; 0: none. The key is written over by the next switchover, so its
  // create revision names none.
  [[nodiscard]] int64_t holding_for() const { return holds_from_ ? 0 : draining_; }
  // While a switchover is only announced: when follow() has to be called again.
  [[nodiscard]] std::optional<TimePoint> holds_from() const { return holds_from_; }
  [[nodiscard]] const std::string& candidate() const { return candidate_; }  // empty: no switchover is announced or under way

 private:
  int64_t draining_ = 0;
  int64_t seen_ = 0;      // the one that the key told of last
  int64_t given_up_ = 0;  // the one that we held for long enough
  TimePoint until_ = 0;
  std::optional<TimePoint> holds_from_;
  std::string candidate_;
};

// Invariant: all routes of a cluster are closed while the upgrade key asks for it. The agents rewrite the key as they work, so a
// key that they have abandoned stops holding clients.
class UpgradeHold {
 public:
  // Returns when the hold ends unless it is renewed; 0: there is none.
  TimePoint follow(int64_t revision, int64_t hold_ms, TimePoint now);
  [[nodiscard]] int64_t holding_for() const { return until_ != 0 ? revision_ : 0; }

 private:
  int64_t revision_ = 0;
  TimePoint until_ = 0;
};

// How long transactions may go on before `switchover --terminate-clients` disconnects their clients: less than the leader
// waits, so that "drained" reaches it in time. `drain`: the longest switchover_drain_timeout of all poolers; 0: none is set.
Micros terminate_after(Micros drain);

// What our key says.
enum class Part : uint8_t { open, holding, drained };
Part part_of(int64_t holding_for, int in_flight);
// Whether it has to be written: the key's revision (0: it is not there), what it says and what it should say.
bool must_write(int64_t written_at, Part written, uint64_t written_term, Part wanted, uint64_t wanted_term, int64_t holding_for);

}  // namespace pgdba::pool
