// The core's inside. A step (Core::Impl::step) takes in what is new, ends what is forbidden (fence), does what every situation wants,
// finds the one situation that this member is in, and does its duty:
//
//   core.cpp       step, fence, what is done in every situation
//   situation.cpp  which situation it is, and what is done then: start here
//   absorb.cpp     completions and etcd's news
//   member.cpp     what this member knows of its data, asks others and publishes; its configuration
//   freeze.cpp     suspicion, freeze, promise, unfreeze (4.1-4.3, 4.5)
//   takeover.cpp   the acquisition transactions and their answers (4.4, return, switchover's end, lease race)
//   manual_failover.cpp  a requested candidate while there is no leader
//   mixed_cluster.cpp   members that run Patroni (M1, M3)
//   mixed_election.cpp  the election in which they take part (M2)
//   replica_lease.cpp  heartbeats, and the short lease that replicas grant (Q1-Q7)
//   failsafe_leader.cpp, failsafe_member.cpp  failsafe mode (F1-F6)
//   rebuild.cpp    keys that etcd lacks: an etcd that was replaced while agents ran on (W13)
//   take_back.cpp  a lock whose key has vanished (L7)
//   recover.cpp    the same when no agent remembers: what is on the disks decides (D1-D3)
//   bootstrap.cpp  a new cluster, where nobody has data (D1)
//   reads.cpp      a former primary while etcd does not answer (G8)
//   standby_term.cpp    demotion and promotion of the cluster, election of a standby leader (L6, C1, C7)
//   standby_leader.cpp  the leader of a standby cluster (C2)
//   remote_primary.cpp  its source, and data that has diverged from it (C3-C4)
//   demoted_reads.cpp   a former primary in a standby term (C6)
//   newcomer.cpp   a server or backup that was there before pgdba (G7)
//   primary.cpp    the owner of the lock: start or promote, lead, keep the sync set (6), the gate
//   hooks.cpp      pre_promote, the watchdog, the input for callbacks (K1, K2)
//   history.cpp    the timelines before ours
//   starts.cpp     transaction ID boundaries (T1-T4)
//   crash.cpp      the owner whose postgres died (5)
//   serving.cpp    the owner whose postgres or disk is of no use to anybody
//   switchover.cpp planned change and shutdown (7)
//   standby.cpp    follow, clone (8)
//   sources.cpp    cascades, archive recovery and the source of a clone (R5, G9)
//   eligibility.cpp  settings that restrict synchronous standbys and candidates
//   rejoin.cpp     divergence, rewind (8)
//   unused_timelines.cpp  history files of timelines without local WAL (R6)
//   held_restart.cpp      the restart of a primary, ordered by a person
//   failed_bootstrap.cpp  a new cluster that could not be made
//   patience.cpp   what failed on our disk is not tried again at once
//   returning.cpp  slots, and members that come back when nobody has their WAL any more
//
// Rule of the whole: every decision is taken anew from the view. What is remembered here is only what no view can show:
// what is under way, since when something has been so, and which of our writes have no answer yet. It lies in small structs
// (state/), each of which says what it is for; what belongs to one tenure of the lock ends with it, by one assignment.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ha/core.h"
#include "ha/grantor.h"
#include "ha/last_primary.h"
#include "ha/lease.h"
#include "ha/remote_wal.h"
#include "ha/situation.h"
#include "ha/state/actions.h"
#include "ha/state/etcd.h"
#include "ha/state/leader.h"
#include "ha/state/mixed.h"
#include "ha/state/orders.h"
#include "ha/state/remote.h"
#include "ha/state/server.h"
#include "ha/state/standby.h"
#include "ha/state/voter.h"
#include "ha/sole_standby.h"
#include "ha/sync.h"
#include "ha/waits.h"

namespace pgdba::ha {

// Cause of a term that begins only so that the cluster's keys are in etcd again: its leader lets the lock go at once.
inline constexpr const char* kOnlyKeys = "keys";
// Cause of a term whose leader is a standby leader.
inline constexpr const char* kStandbyTerm = "standby";

// Timelines that are written again at once: etcd takes 128 operations in a transaction. Histories tell of those before.
inline constexpr uint32_t kTimelinesWritten = 64;

template <class T>
Compare unchanged(model::KeyKind kind, const std::optional<model::Keyed<T>>& key) {
  return Compare{model::Key{kind, {}}, Compare::What::mod, key ? key->mod : 0};
}

struct Core::Impl {
  Impl(Self self_, Rules rules_);
  ~Impl();
  Impl(const Impl&) = delete;
  Impl& operator=(const Impl&) = delete;

  Self self;
  Rules rules;
  Budgets b = budgets_for(30s);
  Lease lease;
  SyncDuty sync;
  Grantor grantor;
  SoleStandby sole_standby;
  FailsafeConsent consent;
  LastPrimary last_primary;

  // ---- the step under way ---------------------------------------------------------------------------------------
  const View* v = nullptr;
  Decision d;
  BootTime now{};
  [[nodiscard]] const model::ClusterView& c() const { return *v->cluster; }
  [[nodiscard]] const model::LocalPg& pg() const { return v->pg; }
  // A `config` key that is gone changes nothing: what was in force stays until the leader has written it again. (Patroni's
  // default is asynchronous mode: falling back to it would drop the sync set because somebody deleted a key.)
  [[nodiscard]] const model::DynamicConfig& config() const { return c().config ? c().config->value : etcd.config; }

  // ---- remembered -------------------------------------------------------------------------------------------------
  bool exiting = false;
  model::Term newest_term = 0;  // ever seen by this member
  uint64_t nonces = 0;          // made by this agent
  GivenOut given;
  Acquisition acquisition;
  Retries retry;
  EtcdMemory etcd;
  MemberKey member_key;
  ServerTimes server;
  Writability writability;
  DiskMemory disk;
  NewCluster new_cluster;
  MixedCluster mixed;
  Orders orders;
  Tenure tenure;
  Upkeep upkeep;
  OwnStart own_start;
  HookMemory hooks;
  CrashedProcess crashed_process;
  Draining draining;
  std::optional<Freeze> freeze;
  PastVotes votes;
  LeaderCheck leader_check;
  RemoteServers remote;
  Rejoining rejoining;
  Sources sources;
  RaceBackoff race_backoff;
  SlotUpkeep slots;

  // ---- actions ----------------------------------------------------------------------------------------------------
  // core.cpp makes it for each kind of action, since every file would need a second to move and destroy a variant of them all.
  template <class A>
  ActionId emit(A action, std::string reason, TxnFor purpose = TxnFor::other);
  [[nodiscard]] bool lane_idle(Lane lane) const;
  [[nodiscard]] bool local_ready() const;  // the lane is idle and the observation is newer than its last action
  [[nodiscard]] bool dcs_ready() const;    // the lane is idle and the view contains all that we know we wrote
  template <class T>
  [[nodiscard]] bool under_way() const {
    for (const auto& [id, p] : given.pending) {
      if (std::holds_alternative<T>(p.body)) return true;
    }
    return false;
  }
  void wake(BootTime at) { if (at < d.wake_at) d.wake_at = at; }
  void observe(Duration every) { if (every < d.observe_every) d.observe_every = every; }

  // ---- patience.cpp ----------------------------------------------------------------------------------------------
  void note_local_end(const Body& body, const Completion& done);

  // ---- core.cpp ---------------------------------------------------------------------------------------------------
  Decision step(const View& view);
  void begin();
  bool fence();
  [[nodiscard]] bool may_be_a_primary() const;
  void arm();
  bool keep_in_order();
  void withdraw_stray_promise();
  [[nodiscard]] bool hands_off() const;  // a pause is in force, and somebody can end it
  void rest_in_pause();
  void mark_panic();
  void end_leftovers();
  void move_lock_to_new_ttl();
  void take_by_name();
  bool lost_key();
  void stop_without_key();
  void cancel_replacement();
  void requests();
  void stop_now(const std::string& why);
  void started(bool ok, const std::string& text);  // a StartPg ended; answers the restart that was asked for
  bool may_start();                                // not so soon after one that failed
  // Asks how far our WAL goes; not in a tight loop when it cannot be read.
  void measure(const std::string& why);
  [[nodiscard]] bool owner() const;  // the view shows the lock under our lease at our revision

  // ---- absorb.cpp -------------------------------------------------------------------------------------------------
  void absorb();
  void absorb_txn(const Completion& done, const PendingAction& was);
  void begin_tenure(model::Revision leader_mod, model::Term term, EtcdTerm etcd_term);
  void note_etcd_reset();
  void note_newest_term();
  void note_cluster();

  // ---- member.cpp -------------------------------------------------------------------------------------------------
  [[nodiscard]] model::Member member_record() const;
  [[nodiscard]] bool primary_changes(const model::Member& me) const;
  bool has_news(const model::Member& me);
  void note_crashed_process();
  void keep_member_key();
  [[nodiscard]] std::optional<model::Term> term_of(uint32_t timeline) const;
  [[nodiscard]] model::Position position_on(uint32_t timeline, Lsn lsn) const;  // of a timeline that etcd does not know: the newest term
  // Our newest timeline came by streaming before its nonce was noted here; true: it is being noted now.
  bool note_streamed_timeline();
  [[nodiscard]] std::optional<model::Position> own_position() const;
  [[nodiscard]] bool i_am_voter() const;
  void probe(const std::string& name, Duration at_most_every);
  void probe_all(Duration at_most_every);
  model::PgConfig standby_config(model::PgConfig::Upstream upstream) const;
  [[nodiscard]] bool loaded_is(const model::PgConfig& want) const;
  // Brings the files, and the running server where there is one, to `want`; true when that is so already.
  bool configured(const model::PgConfig& want, const std::string& why);

  // ---- what the view says -----------------------------------------------------------------------------------------
  // PostgreSQL counts connections, not names (E5b). A slot keeps the second connection of a member out; without slots one that
  // reconnects counts twice until end_doubles() has ended the older one, and only n = 1 is true all the same.
  [[nodiscard]] int sync_node_count() const { return config().postgresql.use_slots ? std::max(1, config().synchronous_node_count) : 1; }
  [[nodiscard]] bool sync_wanted() const;
  // Members that may elect the next leader without a word of ours.
  [[nodiscard]] bool has_voters() const { return sync_wanted() && sync_active() && !c().sync->value.standbys.empty(); }
  [[nodiscard]] bool sync_active() const { return c().sync && !c().sync->value.leader.empty(); }
  [[nodiscard]] model::Term current_term() const { return c().term ? c().term->value.term : 0; }  // as etcd has it
  [[nodiscard]] uint32_t leader_timeline() const { return c().term && !mixed.termless ? c().term->value.timeline : 0; }
  [[nodiscard]] std::string leader_name() const { return c().leader ? c().leader->value : ""; }
  [[nodiscard]] bool present() const { return pg().data == model::DataDir::present && pg().control.has_value(); }
  [[nodiscard]] bool running() const { return pg().process == model::PgProcess::running && pg().answers.has_value(); }
  [[nodiscard]] bool stopped() const { return pg().process == model::PgProcess::stopped; }

  // ---- situation.cpp ----------------------------------------------------------------------------------------------
  struct Row {
    Situation situation;
    bool (*holds)(Impl&);
    void (Impl::*duty)();
    std::string_view says;           // {0} is this member, {1} the leader; the duty may say more. Empty: it says all itself
  };
  static std::span<const Row> common_situations();  // checked first
  static std::span<const Row> owner_situations();   // of the member that owns the leader lock
  static std::span<const Row> other_situations();
  const Row& find_situation();       // the first row that holds
  void act_on_situation();
  void say(const Row& row);
  void say(Situation situation);     // the sentence of its row
  void say_not_allowed_to_lead(Situation situation);
  void nothing() {}

  // ---- freeze.cpp -------------------------------------------------------------------------------------------------
  void watch_leader();               // suspicion of a leader that we should stream from
  [[nodiscard]] bool suspected_enough() const;
  [[nodiscard]] bool etcd_doubted() const;
  [[nodiscard]] bool election_wanted(std::string& why) const;
  [[nodiscard]] bool switchover_open() const;  // of the present leader and term, and not expired
  void begin_freeze(const std::string& why);
  void frozen();                     // a record is on disk or a freeze has begun
  void freezing();
  void promised(const model::Keyed<model::Promise>& mine);
  void start_frozen();
  void withdraw(const std::string& why);
  void unfreeze(const std::string& why);

  // ---- replica_lease.cpp ------------------------------------------------------------------------------------------
  [[nodiscard]] Duration configured_failure_timeout() const;
  [[nodiscard]] std::optional<BootTime> deadline() const;  // the latest that etcd's lease, the grants or failsafe mode allow
  [[nodiscard]] std::optional<BootTime> supported_until(BootTime at) const;  // see Core::Status; needs no view
  void follow_replica_lease();
  void send_heartbeats();
  void broadcast_heartbeat(Duration timeout);
  void release_grants();
  [[nodiscard]] std::string replica_lease_obstacle() const;
  [[nodiscard]] BootTime stops_waiting_for_support(Duration timeout) const;
  void keep_failure_timeout();
  [[nodiscard]] std::optional<model::Term> oldest_term_to_grant() const;
  bool leader_is_silent();
  bool leader_is_cut_off();  // its heartbeats arrive, but connections to its PostgreSQL fail
  bool bound_by_lease();  // true: this member must neither freeze nor take over yet

  // ---- failsafe_leader.cpp ----------------------------------------------------------------------------------------
  [[nodiscard]] model::Revision failsafe_key_revision() const;
  [[nodiscard]] bool failsafe_key_is_known() const;
  bool keep_failsafe_key();  // true: it is being written
  [[nodiscard]] std::optional<model::FailsafeMembers> failsafe_recipients() const;
  [[nodiscard]] bool serves_in_failsafe_mode() const;
  void request_consent(const model::FailsafeMembers& recipients);
  void note_consent_reply(const RequestConsent& sent, BootTime sent_at, const Completion& done);
  void count_consents(const model::FailsafeMembers& recipients);
  void note_lock_confirmation(BootTime until);
  void lead_in_failsafe_mode();
  [[nodiscard]] bool etcd_is_silent() const;
  [[nodiscard]] bool leads_by_consent() const;

  // ---- failsafe_member.cpp ----------------------------------------------------------------------------------------
  void inherit_consent();
  void prepare_consent_reply();
  [[nodiscard]] bool bound_by_consent() const;
  [[nodiscard]] bool missing_from_failsafe_key(const std::string& name) const;
  std::string failsafe_race_obstacle();
  bool waits_for_failsafe_leader();
  bool add_failsafe_conditions(Txn& txn);
  [[nodiscard]] std::optional<model::ClusterView> cluster_in_failsafe_mode() const;

  // ---- takeover.cpp -----------------------------------------------------------------------------------------------
  [[nodiscard]] BootTime last_lease_ended() const;
  void release_lock(const std::string& why);
  [[nodiscard]] std::string why_leader_is_gone() const;
  [[nodiscard]] bool lock_was_released() const;  // by the leader of the current term
  void try_takeover(const model::Keyed<model::Promise>& mine);
  void fetch_missing_wal(const std::string& ahead, const model::Keyed<model::Promise>& mine);
  void take_lock(Txn txn, const std::string& cause, std::optional<uint32_t> new_timeline, std::optional<model::SyncState> new_sync,
                 const std::string& why, bool same_primary = false);
  [[nodiscard]] uint32_t next_timeline() const;
  [[nodiscard]] bool at_rest_on_own_timeline() const;
  [[nodiscard]] model::SyncState sync_after(const std::string& old_leader) const;
  void try_return();
  bool own_wal_is_whole();
  bool release_unusable_lock();
  bool voters_have_no_more(const model::Position& end, bool chosen);
  [[nodiscard]] const Peer* answer_since_stop(const std::string& name) const;
  void try_switchover_end();
  [[nodiscard]] bool shows_primary(const FetchHistory& query, const Completion& done) const;
  bool last_primary_may_run(const std::string& name);
  void race_for_lock();

  // ---- manual_failover.cpp ----------------------------------------------------------------------------------------
  [[nodiscard]] std::string requested_candidate() const;
  bool defers_to_candidate();
  void consume_failover_request(Txn& txn) const;
  void expire_failover_request();

  // ---- mixed_cluster.cpp ------------------------------------------------------------------------------------------
  [[nodiscard]] bool runs_patroni(const std::string& name) const;
  [[nodiscard]] bool term_marked_as_ended() const;
  [[nodiscard]] bool keys_outdate_term() const;
  void note_patroni();
  void note_patroni_timeline(bool patroni_leads);
  void mark_term_as_ended();
  void succeed_patroni(Txn& txn, model::TermRecord& term) const;
  [[nodiscard]] std::string local_mark(uint32_t timeline) const;
  [[nodiscard]] bool timeline_collides(uint32_t timeline, const UpstreamHistory& leader) const;
  [[nodiscard]] bool leader_is_ready(const model::Member& leader) const;  // R2
  void release_to_patroni();

  // ---- mixed_election.cpp -----------------------------------------------------------------------------------------
  [[nodiscard]] const Peer* answer_without_leader(const std::string& name) const;
  [[nodiscard]] std::string why_primary_may_run() const;
  [[nodiscard]] bool named_in_sync(const std::string& name) const;
  [[nodiscard]] Lsn reported_lsn() const;
  [[nodiscard]] PositionPoll poll_positions() const;
  [[nodiscard]] std::string why_not_healthiest(const PositionPoll& poll) const;
  bool offer_position();
  bool settle_position(const PositionPoll& poll);
  void compete_with_patroni();

  // ---- standby_term.cpp -------------------------------------------------------------------------------------------
  [[nodiscard]] bool site_superseded() const;
  [[nodiscard]] bool of_remote_primary() const;  // what the configuration asks for
  [[nodiscard]] bool in_standby_term() const;    // what is in effect
  [[nodiscard]] bool led_by_standby() const;     // the same, or under a standby leader that runs Patroni
  void disconnect_superseded_clients();
  void change_term(Txn txn, model::TermRecord term, const std::optional<model::SyncState>& new_sync, const std::string& why);
  void begin_standby_term(Txn txn, const std::string& why);
  void demote_cluster();
  bool finish_replay();
  [[nodiscard]] std::optional<model::SyncState> sync_of_promotion() const;
  void promote_cluster();
  void resign_as_standby_leader(const std::string& why);
  [[nodiscard]] bool lacks_demoted_wal() const;
  [[nodiscard]] bool competes_as_standby_leader() const;
  void create_standby_cluster();
  std::string why_not_standby_leader();
  void compete_as_standby_leader();

  // ---- standby_leader.cpp -----------------------------------------------------------------------------------------
  bool run_standby(const model::PgConfig& want, const std::string& why);
  bool record_timelines(const UpstreamHistory* source);
  bool serve_standby_leader_requests();
  bool resolve_divergence(const UpstreamHistory& source, WalRelation relation);
  bool resolve_missing_remote_wal(const UpstreamHistory& source);
  [[nodiscard]] Lsn overdue_remote_wal() const;
  std::optional<model::PgConfig> remote_follower_config();
  void follow_remote_primary();
  void lead_standby_cluster();

  // ---- remote_primary.cpp -----------------------------------------------------------------------------------------
  [[nodiscard]] std::span<const std::string> remote_urls() const;
  bool query_remote_servers(Lsn next);
  [[nodiscard]] const UpstreamHistory* remote_source() const;
  [[nodiscard]] std::string why_no_remote_source() const;
  [[nodiscard]] std::optional<model::Position> end_of_local_wal() const;
  [[nodiscard]] model::Position known_local_wal() const;
  void note_end_of_wal();
  [[nodiscard]] WalRelation relation_to(UpstreamHistory source) const;
  [[nodiscard]] std::string why_keep_diverged_data(const UpstreamHistory& source) const;
  [[nodiscard]] bool written_here(uint32_t timeline) const;  // by a primary of this cluster
  [[nodiscard]] bool may_be_deposed(const UpstreamHistory& source) const;
  [[nodiscard]] bool on_replaced_timeline() const;
  void mark_ambiguous_timelines();
  [[nodiscard]] bool has_unsaved_wal() const;
  bool remote_primary_supersedes_wal();
  void copy_remote_primary(const std::string& why, bool by_clone);

  // ---- demoted_reads.cpp ------------------------------------------------------------------------------------------
  [[nodiscard]] bool may_lose_local_wal() const;
  void admit_clients(model::PgConfig& want) const;
  void await_remote_copy();

  // ---- reads.cpp --------------------------------------------------------------------------------------------------
  bool reads_only();
  void serve_reads();
  [[nodiscard]] bool kept_by_elections() const;

  // ---- take_back.cpp ----------------------------------------------------------------------------------------------
  void note_leader_key();
  bool awaits_take_back();           // as a voter
  [[nodiscard]] bool may_take_back() const;
  bool take_back();                  // of a lock whose key has vanished; true: it has the step
  void reacquire_in_pause();

  // ---- recover.cpp ------------------------------------------------------------------------------------------------
  [[nodiscard]] bool no_cluster() const { return !c().initialize || c().initialize->value.empty(); }  // that etcd knows
  [[nodiscard]] bool lost_with_etcd() const;
  void keep_record();                // on disk, what etcd says of the cluster
  [[nodiscard]] bool recorded(const std::set<std::string>& names) const;
  void publish_data_key();                   // in etcd, that this member has data
  [[nodiscard]] model::DataWord data_word() const;
  [[nodiscard]] model::Term recorded_term(uint32_t timeline) const;
  bool recover();
  bool final_end();                  // our position is known and cannot change; false: on the way
  struct Successor {                      // who leads by the words in etcd
    std::string name;                // empty: nobody, and `why` says what is missing
    std::string why;
  };
  [[nodiscard]] Successor who_has_most() const;
  void take_over_data(const std::string& why);
  void order_recovery(const Request& request);
  void lead_by_order();

  // ---- rebuild.cpp ------------------------------------------------------------------------------------------------
  void restore_cluster();
  void name_last_leader();  // of a cluster whose etcd was replaced, by a member that remembers it
  // ---- bootstrap.cpp ----------------------------------------------------------------------------------------------
  void bootstrap();
  bool others_may_have_data();       // and say so, or may come yet: no new cluster meanwhile

  // ---- newcomer.cpp -----------------------------------------------------------------------------------------------
  [[nodiscard]] bool not_ours() const;  // the running server is none of this cluster's business yet
  bool attach_guardian();
  void leave_newcomer();
  bool bring_in();
  void bring_in_stopped();
  bool recovery_is_asked();          // of data that etcd knows; true: only a person can say what is meant
  void lead_as_found(uint32_t timeline, const std::string& why);

  // ---- primary.cpp ------------------------------------------------------------------------------------------------
  [[nodiscard]] bool may_become_primary();  // the deadline is known and lies ahead
  void note_own_postgres();
  void leave_freeze();
  [[nodiscard]] bool holds_lock_for_keys() const;
  void leave_lock();
  [[nodiscard]] bool restarting() const { return orders.restart.request && orders.restart.stopped; }
  void restart_as_asked();
  void serve();
  void watch_start();
  void promote(const model::PgConfig& want, const std::optional<RecordTimeline>& note);
  void become_primary();
  [[nodiscard]] bool begins_a_timeline() const;
  void start_as_primary(const std::string& why);
  void lead();
  void warn_of_missing_standbys();
  [[nodiscard]] BootTime commits_alone_from() const;
  void watch_sole_standby();
  void warn_of_strict_mode();
  SyncInput sync_input();
  void carry_out(const SyncStep& step, const std::vector<Compare>& unchanged, model::PgConfig& want);
  void keep_sync(model::PgConfig& want);
  std::vector<std::string> active_members();
  [[nodiscard]] bool end_is_on(const model::SyncNames& names) const;
  void housekeeping();
  void keep_cluster_keys(bool with_history);
  // In its first term a cluster may be one that an earlier version began, whose mark says nothing later.
  [[nodiscard]] bool users_missing() const { return pg().users_missing || (!tenure.users_done && c().term && c().term->value.cause == "bootstrap"); }
  void end_doubles();

  // ---- hooks.cpp --------------------------------------------------------------------------------------------------
  [[nodiscard]] bool watchdog_failed() const;
  [[nodiscard]] bool watchdog_expires_soon() const;
  bool peer_watchdog_failed(const std::string& name);
  bool fence_for_watchdog();
  bool await_watchdog();
  bool await_pre_promote();
  [[nodiscard]] bool runs_pre_promote() const;
  [[nodiscard]] bool promotion_barred() const;
  [[nodiscard]] std::string why_promotion_barred() const;
  void cancel_promotion(const std::string& why);
  bool offer_lock_to_standby();
  [[nodiscard]] ServerReport report_server(bool holds_lock) const;
  void order_hooks();

  // ---- history.cpp ------------------------------------------------------------------------------------------------
  void keep_history_files();
  [[nodiscard]] std::string why_timeline_ended() const;
  bool write_history();

  // ---- starts.cpp -------------------------------------------------------------------------------------------------
  std::optional<std::string> maintain_starts();  // the value of pgdba.starts; nullopt: clients must still wait for it
  void identify_start();
  void list_starts(const std::vector<model::StartRecord>& found);
  void store_starts();

  // ---- held_restart.cpp -------------------------------------------------------------------------------------------
  bool restart_held();        // of a running primary that is to restart; true: it has the step
  void end_held_restart();    // clients are let in again: poolers need not hold any more
  [[nodiscard]] bool held_for_restart() const;  // our record says so

  // Of a standby whose replay PostgreSQL has paused, since its primary has greater settings (PgAnswers::outgrown).
  bool restart_outgrown();    // true: it has the step

  // ---- failed_bootstrap.cpp ---------------------------------------------------------------------------------------
  void give_up_bootstrap();

  // ---- crash.cpp --------------------------------------------------------------------------------------------------
  [[nodiscard]] bool may_take_over(const std::string& name, const model::Member& member) const;
  [[nodiscard]] bool wal_may_be_incomplete() const;
  bool hand_over();
  void offer_lock(const std::string& to, Lsn wal_end, const std::string& history_reason, const std::string& why);
  void handle_crash();
  void restart_in_place(const std::string& why);
  bool abort_switchover(const std::string& why);  // true when no switchover of ours is open any more
  bool no_offer_stands();

  // ---- serving.cpp ------------------------------------------------------------------------------------------------
  void note_service();
  void watch_disk();
  void note_own_commit(const Completion& done, BootTime given_at);
  [[nodiscard]] Duration hangs_after() const;
  [[nodiscard]] bool disk_hangs() const;
  [[nodiscard]] bool tries_to_serve() const;      // recovers, or finds out how far our WAL goes
  [[nodiscard]] BootTime may_try_until() const;
  [[nodiscard]] bool serves_unobserved() const;   // a primary of this term that accepts clients but refuses the agent
  [[nodiscard]] bool cannot_serve() const;        // and somebody else may be able to
  void step_down();
  void stop_if_hung();

  // ---- switchover.cpp ---------------------------------------------------------------------------------------------
  bool switchover_duty();            // of a running primary; true: it has the step
  bool drain();
  bool request_is_due(const model::FailoverRequest& r);
  void refuse_switchover(const std::string& candidate, const std::string& refusal);
  void begin_switchover(const std::string& candidate, bool by_failover_key);
  void release_commits();
  std::optional<std::string> undrained_pooler(bool grace_over);
  void note_switching();
  bool hand_over_to_leave();         // this agent ends, and its primary serves; true: it has the step
  [[nodiscard]] std::string last_standby() const;  // whoever streamed to the end and may lead; empty: nobody
  void end_archiving_when_needed();  // of a former primary, for whom others wait
  // Maintenance mode, and no order of a person, or switchover that the pause fell into, is on its way here.
  [[nodiscard]] bool paused() const { return config().pause && !orders.under_way && !site_superseded(); }
  void pass_lock();                  // postgres is stopped on purpose: let the candidate take the lock
  std::string pick_candidate(const std::string& wanted, std::string& refusal);
  bool standby_catches_up();
  void clear_failover_key(const std::string& why);
  void shut_down();
  void finish_overdue_shutdown();

  // ---- standby.cpp ------------------------------------------------------------------------------------------------
  void no_leader();
  void follow();
  void leave_other_cluster();
  [[nodiscard]] bool unreadable() const { return pg().data == model::DataDir::present && !pg().control; }
  bool without_data();
  bool reinitialize();
  void refuse_to_reinitialize_leader();  // answers the pending request
  [[nodiscard]] model::PgConfig follower_config() const;
  bool keep_streaming(const model::PgConfig& want);
  bool waits_until_leader_is_open(const std::string& leader, const model::Member& member);
  void join_leader(const model::PgConfig& want);
  [[nodiscard]] bool of_another_cluster() const;  // our data, by its system identifier
  void refuse_foreign_data();
  void clone(const std::string& why);
  void clone_without_leader();  // leaderless_clone.cpp
  bool restored_older_timeline();
  void start_standby(const std::string& why);

  // ---- sources.cpp ------------------------------------------------------------------------------------------------
  [[nodiscard]] bool in_sync_set() const;
  Duration stalled_for(const std::string& source, uint64_t tolerated);
  bool relay_has_failed(bool from_archive);
  void select_relay();
  [[nodiscard]] bool follows_archive() const;
  void warn_of_archive();
  void follow_archive();
  void clone_member(const std::string& why);
  [[nodiscard]] std::string copy_source() const;  // of the clone or rewind in progress

  // ---- eligibility.cpp --------------------------------------------------------------------------------------------
  [[nodiscard]] bool expected_to_cascade(const std::string& name) const;
  void rank_sync_candidates(std::vector<std::string>& names) const;
  bool on_outdated_timeline();
  bool postpones_election();
  [[nodiscard]] Duration primary_stop_budget(Duration usual) const;

  // ---- unused_timelines.cpp: true if the server is being stopped or the files are being removed -------------------
  bool discard_abandoned_timelines(const UpstreamHistory& source);  // before streaming from it
  bool discard_unreached_timelines(uint32_t promotes_to);           // before a promotion
  bool discard_timelines(std::vector<uint32_t> unused, uint32_t wanted, Duration restart_after);

  // ---- rejoin.cpp -------------------------------------------------------------------------------------------------
  void stop_stranded_copy();
  // Whether our WAL is an ancestor of the leader's, and what mends it if not.
  enum class Divergence { unknown, none, rewind, clone };
  Divergence find_divergence(std::string& why);
  [[nodiscard]] const UpstreamHistory* upstream() const;        // the last response of a server of this cluster, or null
  [[nodiscard]] const UpstreamHistory* leader_history() const;  // as the leader of this term has reported it, or null
  Divergence divergence_in_standby_cluster(std::string& why);  // in remote_primary.cpp
  [[nodiscard]] bool before_fork(const std::string& leader, model::Term term) const;
  void ask_history(const std::string& leader, const model::Member& member, model::Term term);
  // Has all that the leader had when it was asked, after our last start.
  bool caught_up();
  bool mark_leader_timelines();
  [[nodiscard]] bool leader_agent_seen_after(BootTime time) const;
  // Whether this data directory may be destroyed now, as far as the others are concerned; `waiting` says what for.
  bool may_replace(bool by_clone, std::string& waiting);
  void rejoin(const std::string& why, bool by_clone);
  void replace_data(const std::string& why, bool by_clone, const std::string& from, const std::string& conn_url);
  bool rewind_or_clone(const std::string& why, bool rewindable);  // false: the settings allow neither
  [[nodiscard]] BootTime leader_seen_first(model::Term term) const { return etcd.term_seen.first == term ? etcd.term_seen.second : now; }
  [[nodiscard]] bool copied_from_leader() const { return (c().term || mixed.termless) && rejoining.copied_in == current_term(); }

  // ---- returning.cpp ----------------------------------------------------------------------------------------------
  [[nodiscard]] SlotsInput slots_input(bool leads) const;
  void warn_of_wal();
  bool keep_slots(bool leads);       // true: they are being brought in order now
  bool keep_logical_slots(const SlotsPlan& plan, bool leads);
  // Of a standby that follows and does not stream; true: it has the step.
  bool lacks_wal(const std::string& leader, const model::Member& member, model::Term term);
  void begin_anew_without_wal();
};

}  // namespace pgdba::ha
