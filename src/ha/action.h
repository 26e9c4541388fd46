// What the core wants done. Plain data; the shell carries it out and reports a Completion for each.
//
// Every action has a lane. StopPg{immediate} and CancelJob overtake: a local action under way is ended for them and
// those queued behind it are dropped. Actions of one lane are carried out one after the other in the order given; lanes do not
// wait for each other. Where the order matters across lanes the core waits until it has *seen* the first effect.
// A lane whose action failed drops the actions queued behind it (Completion outcome `dropped`) and the core decides
// anew. The core never has more than one transaction in the dcs lane and one keepalive in the lease lane.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "base/time.h"
#include "model/cluster.h"
#include "model/failsafe.h"
#include "model/key.h"
#include "model/local.h"
#include "model/replica_lease.h"

namespace pgdba::ha {

using ActionId = uint64_t;

// ---- lease lane -------------------------------------------------------------------------------------------------
struct GrantLease { Duration ttl; };              // -> Completion::lease, ttl answered
struct KeepAlive { model::LeaseId lease; };       // -> ttl answered (0: the lease is gone), etcd_term
// Compares MOD and LEASE of `leader` and puts pgdba/beat, so that the answer went through consensus (L1).
struct ProveLock { model::LeaseId lease; model::Revision leader_mod; model::Beat beat; };  // -> succeeded, etcd_term

// ---- dcs lane ---------------------------------------------------------------------------------------------------
struct Compare {
  enum class What { mod, create, lease };  // create == 0 or mod == 0: the key is absent
  model::Key key;
  What what = What::mod;
  int64_t value = 0;
};
// Every key of a kind at once: with create == 0, that there is none. (etcd compares a range; only KeyKind::data is used so.)
inline Compare none_of(model::KeyKind kind) { return {model::Key{kind, {}}, Compare::What::create, 0}; }
// What is written; the alternative says to which kind of key.
using Value = std::variant<std::string /* leader, initialize */, model::SyncState, model::Status, model::Member,
                           std::vector<model::HistoryLine>, model::FailoverRequest, model::TermRecord, model::Released,
                           model::TimelineRecord, model::Promise, model::Suspicion, model::Intent, model::Switchover,
                           model::Beat, model::DataWord, model::PrimaryStarts, model::FailsafeMembers>;
// config is written verbatim by the shell from the configured bootstrap.dcs (only at bootstrap and when it is missing).
struct PutBootstrapConfig {};
// Made from one of the above. All of that is in action.cpp: a variant of so many values costs each file that copies one half a second.
struct Write {
  template <class T>
  Write(model::Key key_, T value_, model::LeaseId lease_ = 0);
  Write(const Write& other);
  Write(Write&& other) noexcept;
  Write& operator=(const Write& other);
  Write& operator=(Write&& other) noexcept;
  ~Write();

  model::Key key;
  std::variant<Value, PutBootstrapConfig> value;
  model::LeaseId lease = 0;
};
struct Txn {
  std::vector<Compare> compares;
  std::vector<Write> puts;
  std::vector<model::Key> deletes;
};                                                // -> succeeded or not, revision; or unknown
struct ReadCluster {};                            // a linearizable reading; the next view has as_of >= its sending

// ---- local lane -------------------------------------------------------------------------------------------------
struct WriteFreezeRecord { model::FreezeRecord record; };  // fsynced, outside PGDATA
struct ClearFreezeRecord {};
struct ApplyConfig { model::PgConfig config; };   // files fsynced, then a reload where a server runs
struct StartPg {
  // Removes standby.signal after arming the guardian, and LocalPg::pristine ends before; else makes sure that it is there.
  bool as_primary = false;
};
struct StopPg {
  enum class Mode { fast, immediate };            // immediate: the guardian kills the postmaster and every descendant
  Mode mode = Mode::immediate;
  Duration budget{};                              // fast only: then immediate
};                                                // done when stopped, all dead (G1) and standby.signal is back
// pg_promote once this configuration is in force (W7) and nothing streams in, unless `timeline` or a later one is known here
// already: PostgreSQL takes the next number after the highest that it knows (R1). Done when out of recovery.
struct Promote { model::PgConfig loaded; uint32_t timeline = 0; };
struct MeasureWal {};                             // sets LocalPg::wal_end
struct InitDb {};                                 // job; leaves a present, pristine data directory with novote unset
struct AttendPg {};               // a guardian begins to watch a server that somebody else has started, which goes on (G7)
struct FinishRecovery {};         // job; PostgreSQL finishes the recovery of a restored backup and is shut down again
struct CreateUsers {};                            // after the first start: roles, pooler auth, post_bootstrap
struct EnsurePoolerAuth {};
struct Clone { std::string from; std::string conn_url; bool basebackup_only = false; };   // job; wipes first; leaves novote set; interrupted = unusable
struct Rewind { std::string from; std::string conn_url; };  // job; interrupted = unusable
struct RecordTimeline { uint32_t timeline; std::string nonce; };  // durable, in the data directory
// Stubs of .history files for those of these numbers that have none.
struct SkipTimelines { std::vector<uint32_t> taken; };
// Removes the history files of these timelines, for which the stopped server has no WAL (R6).
struct DiscardTimelines { std::vector<uint32_t> unused; };
struct MarkNovote {};   // durable: this data directory is about to be replaced or rewound (W9)
struct ClearNovote {};
struct ProbeSync {};     // commits a probe and waits until its backend shows wait event SyncRep (Y3); -> succeeded
struct EndRecoveryConflict {};  // terminates the sessions that may block replay
struct CheckArchiveEnd { model::Position replayed; };  // fails if the archive of standby_cluster has later WAL (C8)
struct WriteWal {};      // a little WAL, flushed, so that standbys have something to confirm (Y2), or a disk shows that it hangs
struct EndWalsender { int pid; std::string why; };
// Physical slots, and drops of any (ha/slots/slots.h): in this order.
struct SyncSlots {
  std::vector<std::string> drop;
  std::set<std::string> make;
  std::map<std::string, Lsn> advance;
  std::set<std::string> adopt{}, forget{};  // these change only the record of the slots that pgdba manages
};
// Of a standby: stops it and puts the primary's logical slots into its data directory.
struct CopySlots { std::set<std::string> names; std::string from; std::string conn_url; std::set<std::string> undeclared{}; };

// ---- at once, in memory -------------------------------------------------------------------------------------------
// The guardian's page. A deadline arms it; nullopt disarms (standby, pause). A paused primary keeps the other fields.
struct SetDeadline {
  std::optional<BootTime> deadline;
  model::LeaseId lease = 0;
  model::Revision leader_mod = 0;
  model::Term term = 0;
};
struct CancelJob {};     // ends a clone, rewind or initdb under way
// To an operator's request. `began`: it failed after it had changed something, so it is not a refusal.
struct Answer { uint64_t request = 0; bool ok = true; std::string text; bool began = false; };
struct Exit { int code = 0; };

// ---- probe lane (all at once, each with its own deadline) -----------------------------------------------------------
struct ProbePeer { std::string name; std::string conn_url; std::string api_url; };  // -> Peer in the next view
struct SendHeartbeat { std::string api_url; model::Heartbeat heartbeat; };  // -> succeeded: the lease was granted
struct RequestConsent { std::string api_url; model::ConsentRequest request; };  // POST /failsafe -> succeeded, lsn; or text
// -> succeeded, as soon as the member's agent or its PostgreSQL responds. A connection that only the kernel accepts is no response.
struct PingLeader { std::string name; std::string conn_url; std::string api_url; Duration timeout; };
struct ProbeLink { std::string name; std::string conn_url; Duration timeout; };  // -> succeeded: a TCP handshake with PostgreSQL
// Takes as long as the disk wants, so nothing may wait behind it. Standbys stream a new timeline from the start of its WAL segment,
// while clients wait: so `before_hand_over` it leaves a segment that is not nearly empty.
struct Checkpoint { bool before_hand_over = false; };
// The leader's timeline, term and history -> View::upstream; with `next` also whether it still has the WAL from there on.
// From model::kRemotePrimary -> View::remote.
struct FetchHistory { std::string from; std::string conn_url; Lsn next{}; };
// Makes logical slots and advances them: takes as long as transactions last, or as there is WAL to decode.
struct TendLogicalSlots { model::DeclaredSlots make; std::map<std::string, Lsn> advance; };
struct SynchronizeSubscriptions { std::vector<model::Subscription> subscriptions; };  // sets synchronous_commit = on
struct FindStarts { model::StartSearch search; };  // -> Completion::starts
struct KeepRecord { model::ClusterRecord record; };  // fsynced, beside the data directory; the next agent gets it as Self::record

enum class Lane { lease, dcs, local, memory, probe };

using Body = std::variant<GrantLease, KeepAlive, ProveLock, Txn, ReadCluster, WriteFreezeRecord, ClearFreezeRecord,
                          ApplyConfig, StartPg, StopPg, Promote, Checkpoint, MeasureWal, InitDb, CreateUsers, EnsurePoolerAuth,
                          Clone, Rewind, RecordTimeline, SkipTimelines, MarkNovote, ClearNovote, ProbeSync, WriteWal, EndWalsender, SyncSlots, CopySlots,
                          SetDeadline, CancelJob, Answer, Exit, ProbePeer, FetchHistory, TendLogicalSlots, KeepRecord, AttendPg, FinishRecovery,
                          SendHeartbeat, RequestConsent, PingLeader, ProbeLink, FindStarts, DiscardTimelines, EndRecoveryConflict, CheckArchiveEnd,
                          SynchronizeSubscriptions>;

struct Action {
  ActionId id = 0;
  Body body;
  std::string reason;  // the log line, and what GET /patroni and golden tests show
};

Lane lane_of(const Body& body);
std::string_view name_of(const Body& body);
std::string describe(const Action& action);  // one line: name, arguments, reason

}  // namespace pgdba::ha
