// One member's PostgreSQL: its data directory and, while it runs, its processes.
//
// The log is a list of records (wal.h). What makes replication treacherous is modelled as PostgreSQL 15 does it: each walsender reads
// synchronous_standby_names by itself, only the checkpointer switches waiting on and off (Y3), acknowledgements are
// counted by connection (W9), a walreceiver outlives a cleared conninfo until the startup process notices (W3), a
// restarted standby understates its position (W4), backends outlive their postmaster (G1), and whoever waited for a
// standby is visible after a restart (G4).
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "events.h"
#include "ha/action.h"
#include "model/local.h"
#include "pg_wire.h"
#include "wal.h"

namespace pgdba::sim {

// What a quarter of the clusters declare.
inline const model::SlotKind kLogicalSlot{true, "postgres", "pgoutput", false};

class World;

struct DataDirectory {
  model::DataDir kind = model::DataDir::empty;
  std::string why;
  uint64_t system_id = 0;
  bool standby_signal = false;
  bool novote = false;
  bool fresh_copy = false;  // the mark is that of a clone or rewind that has ended
  bool pristine = false;  // made by initdb, never started as a primary
  bool pooler_auth = false;
  bool no_users = false;     // as initdb leaves it: nobody but its owner can log in
  bool no_roles = false;     // those of the cluster: nobody can clone
  bool backup = false;       // restored by somebody, and nothing has led with it yet
  bool to_recover = false;   // of a backup: PostgreSQL has not finished its recovery
  std::map<uint32_t, std::string> nonces;
  std::set<uint32_t> known_timelines;     // history files, stubs among them
  std::set<uint32_t> history_stubs;       // of numbers that others have used up; a start removes them
  std::map<uint32_t, Lsn> timeline_starts;
  std::map<uint32_t, Lsn> empty_timelines;  // history files of timelines without local WAL, and where they begin
  Wal wal;
  std::optional<RecordId> incomplete_after;  // a part of the next record fills the last segment (R7)
  model::ControlState control = model::ControlState::unknown;
  size_t checkpoint = 0;  // where recovery begins
  size_t oldest = 0;      // the first record that others can still be sent
  struct Slot {
    Lsn restart;
    bool lost = false;
    bool logical = false;
  };
  std::map<std::string, Slot> slots;
  model::PgConfig on_disk;
};

// A replication connection: a walsender at `up`, a walreceiver (or a clone's) at `down`.
struct Connection {
  int pid = 0;
  int up = 0;
  int down = 0;
  uint64_t up_life = 0;
  uint64_t down_life = 0;
  std::string application_name;
  bool up_open = true;
  bool down_open = true;
  bool is_clone = false;
  bool diverged = false;  // the same timeline number, other records: bytes arrive that fit nothing (E7)
  bool sending = false;
  size_t sent = 0;
  Lsn flushed;            // as the walsender knows
  Lsn caught_up_at;       // from here on the row says "streaming"
  model::SyncNames names; // as this walsender has taken it
  std::optional<Lsn> signalled_at;  // it has been told to read the setting again, when WAL went so far, and has not yet
  int quiet = 0;          // checks without a sign of life
};

enum class WriteResult { ok, failed, unknown };
enum class XidStatus { committed, aborted, in_progress, future };

class Postgres {
 public:
  enum class Phase { stopped, starting, recovery, promoting, primary, stopping };
  Postgres(World& world, int member);

  DataDirectory dir;
  Process server;  // all processes of the last postmaster; it ends with the last of them
  Sessions sessions;  // of clients that speak the protocol

  // ---- life
  void start();                     // from files alone, as pg_ctl does
  void kill_postmaster();           // the backends go on
  void kill_rest(std::function<void()> done);  // postmaster first, then every descendant; done when all are gone
  // SIGKILL for the postmaster and its children at once. They may be slow to exit, but run no more code. With kill_rest()
  // alone, orphaned backends can still commit, because the guardian has yet to find them (G1).
  void kill_all(std::function<void()> done);
  void vanish();                    // power loss: everything at once
  void crash_backend();
  void stop_fast(std::function<void()> done);
  void reload();
  void promote(std::function<void(bool)> done);
  void checkpoint(std::function<void()> done);
  void lose_tail(size_t records);
  [[nodiscard]] uint32_t next_timeline() const;
  void begin_timeline(uint32_t next);  // recovery has ended: the next records are its own

  // ---- use
  // `written`: where the write stands in the log, as soon as it does.
  // `xid`: the open transaction to commit; 0: a new one.
  void client_write(bool old_session, std::function<void(WriteResult)> reply, std::function<void(RecordId)> written = {}, Xid xid = 0);
  bool client_read();
  RecordId append(Record::Kind kind, Xid commits = 0);
  void probe_sync(std::function<void(bool)> done);
  void end_walsender(int pid);
  void reset_connections(int other);  // a firewall's resets: both ends hear of it
  void block_replay(Duration length);
  void outgrow();  // its primary has greater settings: a standby's replay is paused until a restart, and with it the startup process
  void busy_checkpointer(Duration length);
  void end_sessions_that_would_not_wait();  // Y6
  void hang_disk(Duration length);
  // A base backup of this server under `application_name`, acknowledging what it has not got (mutation w9).
  std::shared_ptr<Connection> open_clone(int down, const std::string& application_name);
  void close(const std::shared_ptr<Connection>& connection);

  // ---- transaction IDs of a primary (transactions.cpp). After recovery, those that the WAL does not show are assigned again.
  Xid assign_xid();  // the transaction is open until client_write() commits it, it is aborted, or the server stops
  void abort_xid(Xid xid) { open_xids_.erase(xid); }
  [[nodiscard]] XidStatus xid_status(Xid xid) const;  // a commit that waits for a standby is in progress
  [[nodiscard]] const std::string& starts() const { return loaded_.starts; }
  [[nodiscard]] std::vector<model::StartRecord> find_starts(Lsn from, bool saw_promotion) const;  // empty: the WAL was removed

  // ---- slots (slots.cpp)
  void remove_old_wal();
  void remove_wal_every(Duration pause);
  bool sync_slots(const ha::SyncSlots& wanted);
  bool tend_logical_slots(const ha::TendLogicalSlots& wanted);
  void take_slots(const std::set<std::string>& names, const Postgres& from);
  [[nodiscard]] size_t index_of(Lsn next) const;  // of the first record that ends after `next`

  // ---- looking
  [[nodiscard]] bool postmaster() const { return postmaster_; }
  [[nodiscard]] bool all_dead() const { return !server.alive(); }
  [[nodiscard]] bool was_primary() const { return was_primary_; }  // the last postmaster was a primary
  [[nodiscard]] Phase phase() const { return phase_; }
  [[nodiscard]] uint64_t incarnation() const { return incarnation_; }
  [[nodiscard]] bool is_primary() const { return server.alive() && phase_ == Phase::primary; }
  [[nodiscard]] bool answers() const;
  [[nodiscard]] const model::PgConfig& loaded() const { return loaded_; }
  [[nodiscard]] bool takes_clients() const { return postmaster_ && answers() && !loaded_.gate_closed && !dir.no_users; }
  [[nodiscard]] const std::vector<std::shared_ptr<Connection>>& senders() const { return senders_; }
  [[nodiscard]] bool streams_from(int member) const;
  [[nodiscard]] Lsn end() const;
  [[nodiscard]] uint32_t timeline() const;
  [[nodiscard]] Duration disk_hangs_for() const;
  [[nodiscard]] bool exhausted() const { return recovery_.exhausted; }
  [[nodiscard]] bool has_incomplete_record() const { return !dir.wal.empty() && dir.incomplete_after == dir.wal.back(); }
  size_t replayed() const { return recovery_.replayed; }
  [[nodiscard]] Lsn reported_position() const;  // understated until the local log is exhausted
  void look(model::LocalPg& out) const;
  [[nodiscard]] std::string summary() const;  // for people
  void measure_wal() { measured_ = true; }
  void forget_exit();
  bool exit_unexpected = false;
  bool exit_after_panic = false;
  bool told_to_stop = false;
  size_t visible_base() const { return visible_base_; }
  // After the log was replaced by a clone or rewind.
  void log_replaced();

 private:
  friend class World;
  struct Waiter {
    RecordId record;
    Lsn end;
    std::function<void(WriteResult)> reply;
  };
  void run(Duration delay, std::function<void()> fn);
  void append_copies(const Wal& from, size_t first, size_t last);
  // lifecycle (postgres.cpp)
  void become_primary();
  void enter_recovery();
  void finish_stop(std::function<void()> done, int tries);
  void server_ended();
  void postmaster_gone();
  void drop_clients();
  // transaction IDs (transactions.cpp)
  void recover_xids();
  void run_background_worker();
  // configuration and the startup process (postgres.cpp)
  void take_reload();
  void take_sync_flag();
  void obey();
  void prove_freeze();
  void advance_replay();
  [[nodiscard]] bool may_stream(const std::string& name, size_t next) const;
  void note_confirmed(const Connection& connection);
  // reading (postgres_reading.cpp, slots.cpp)
  void look_at_files(model::LocalPg& out) const;
  void look_at_senders(model::PgAnswers& answers) const;
  void look_at_slots(model::PgAnswers& answers) const;
  // replication (replication.cpp)
  void try_connect();
  void schedule_connect();
  void connect(int upstream);
  void pump();
  void pump(const std::shared_ptr<Connection>& connection);
  void deliver(const std::shared_ptr<Connection>& connection, const Wal& batch);
  void reply(const std::shared_ptr<Connection>& connection);
  void watch(const std::shared_ptr<Connection>& connection);
  void close_receiver();
  void close_all();
  void release(const Connection& connection);
  void release_to(Lsn end, int count);
  void acknowledge(RecordId record);
  void commit(std::function<void(WriteResult)> reply, std::function<void(RecordId)> written, Xid xid);
  void wait_for_standbys(RecordId record, std::function<void(WriteResult)> reply);

  World& world_;
  int member_;
  Phase phase_ = Phase::stopped;
  bool postmaster_ = false;
  uint64_t incarnation_ = 0;
  model::PgConfig loaded_;
  model::PgConfig obeyed_;  // what the startup process has taken
  bool measured_ = false;
  bool was_primary_ = false;
  bool killed_ = false;           // every process has received SIGKILL
  std::optional<Time> dying_at_;  // a kill is under way
  // standby
  std::shared_ptr<Connection> receiver_;
  struct Recovery {
    bool connecting = false;
    bool exhausted = false;
    size_t replayed = 0;
    Time replay_blocked_until{};
    bool outgrown = false;
    uint32_t target = 0;  // the newest timeline whose history file was found at the start
    std::string frozen_nonce;
  } recovery_;
  // primary
  bool sync_defined_ = false;
  bool sessions_ended_ = false;  // none is left from before the gate was closed
  Time checkpointer_busy_until_{};
  Time disk_hangs_until_{};
  int wait_for_disk_ = 0;
  std::vector<Waiter> waiters_;
  std::vector<std::shared_ptr<Connection>> senders_;
  Lsn released_;
  size_t visible_base_ = 0;
  int statements_ = 0;
  WallTime started_{};
  Xid next_xid_ = 0;
  std::set<Xid> open_xids_;
};

}  // namespace pgdba::sim
