// The current cluster status, assembled from the members' responses: the leader, the replication positions and the
// missing members. The command line and the web page both use it, so they show the same status.
//
// An unknown value is nullopt, never 0. A member's own report takes precedence over what another member has read in
// etcd.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/lsn.h"
#include "base/time.h"
#include "model/condition.h"
#include "wire/rest_cluster.h"
#include "wire/rest_status.h"

namespace pgdba::wire {

// The situation_name of a member whose agent does not run PostgreSQL because of a major upgrade.
inline constexpr std::string_view kUpgrading = "upgrading", kKeptBack = "kept_back", kKeepsWrites = "keeps_writes";

struct AskedMember {
  std::string name;
  std::string endpoint;  // REST origin; empty: it could not be asked
  bool operator==(const AskedMember&) const = default;
};

struct MemberSight {
  std::string name;
  std::string endpoint;  // where it was asked; empty: could not be asked from here
  std::string api_url;   // as published; empty: unknown
  std::string host;      // of PostgreSQL, as published
  std::optional<uint16_t> port;
  std::optional<std::string> role;  // leader, standby_leader, sync_standby, quorum_standby, replica
  std::string state;                // running, streaming, …; missing, unreachable; managed: stopped, killed, frozen
  std::optional<uint32_t> timeline;
  std::optional<Lsn> lsn;       // leader: flushed; replica: replayed
  std::optional<Lsn> received;  // replica
  std::optional<uint64_t> lag_bytes;
  std::optional<double> lag_seconds;
  std::optional<std::string> sync_state;  // quorum, sync, async; none for the leader
  std::optional<bool> pending_restart;
  std::optional<NodeStatus> status;  // its own answer
  bool expected = true;
  model::Tags tags{};                       // from its answer, else from its member key
  std::optional<double> stalled_seconds{};  // 0: it is not stalled
  [[nodiscard]] bool stalled() const { return stalled_seconds.value_or(0) > 0; }
  [[nodiscard]] const DataFlow* flow() const {
    return status && status->pgdba && status->pgdba->flow ? &*status->pgdba->flow : nullptr;
  }
  // The leader counts on it: every acknowledged write is on enough such members.
  [[nodiscard]] bool in_sync() const { return role == "quorum_standby" || role == "sync_standby"; }
  [[nodiscard]] bool replicates() const;  // streams, or replays the archive because of the nostream tag
  [[nodiscard]] bool kept_back() const { return status && status->pgdba && status->pgdba->situation_name == kKeptBack; }
  [[nodiscard]] bool keeps_writes() const {  // that the leader lacks
    return status && status->pgdba && status->pgdba->situation_name == kKeepsWrites;
  }
  [[nodiscard]] bool stays_stopped_in_pause() const;  // its agent runs, but does not start PostgreSQL
};

struct Sight {
  std::string scope;
  std::string system_identifier;
  std::optional<std::string> leader;  // holds the lock, according to the members
  bool leader_answers = false;        // and itself reports that it accepts clients, as a primary or a standby leader
  std::optional<WallTime> leader_since;
  bool pause = false;
  std::optional<model::FailoverRequest> scheduled_switchover;
  std::vector<MemberSight> members;  // sorted by name; the leader's name is among them
  std::vector<model::HistoryLine> history;
  model::Conditions conditions;                             // see health.h
  std::optional<WallTime> dcs_last_seen;                    // the latest that any member reports
  BootTime measured_at{};                                   // before the first request was sent
  int answers = 0;                                          // members that answered at all
  ProgramVersions versions{};                               // empty unless they differ
  bool stopped = false;                                     // no member responds, and the network cannot be the cause
  bool outdated = false;                                    // the only report on the lock is older than ttl
  [[nodiscard]] bool healthy() const;                       // a pause does not count
  [[nodiscard]] std::vector<std::string> problems() const;  // the texts of the conditions that degrade the cluster
  [[nodiscard]] std::vector<std::string> warnings() const;
  [[nodiscard]] const MemberSight* find(std::string_view name) const;
  [[nodiscard]] const MemberSight* leader_sight() const { return leader ? find(*leader) : nullptr; }
  [[nodiscard]] bool standby_cluster() const;       // the leader is a standby leader
  [[nodiscard]] std::string remote_source() const;  // see PgdbaStatus; empty also under Patroni
  [[nodiscard]] std::vector<std::string> names() const;
  [[nodiscard]] bool may_be_synchronous(const MemberSight& member) const;  // by its tags; not in a cascade
  // Quorum mode, and a replica that streams but is not counted on yet: it soon will be.
  [[nodiscard]] bool soon_in_sync(const MemberSight& member) const;
};

// One member's answers; nullopt: none that could be read.
struct MemberAnswers {
  AskedMember asked;  // its name may be empty
  std::optional<NodeStatus> status;
  std::optional<ClusterReport> report;
  std::optional<std::vector<model::HistoryLine>> history;
  std::string problem;  // why there is no status
};

bool runs_as_primary(const NodeStatus& status);

// The most reliable report about the leader; nullptr if no member returned one.
const ClusterReport* best_report(const std::vector<MemberAnswers>& answers);

// An answer counts for the member that names itself in it, else for the one that was asked.
Sight compose_sight(const std::vector<AskedMember>& expected, const std::vector<MemberAnswers>& answers, WallTime now);

}  // namespace pgdba::wire
