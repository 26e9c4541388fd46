#include "pg/server/observe.h"

#include <fmt/format.h>
#include <sys/wait.h>

#include <algorithm>

#include "base/postgres_versions.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/archive/archive_queue.h"
#include "pg/config/start_settings.h"
#include "pg/conninfo.h"
#include "pg/server/answers.h"
#include "pg/server/data_dir_observer.h"
#include "pg/server/local_login.h"
#include "pg/server/log_tail.h"
#include "pg/server/processes.h"
#include "pg/server/stream_filter.h"
#include "pg/sql/logical_streams.h"
#include "pg/sql/subscriptions.h"
#include "pg/wal/history.h"
#include "pg/wal/probe_file.h"
#include "pg/wal/replay_timeline.h"

namespace pgdba::pg {

namespace {

using model::DataDir;
using model::LocalPg;
using model::PgProcess;

// A new connection costs far more than a query on one that is there. On a host whose processors are all busy one that is
// given up too early is begun again and again, and nothing is ever observed: so each further attempt has twice the time.
constexpr Duration kConnecting = 1s;
constexpr Duration kLongestConnecting = 8s;
constexpr Duration kReloadConfirmed = 50ms;  // the Server is at it, and its answer saves a new connection
constexpr Duration kRareThings = 2s;  // settings that wait for a restart

}  // namespace

struct Observer::Impl {
  explicit Impl(Server& s) : server(s), loop(s.loop()) {}

  Server& server;
  net::Loop& loop;
  std::map<std::string, std::string> members;  // name -> conn_url
  std::unique_ptr<net::PgConnection> db;
  bool in_other_database = false;  // see Server::connect()
  Duration connecting = kConnecting;
  std::string connection_generation;  // of the configuration with which this connection was forked
  bool fresh = false;                 // nothing was asked on it yet
  bool hba_taken = false;             // pg_hba.conf of that generation has no error

  struct Drained {
    Lsn receive, replay;
    bool operator==(const Drained&) const = default;
  };
  struct KnownTimeline {
    Drained at;
    uint32_t timeline = 0;
  };
  // These facts hold for one postmaster, and end with it.
  struct PostmasterFacts {
    bool exhausted = false;
    bool was_running = false;
    uint32_t received_timeline = 0;  // of the last walreceiver seen streaming
    StreamFilter stream;
    std::string proved_nonce;
    std::optional<Drained> drained;  // at these positions replay was seen to have nothing left to read
    std::optional<KnownTimeline> identified;
    std::optional<Drained> clean_tail;  // at these positions, there was neither an incomplete record nor a gap
    ProbeCalls calls_before;
    Lsn replay_before;
    BootTime rare_asked{};
    std::string rare_generation;
    std::map<std::string, model::ValueChange> pending_restart;
    Lsn redo_lsn;
    BootTime consumers_asked{};
    std::set<std::string> direct_slots;
    std::vector<model::Subscription> subscriptions;
  };
  uint64_t incarnation = 0;
  PostmasterFacts learned;

  DataDirObserver data_dir{server};
  std::string denied;  // the last logged reason for which PostgreSQL rejected the agent
  std::optional<bool> panicked;  // what the log said of the end of this incarnation
  uint64_t panicked_in = 0;
  int crashed_pid = 0;
  uint64_t parameter_changes = 0;  // calls of parameters_changed()
  uint64_t examined_changes = 0;   // those that learned.pending_restart reflects
  std::string not_archived;

  Task<void> read_processes(LocalPg& out);
  Task<void> read_log(LocalPg& out, BootTime deadline);
  Task<void> ask(LocalPg& out, BootTime deadline);
  Task<Result<RawAnswers>> query(BootTime deadline);
  Task<void> ask_rare_things(const std::string& generation, bool in_recovery, BootTime deadline);
  Task<void> describe_slots(model::PgAnswers& answers, BootTime deadline);
  Task<void> describe_subscriptions(RawAnswers& raw, BootTime deadline);
  Task<bool> outgrown(BootTime deadline);
  Task<std::optional<uint32_t>> replayed_timeline(Drained at, BootTime deadline);
  Task<void> conclude_standby(RawAnswers& raw, const std::optional<model::PgConfig>& loaded, const ProbeCalls& calls,
                              BootTime deadline);
  Task<void> check_wal_tail(RawAnswers& raw, BootTime deadline);
  std::string streaming_from(const RawAnswers& raw, const std::optional<model::PgConfig>& loaded) const;
  void forget_postmaster();
};

void Observer::Impl::forget_postmaster() {
  learned = {};
  db.reset();
}

Task<void> Observer::Impl::read_processes(LocalPg& out) {
  const Layout& layout = server.settings().layout;
  GuardStatus status = server.guard().status();
  auto file = read_postmaster_pid(layout);
  auto postmaster = living_postmaster(layout);
  out.guardian_alive = status.alive;
  bool ours =
      status.alive && status.state != GuardStatus::State::all_dead && status.state != GuardStatus::State::refused;
  if (status.state != GuardStatus::State::none) out.incarnation = status.incarnation;
  bool ready = file && file->status == "ready";
  if (ours) {
    out.all_dead = false;
    bool ending =
        status.state == GuardStatus::State::killing || status.told_to_stop || (file && file->status == "stopping");
    out.process = ending ? PgProcess::stopping : ready && postmaster ? PgProcess::running : PgProcess::starting;
  } else if (postmaster && !os::target_exists(layout.unusable_mark())) {  // with the mark, it is part of a job or a leftover
    // Nobody watches it: started by hand, or its guardian was killed and it is about to end.
    out.all_dead = false;
    if (*postmaster != status.postmaster_pid)
      out.incarnation = (uint64_t{1} << 63) | static_cast<uint64_t>(*postmaster);
    out.process = file && file->status == "stopping" ? PgProcess::stopping
                  : ready                            ? PgProcess::running
                                                     : PgProcess::starting;
  } else {
    out.process = PgProcess::stopped;
    // The guardian's proof, unless somebody has left a postmaster.pid since; else what we can see ourselves.
    out.all_dead = status.state == GuardStatus::State::all_dead && !file;
    if (!out.all_dead) out.all_dead = co_await server.bury_orphans();
  }
  bool was_started = status.state != GuardStatus::State::none && status.postmaster_pid != 0;
  if (out.process == PgProcess::stopped && was_started) out.exit_unexpected = !status.told_to_stop;
}

// A PANIC counts whoever stopped what came after it, and in whose life: only a shutdown record takes it back (H4).
Task<void> Observer::Impl::read_log(LocalPg& out, BootTime deadline) {
  if (out.process != PgProcess::stopped) panicked.reset();
  if (out.process == PgProcess::running) learned.was_running = true;
  if (out.process != PgProcess::stopped || out.data != DataDir::present) co_return;
  const bool clean = out.control && (out.control->state == model::ControlState::shut_down ||
                                     out.control->state == model::ControlState::shut_down_in_recovery);
  if (clean) co_return;
  if (panicked_in != out.incarnation || !panicked) {
    auto found = std::make_shared<std::pair<bool, int>>();
    std::function<Result<void>()> read = [found, layout = server.settings().layout, log = server.settings().log_file]() -> Result<void> {
      *found = {log_says_panic(layout, log), crashed_process(layout, log)};
      return {};
    };
    auto done = co_await net::with_deadline(loop, loop.offload(read), deadline);
    if (!done) {
      out.all_dead = false;  // nothing is started, handed over or measured before this is known
      co_return;
    }
    std::tie(panicked, crashed_pid) = *found;
    // After the crash of a child, the postmaster exits with code 1, wherever its log goes.
    const int status = server.guard().status().exit_status.value_or(0);
    if (crashed_pid == 0 && learned.was_running && WIFEXITED(status) && WEXITSTATUS(status) == 1) crashed_pid = -1;
    panicked_in = out.incarnation;
  }
  out.exit_after_panic = *panicked;
  out.crashed_pid = crashed_pid;
}

Task<Result<RawAnswers>> Observer::Impl::query(BootTime deadline) {
  if (!db || !db->is_open()) {
    deadline = std::max(deadline, loop.after(connecting));
    connecting = std::min(connecting * 2, kLongestConnecting);
    db = std::make_unique<net::PgConnection>(loop);
    net::PgTarget target = server.local_target("pgdba");
    std::erase_if(target.settings, [](const auto& setting) { return setting.first == "synchronous_commit"; });
    auto open = co_await server.connect(*db, std::move(target), deadline);
    in_other_database = server.uses_other_database();
    if (!open) {
      db.reset();
      co_return std::unexpected(open.error());
    }
    // Planned once: planning it takes longer than running it.
    auto prepared = co_await db->query(
        "PREPARE observe AS " + observation_query(server.install().major(), server.settings()), {}, deadline);
    if (!prepared) {
      db.reset();
      co_return std::unexpected(prepared.error());
    }
    fresh = true;
  }
  BootTime asked_at = loop.now();
  auto rows = co_await db->query("EXECUTE observe", {}, deadline);
  if (!rows) {
    db.reset();
    co_return std::unexpected(rows.error());
  }
  connecting = kConnecting;
  auto raw = read_answers(*rows, asked_at, db->server_version());
  if (!raw) co_return fail(Errc::bug, "the monitoring query returned no row");
  if (fresh) {
    fresh = false;
    connection_generation = raw->generation;
    auto wrong =
        co_await db->query("SELECT count(*) AS wrong FROM pg_hba_file_rules WHERE error IS NOT NULL", {}, deadline);
    hba_taken = wrong && wrong->integer(0, "wrong") == 0;
  }
  co_return std::move(*raw);
}

Task<std::optional<uint32_t>> Observer::Impl::replayed_timeline(Drained at, BootTime deadline) {
  if (learned.identified && learned.identified->at == at) co_return learned.identified->timeline;
  auto timeline = co_await timeline_of_replay(server, learned.received_timeline, at.replay, deadline);
  if (timeline) learned.identified = KnownTimeline{at, *timeline};
  co_return timeline;
}

std::string Observer::Impl::streaming_from(const RawAnswers& raw, const std::optional<model::PgConfig>& loaded) const {
  if (!raw.receiver_streams) return {};
  HostPort sender{raw.sender_host, raw.sender_port};
  auto is_sender = [&](const std::string& url) {
    auto at = parse_conn_url(url);
    return at && *at == sender;
  };
  if (loaded && !loaded->upstream_member.empty() && is_sender(loaded->upstream_conn_url))
    return loaded->upstream_member;
  for (const auto& [name, url] : members) {
    if (is_sender(url)) return name;
  }
  return {};
}

Task<void> Observer::Impl::conclude_standby(RawAnswers& raw, const std::optional<model::PgConfig>& loaded,
                                            const ProbeCalls& calls, BootTime deadline) {
  model::PgAnswers& answers = raw.answers;
  // A walreceiver is started only after the startup process found nothing more on disk, and it waits for the retry
  // interval only after that, too. Both hold as long as this postmaster lives.
  const bool waits = raw.startup_wait == "RecoveryRetrieveRetryInterval";
  learned.exhausted = learned.exhausted || raw.receive_lsn.valid() || raw.has_walreceiver || waits;
  Drained at{raw.receive_lsn, answers.replay_lsn};
  if (raw.has_walreceiver) {
    learned.drained.reset();
  } else if (waits) {
    learned.drained = at;
  }
  if (raw.receiver_streams && answers.streaming_timeline != 0) learned.received_timeline = answers.streaming_timeline;

  const bool restored = answers.has_archive && !raw.receiver_streams && answers.replay_lsn > raw.receive_lsn;  // perhaps on a later timeline
  answers.wal_exhausted = learned.exhausted;
  answers.recovery_active = !waits;
  answers.starved = learned.drained && *learned.drained == at && !answers.replay_delayed;
  if (learned.drained && *learned.drained == at) {
    // What was received beyond this is no whole record.
    answers.flush_lsn = answers.replay_lsn;
    auto timeline = co_await replayed_timeline(at, deadline);
    answers.timeline = timeline.value_or(0);
  } else if (learned.received_timeline != 0 && !restored) {
    answers.timeline = timeline_at(data_dir.files().histories->all, learned.received_timeline, answers.flush_lsn);
  } else if (learned.exhausted && raw.receive_lsn <= answers.replay_lsn) {
    auto timeline = co_await replayed_timeline(at, deadline);
    answers.timeline = timeline.value_or(0);
  } else {
    // Received by a walreceiver that we never saw, not replayed yet: its timeline is not known until it is.
    answers.wal_exhausted = false;
  }
  if (answers.timeline == 0) answers.wal_exhausted = false;
  if (answers.timeline == 0 && learned.received_timeline != 0) answers.timeline = learned.received_timeline;

  const bool frozen = loaded && loaded->upstream == model::PgConfig::Upstream::frozen && !loaded->freeze_nonce.empty();
  if (!frozen || loaded->freeze_nonce != learned.proved_nonce) learned.proved_nonce.clear();
  if (frozen && learned.proved_nonce.empty() && pg_has(server.install().major(), PgFeature::restore_command_reload) && !raw.has_walreceiver && calls.repeated >= 2) {
    // Two calls for one segment (4.3: not one), read before the query was sent, show that the startup process has taken the configuration, at which it
    // ends the walreceiver. If it then waits for the retry interval it has since found nothing more on disk and nobody
    // to stream from. So do two more calls for the same segment between two readings without any movement.
    bool came_back = calls.segment == learned.calls_before.segment && calls.repeated >= learned.calls_before.repeated + 2 &&
                     learned.replay_before == answers.replay_lsn;
    if (waits || came_back) learned.proved_nonce = loaded->freeze_nonce;
  }
  learned.calls_before = calls;
  learned.replay_before = answers.replay_lsn;
  answers.frozen_nonce = learned.proved_nonce;
}

// R7: WAL beyond a gap does not count. A voter with a gap has no position, so it is stopped, measured and marked.
Task<void> Observer::Impl::check_wal_tail(RawAnswers& raw, BootTime deadline) {
  model::PgAnswers& answers = raw.answers;
  const FileFacts& files = data_dir.files();
  const Drained at{raw.receive_lsn, answers.replay_lsn};
  const bool at_fork = std::ranges::any_of(files.histories->starts, [&](const auto& start) { return start.second == at.replay; });
  if (answers.timeline == 0 || (raw.receiver_streams && !at_fork) || learned.clean_tail == at) co_return;
  const model::Position end{0, timeline_at(files.histories->all, answers.timeline, at.replay), at.replay};
  const auto tail = co_await data_dir.wal_tail(end, deadline);
  if (!tail) {
    answers.wal_exhausted = false;
    co_return;
  }
  answers.incomplete_record = tail->incomplete_record;
  if (tail->beyond_gap.empty()) {
    if (!tail->incomplete_record && !answers.has_archive) learned.clean_tail = at;  // a restored file changes neither position
    co_return;
  }
  const bool frozen = !answers.frozen_nonce.empty();
  if (!frozen && !(at_fork && tail->incomplete_record)) co_return;  // replay may only be behind
  answers.flush_lsn = answers.written_lsn = end.lsn;
  answers.timeline = end.timeline;
  if (frozen && !files.novote) answers.wal_exhausted = false;
}

// Of a paused replay: whether it waits for greater settings. pg_control has the primary's since the record was read that raised them.
Task<bool> Observer::Impl::outgrown(BootTime deadline) {
  if (data_dir.control() == nullptr || !db) co_return false;
  auto rows = co_await db->query("SELECT name, setting FROM pg_settings", {}, deadline);
  if (!rows) co_return false;
  std::map<std::string, std::string> running;
  for (size_t i = 0; i < rows->size(); ++i) {
    std::string name(rows->text(i, "name").value_or(""));
    if (is_bounded_by_primary(name)) running[name] = rows->text(i, "setting").value_or("");
  }
  co_return !start_settings(running, *data_dir.control(), {}, false).raised.empty();
}

Task<void> Observer::Impl::ask_rare_things(const std::string& generation, bool in_recovery, BootTime deadline) {
  // The postmaster signals its backends one at a time, so this one can lag behind a confirmed reload.
  const bool reloaded = server.confirmed_generation().empty() || generation == server.confirmed_generation();
  const uint64_t changes = reloaded ? parameter_changes : examined_changes;
  const bool source_changed = generation != learned.rare_generation && !pg_has(server.install().major(), PgFeature::restore_command_reload);
  if ((loop.now() < learned.rare_asked + kRareThings && changes == examined_changes && !source_changed) || !db) co_return;
  auto rows = co_await db->query(std::string(kPendingRestart), {}, deadline);
  if (!rows) {
    db.reset();
    co_return;
  }
  learned.rare_asked = loop.now();
  learned.rare_generation = generation;
  learned.pending_restart = read_pending_restart(*rows);
  examined_changes = changes;
  auto redo = co_await db->query("SELECT redo_lsn FROM pg_control_checkpoint()", {}, deadline);
  if (!redo) {
    db.reset();
    co_return;
  }
  learned.redo_lsn = redo->lsn(0, "redo_lsn").value_or(Lsn{});
  not_archived.clear();
  if (!in_recovery) {
    auto failed = co_await db->query(kFailingSegmentQuery, {}, deadline);
    if (failed && !failed->empty()) not_archived = failed->text(0, "last_failed_wal").value_or("");
  }
}

Task<void> Observer::Impl::describe_slots(model::PgAnswers& answers, BootTime deadline) {
  const auto is_read = [](const model::Slot& slot) { return slot.kind.logical && slot.active; };
  if (answers.in_recovery || std::ranges::none_of(answers.slots, is_read)) {
    learned.direct_slots.clear();
  } else if (db && loop.now() >= learned.consumers_asked + kRareThings) {  // reading pg_locks briefly blocks all locking
    learned.consumers_asked = loop.now();
    if (auto direct = co_await find_direct_consumers(*db, deadline)) learned.direct_slots = std::move(*direct);
  }
  const FileFacts& files = data_dir.files();
  answers.vanished_slots = files.made_slots;
  answers.vanished_slots.insert_range(files.adopted_slots);
  for (model::Slot& slot : answers.slots) {
    slot.made = files.made_slots.contains(slot.name);
    slot.adopted = files.adopted_slots.contains(slot.name);
    slot.direct = slot.active && learned.direct_slots.contains(slot.name);
    answers.vanished_slots.erase(slot.name);
  }
}

Task<void> Observer::Impl::describe_subscriptions(RawAnswers& raw, BootTime deadline) {
  if (!raw.has_subscriptions) learned.subscriptions.clear();
  if (raw.has_subscriptions && db) {
    if (auto found = co_await read_subscriptions(*db, deadline)) learned.subscriptions = std::move(*found);
  }
  raw.answers.subscriptions = learned.subscriptions;
}

Task<void> Observer::Impl::ask(LocalPg& out, BootTime deadline) {
  const Layout& layout = server.settings().layout;
  std::string nonce =
      out.on_disk.upstream == model::PgConfig::Upstream::frozen ? out.on_disk.freeze_nonce : std::string();
  ProbeCalls calls = read_probe_calls(layout, nonce);
  auto raw = co_await query(deadline);
  if (raw && raw->generation != connection_generation && raw->generation == server.signalled_generation()) {
    const BootTime patience = std::min(deadline, loop.after(kReloadConfirmed));
    while (server.confirmed_generation().empty() && loop.now() < patience) co_await loop.sleep_for(1ms);
  }
  if (raw && raw->generation != connection_generation && raw->generation == server.confirmed_generation()) {
    connection_generation = raw->generation;  // the Server has looked already
    hba_taken = true;
  }
  if (raw && raw->generation != connection_generation) {
    // Reloaded since this connection was made: only a new one tells whether pg_hba.conf was taken as well.
    db.reset();
    calls = read_probe_calls(layout, nonce);
    raw = co_await query(deadline);
  }
  if (!raw) {
    out.query_timed_out = raw.error().code == Errc::timeout;
    // Without a word here there would just be no leader, for no reason that anybody can see.
    out.access_refused = is_access_refusal(raw.error());
    if (out.access_refused && denied != raw.error().text) {
      denied = raw.error().text;
      log::error("pg", "PostgreSQL rejects the agent's connection, so the agent cannot manage this node: {}", denied);
    }
    co_return;
  }
  denied.clear();
  auto loaded = loaded_config(*raw);
  if (loaded && !hba_taken) loaded->gate_closed = false;
  const int receiver = raw->receiver_streams ? raw->answers.receiver_pid : 0;
  raw->receiver_streams = learned.stream.is_streaming(receiver, raw->receiver_has_written, loop.now());
  if (!raw->receiver_streams) raw->answers.streaming_timeline = 0;
  raw->answers.streaming_from = streaming_from(*raw, loaded);
  if (raw->answers.in_recovery) {
    if (loaded && loaded->freeze_nonce != nonce) calls = {};
    co_await conclude_standby(*raw, loaded, calls, deadline);
    co_await check_wal_tail(*raw, deadline);
    trim_probe_file(layout);
  } else {
    // A postmaster that was a standby before keeps none of a standby's facts.
    learned.exhausted = true;
    learned.proved_nonce.clear();
    learned.drained.reset();
    learned.received_timeline = 0;
    for (const History& history : data_dir.files().histories->all) {
      if (history.timeline == raw->answers.timeline) raw->answers.timeline_ends = history.ends;
    }
  }
  co_await describe_slots(raw->answers, deadline);
  co_await describe_subscriptions(*raw, deadline);
  if (raw->answers.replay_paused) raw->answers.outgrown = co_await outgrown(deadline);
  co_await ask_rare_things(raw->generation, raw->answers.in_recovery, deadline);
  raw->answers.not_archived = not_archived;
  raw->answers.pending_restart = learned.pending_restart;
  const auto restore = learned.pending_restart.find("restore_command");
  raw->answers.archive_needs_restart = restore != learned.pending_restart.end() && !restore->second.new_value.empty();
  raw->answers.redo_lsn = learned.redo_lsn;
  if (in_other_database) {
    raw->answers.pooler_auth_present = true;  // it cannot be checked or created from here
    db.reset();
  }
  out.loaded = loaded;
  out.answers = std::move(raw->answers);
}

Observer::Observer(Server& server) : impl_(std::make_unique<Impl>(server)) {}
Observer::~Observer() = default;

void Observer::parameters_changed() { ++impl_->parameter_changes; }

uint64_t Observer::wal_segment_size() const { return impl_->data_dir.control() != nullptr ? impl_->data_dir.control()->segment_size : 0; }

void Observer::set_members(std::map<std::string, std::string> conn_url_by_name) {
  impl_->members = std::move(conn_url_by_name);
}

Task<LocalPg> Observer::observe(BootTime deadline) {
  Impl& it = *impl_;
  LocalPg out;
  out.measured_at = it.loop.now();
  const int start = it.server.start_count();
  co_await it.read_processes(out);
  if (out.incarnation != it.incarnation) {
    it.forget_postmaster();
    it.incarnation = out.incarnation;
  }
  if (out.process == PgProcess::stopped) it.db.reset();
  const bool was_measured = it.server.wal_end().has_value();
  co_await it.data_dir.read(out, deadline);
  co_await it.read_log(out, deadline);
  // The mark of a copy says nothing of a PANIC, which wants one of its own (H4).
  if (out.exit_after_panic && out.fresh_copy) out.novote = out.fresh_copy = false;
  if (out.process == PgProcess::stopped) {
    if (was_measured) out.wal_end = it.server.wal_end();  // a measurement can set novote, which must be seen with it
  } else if (out.process == PgProcess::stopping) {
    out.wal_end = it.server.wal_end();  // of a primary that has written its shutdown record
  } else if (out.process == PgProcess::running) {
    co_await it.ask(out, deadline);
    out.pending_restart_outdated = it.examined_changes != it.parameter_changes;
    if (out.answers && !out.answers->in_recovery && !out.standby_signal) it.server.put_signal_back(start);
  }
  co_return out;
}

}  // namespace pgdba::pg
