#include "agent/local_pg.h"

#include <fmt/format.h>

#include <algorithm>

#include "net/log.h"
#include "net/process.h"
#include "os/durable.h"
#include "pg/archive/unreplayed_wal.h"
#include "pg/datadir/failed_bootstrap.h"
#include "pg/datadir/marks.h"
#include "pg/datadir/newcomer.h"
#include "pg/server/processes.h"
#include "pg/sql/logical_streams.h"
#include "pg/sql/slots.h"
#include "pg/wal/fork_segment.h"
#include "pg/wal/history.h"
#include "pg/wal/incomplete_record.h"

namespace pgdba::agent {

namespace {

using Outcome = ha::Completion::Outcome;

constexpr std::string_view kPostgresLog = "postgres";

// How long each kind of work may take. An immediate stop breaks off whatever waits for PostgreSQL, so these bound only
// what nobody is in a hurry for.
constexpr Duration kQuick = 5s;
constexpr Duration kSlow = 10min;
constexpr Duration kJob = 48h;
constexpr Duration kBootstrapJob = 30 * 24h;  // includes a recovery that may wait for the operator
constexpr Duration kDying = 60s;   // after a kill, until the kernel has let go of everything
constexpr Duration kArchiving = 30s;  // for WAL that waits when a primary has shut down; then this agent archives the rest
constexpr Duration kFirstCommits = 100ms;  // of clients who have waited for a promotion; its checkpoint comes after them
constexpr Duration kReading = 1s;  // then the reading says that the server does not answer

}  // namespace

LocalPg::LocalPg(net::Loop& loop, pg::Settings settings, std::vector<std::string> bootstrap_hba, std::function<void()> observed)
    : loop_(loop),
      client_({.page = settings.layout.guardian_page()}),
      guard_(client_),
      server_(loop, std::move(settings), guard_),
      observer_(server_),
      archiver_(server_),
      bootstrap_hba_(std::move(bootstrap_hba)),
      observed_(std::move(observed)),
      due_(loop),
      new_process_(loop) {}

Result<void> LocalPg::prepare() {
  // Other data lay here before. Its configuration, rendered again, would make the newcomer a member without a cluster.
  if (const pg::Layout& here = settings().layout; pg::data_dir_major(here.data_dir) != 0 && !pg::has_record(here) && !os::target_exists(here.postmaster_pid())) {
    if (auto removed = os::remove_durably(here.ha_conf()); !removed) return removed;
  }
  if (auto prepared = server_.prepare(); !prepared) return prepared;
  auto adopted = client_.adopt();
  if (!adopted) return std::unexpected(std::move(adopted.error()).context("while looking for a guardian"));
  if (*adopted) log::info(kPostgresLog, "adopted the guardian of an earlier agent pid={}", client_.status().guardian_pid);
  note_failed_bootstrap();
  auto record = pg::read_freeze_record(server_.settings().layout);
  if (record) {
    freeze_record_ = *record;
  } else {
    // It is there, so this member may have promised to acknowledge nobody; what exactly, only etcd can tell.
    log::error(kPostgresLog, "the freeze record cannot be read, so this member counts as frozen: {}", record.error().text);
    freeze_record_ = model::FreezeRecord{};
  }
  return {};
}

void LocalPg::note_failed_bootstrap() { failed_bootstrap_ = pg::failed_bootstrap(server_.settings().layout).value_or(""); }

void LocalPg::leave_failed_bootstrap() {
  if (failed_bootstrap_.empty()) return;
  auto now = pg::set_aside(server_.settings().layout);
  if (!now) {
    log::error(kPostgresLog, "could not clean up after the failed bootstrap: {}", now.error().text);
  } else if (!now->empty()) {
    log::info(kPostgresLog, "the data of the failed bootstrap is kept in {}", *now);
  }
}

Task<void> LocalPg::watch() {
  net::Job exits = loop_.start(watch_exits(), "postgres exits");
  net::Job receiver = loop_.start(watch_receiver(), "walreceiver");
  net::Job archiving = loop_.start(archiver_.run(), "archive");
  BootTime last_alive = loop_.now(), last_steady = last_alive;
  for (;;) {
    // Each reading of a stopped server scans /proc, so one that stays down is polled less often.
    // So is one that is slow to start or stop.
    const Duration shortest = loop_.now() > last_alive + 1s ? 100ms : loop_.now() > last_steady + 1s ? 50ms : 0ms;
    const Duration interval = std::max(every_, shortest);
    if (!wanted_) co_await due_.wait_until(reading_.measured_at + interval);
    wanted_ = false;
    reading_ = co_await observer_.observe(loop_.after(kReading));
    if (reading_.process == model::PgProcess::starting && reading_.on_disk.upstream == model::PgConfig::Upstream::remote &&
        reading_.on_disk.upstream_conn_url.empty())
      reading_.restore_command_pid = pg::restore_command_pid(server_.settings().layout);
    if (!reading_.all_dead) last_alive = loop_.now();
    if (reading_.process == model::PgProcess::running || reading_.process == model::PgProcess::stopped)
      last_steady = loop_.now();
    if (reading_.answers && !reading_.answers->streaming_from.empty() && !reading_.novote) methods_tried_ = false;
    judge_newcomer();
    reading_.bootstrap_failed = failed_bootstrap_;
    new_process_.notify();
    observed_();
  }
}

// What a server that somebody else has started still needs, for the core and for people.
void LocalPg::judge_newcomer() {
  model::Newcomer& newcomer = reading_.newcomer;
  newcomer.obstacle = pg::port_obstacle(newcomer, server_.inputs().port);
  if (!newcomer.started_elsewhere || newcomer.unclaimed || !reading_.answers) return;
  reading_.answers->pending_restart.insert(waits_for_restart_.begin(), waits_for_restart_.end());
  reading_.answers->pending_restart["guardian"] = {"attached to a server started outside pgdba", "starts the server, which exits with it"};
}

Task<Result<bool>> LocalPg::attend() {
  auto lacks = co_await pg::attend(server_, loop_.after(kQuick));
  if (!lacks) co_return std::unexpected(std::move(lacks.error()));
  for (const std::string& what : lacks->lacks) log::warning(kPostgresLog, "{}", what);
  waits_for_restart_ = std::move(lacks->waits);
  co_return true;
}

void LocalPg::observe_now() {
  wanted_ = true;
  due_.notify();
}

void LocalPg::observe_every(Duration every) {
  every = std::max<Duration>(every, 5ms);
  if (every == every_) return;
  const bool sooner = every < every_;
  every_ = every;
  if (sooner) due_.notify();
}

// The postmaster's end, and the guardian's (all is dead then), are seen by pidfd at once and not at the next reading.
Task<void> LocalPg::watch_exits() {
  for (;;) {
    const guardian::Status status = client_.status();
    const pid_t pid = status.postmaster_alive ? status.postmaster_pid : status.guardian_alive ? status.guardian_pid : 0;
    if (pid == 0) {
      co_await new_process_.wait_for(10min);
      continue;
    }
    auto process = net::ProcessWatch::open(loop_, pid);
    if (!process) {
      co_await loop_.sleep_for(20ms);
      continue;
    }
    const bool ended = co_await (*process)->exited(loop_.after(10min));
    if (ended) observe_now();
  }
}

// A primary that is gone takes its standbys' walreceivers with it: that is when they first hear of it.
Task<void> LocalPg::watch_receiver() {
  pid_t ended = 0;
  for (;;) {
    const pid_t pid = reading_.answers ? reading_.answers->receiver_pid : 0;
    if (pid == 0 || pid == ended) {
      co_await new_process_.wait_for(10min);
      continue;
    }
    auto process = net::ProcessWatch::open(loop_, pid);
    if (process && !co_await (*process)->exited(loop_.after(10min))) continue;
    ended = pid;
    observe_now();
  }
}

void LocalPg::set_deadline(const ha::SetDeadline& set) {
  client_.set_deadline(set.deadline, {.lease = set.lease, .leader_mod = set.leader_mod, .term = set.term});
}

ha::GuardianPage LocalPg::page() const {
  const guardian::Status status = client_.status();
  ha::GuardianPage page;
  if (!status.page_found) return page;
  page.guardian_alive = status.guardian_alive;
  page.deadline = status.deadline;
  page.lease = status.owner.lease;
  page.leader_mod = status.owner.leader_mod;
  page.term = status.owner.term;
  return page;
}

std::optional<model::LocalPg> LocalPg::guarded_primary() const {
  const pg::GuardStatus status = guard_.status();
  const bool runs = status.alive && status.state == pg::GuardStatus::State::running && !status.told_to_stop;
  if (!runs || !page().deadline) return std::nullopt;
  model::LocalPg out;
  out.process = model::PgProcess::running;
  out.guardian_alive = true;
  out.all_dead = false;
  out.incarnation = status.incarnation;
  return out;
}

Task<Result<void>> LocalPg::checkpoint(bool before_hand_over) {
  if (before_hand_over && check_before_hand_over) co_await check_before_hand_over();
  if (before_hand_over) (void)co_await pg::begin_segment(server_, loop_.after(kReading));  // without it the hand-over is only slower
  else co_await loop_.sleep_for(kFirstCommits);
  auto done = co_await server_.checkpoint(loop_.after(kSlow));
  if (before_hand_over && check_after_checkpoint) co_await check_after_checkpoint();
  co_return done;
}

Task<Result<ha::UpstreamHistory>> LocalPg::fetch_history(std::string from, std::string conn_url, Lsn next, BootTime deadline) {
  ha::UpstreamHistory history;
  history.from = std::move(from);
  history.asked_at = loop_.now();
  auto answer = co_await pg::fetch_history(server_, conn_url, deadline, unmarked_timelines_[conn_url]);
  const bool unmarked = answer && answer->marks.empty() && history.from == model::kRemotePrimary;
  unmarked_timelines_[conn_url] = unmarked ? answer->timeline : 0;
  if (!answer) co_return std::unexpected(std::move(answer.error()));
  if (next != Lsn{}) {
    auto removed = co_await pg::has_removed(server_, conn_url, next, deadline);
    // A remote primary may admit only replication connections.
    if (!removed && history.from != model::kRemotePrimary) co_return std::unexpected(std::move(removed.error()));
    history.next = next;
    history.removed = removed.value_or(false);
  }
  history.system_id = answer->system_id;
  history.term = answer->term;
  history.timeline = answer->timeline;
  history.flush_lsn = answer->flush_lsn;
  history.ends = std::move(answer->ends);
  history.marks = std::move(answer->marks);
  history.in_recovery = answer->in_recovery;
  co_return history;
}

Task<Result<std::vector<model::StartRecord>>> LocalPg::find_starts(model::StartSearch search) {
  const uint64_t segment_size = observer_.wal_segment_size();
  if (segment_size == 0) co_return fail(Errc::unavailable, "could not read pg_control");
  std::function<Result<std::vector<model::StartRecord>>()> find = [layout = settings().layout, segment_size, search, promotion = server_.promotion()] {
    return pg::find_start_records(layout, segment_size, search, promotion);
  };
  co_return co_await net::with_deadline(loop_, loop_.offload(find), loop_.after(kQuick));
}

Task<ha::Completion> LocalPg::carry_out(ha::Body body) {
  ha::Completion completion;
  completion.sent_at = loop_.now();
  Result<bool> result = co_await perform(std::move(body));
  completion.answered_at = loop_.now();
  if (result) {
    completion.outcome = Outcome::done;
    completion.succeeded = *result;
  } else {
    completion.outcome = Outcome::failed;
    completion.text = std::move(result.error().text);
  }
  observe_now();
  co_return completion;
}

Task<ha::Completion> LocalPg::render_again() {
  // Only what this agent's own file says is written again: of other files nothing safe can be made.
  const bool on_its_own = reading_.newcomer.started_elsewhere && !reading_.newcomer.unclaimed;
  auto written = on_its_own ? pg::config_applied_elsewhere(server_.settings().layout) : pg::read_ha_config(server_.settings().layout);
  if (!written) {
    ha::Completion nothing;
    nothing.sent_at = nothing.answered_at = loop_.now();
    // Without a file of ours there is none to render: the first one gets the newest parameters.
    nothing.outcome = written.error().code == Errc::not_found ? Outcome::done : Outcome::failed;
    nothing.text = std::move(written.error().text);
    co_return nothing;
  }
  ha::ApplyConfig again;
  again.config = std::move(*written);
  ha::Body body = std::move(again);
  ha::Completion completion = co_await carry_out(std::move(body));
  observer_.parameters_changed();
  co_return completion;
}

namespace {

Result<bool> as_bool(Result<void> result) {
  if (!result) return std::unexpected(std::move(result.error()));
  return true;
}

}  // namespace

Task<Result<bool>> LocalPg::durably(std::function<Result<void>()> function) {
  co_return as_bool(co_await loop_.offload<Result<void>>(std::move(function)));
}

Task<Result<bool>> LocalPg::create_users() {
  const pg::Layout& layout = server_.settings().layout;
  const pg::FirstData first = pg::first_data(layout);
  const bool after_initdb = first == pg::FirstData::initdb || first == pg::FirstData::old_initdb;
  auto created = co_await pg::create_users(server_, after_initdb, loop_.after(kSlow));
  if (!created) note_failed_bootstrap();
  if (!created) co_return std::unexpected(std::move(created.error()));
  std::function<Result<void>()> done = [layout] { return pg::clear_first_data(layout); };
  co_return co_await durably(std::move(done));
}

Task<Result<bool>> LocalPg::init_db() {
  auto made = co_await pg::init_db(server_, &progress_, loop_.after(kBootstrapJob));
  if (!made) {
    // initdb itself refused, or the folder holds something else: the next attempt would say the same.
    if (made.error().code == Errc::invalid || made.error().code == Errc::denied) {
      std::function<Result<void>()> mark = [layout = server_.settings().layout, why = made.error().text] { return pg::mark_failed_bootstrap(layout, why); };
      if (co_await durably(std::move(mark))) note_failed_bootstrap();
    }
    co_return std::unexpected(std::move(made.error()));
  }
  std::function<Result<void>()> finish = [layout = server_.settings().layout, lines = bootstrap_hba_]() -> Result<void> {
    // pg/ keeps what initdb wrote there only when no pg_hba is configured, which is Patroni's condition for these lines.
    const std::string base = layout.in_data("pg_hba.base.conf");
    if (!lines.empty() && os::target_exists(base)) {
      auto text = os::read_data_file(base);
      if (!text) return std::unexpected(std::move(text.error()));
      for (const std::string& line : lines) *text += line + "\n";
      if (auto written = os::write_durably(base, *text); !written) return written;
    }
    return pg::mark_first_data(layout, true);
  };
  co_return co_await durably(std::move(finish));
}

Task<Result<bool>> LocalPg::sync_slots(ha::SyncSlots wanted) {
  pg::SlotWork work;
  work.drop = std::move(wanted.drop);
  work.make = std::move(wanted.make);
  work.advance = std::move(wanted.advance);
  work.adopt = std::move(wanted.adopt);
  work.forget = std::move(wanted.forget);
  co_return as_bool(co_await pg::sync_slots(server_, std::move(work), loop_.after(kQuick)));
}

Task<Result<void>> LocalPg::tend_logical_slots(ha::TendLogicalSlots wanted) {
  co_return co_await pg::tend_logical_slots(server_, std::move(wanted.make), std::move(wanted.advance), loop_.after(kSlow));
}

Task<Result<bool>> LocalPg::apply(ha::ApplyConfig wanted) {
  auto applied = co_await server_.apply(wanted.config, loop_.after(kQuick));
  if (!applied) co_return std::unexpected(std::move(applied.error()));
  for (const std::string& warning : applied->warnings) {
    if (std::find(warned_.begin(), warned_.end(), warning) == warned_.end()) log::warning(kPostgresLog, "{}", warning);
  }
  warned_ = std::move(applied->warnings);
  if (reading_.newcomer.started_elsewhere && client_.status().guardian_alive) {
    // Each agent renders the files when it starts, so one that has adopted the guardian knows what waits as well.
    auto lacks = co_await pg::shortcomings(server_, loop_.after(kQuick));
    if (lacks) waits_for_restart_ = std::move(lacks->waits);
  }
  co_return true;
}

Task<Result<bool>> LocalPg::start(ha::StartPg wanted) {
  if (wanted.as_primary) {
    std::function<Result<void>()> done = [layout = server_.settings().layout] { return pg::brought_in(layout); };
    if (auto noted = co_await durably(std::move(done)); !noted) co_return noted;
  } else if (auto hidden = co_await pg::hide_incomplete_record(server_, reading_.on_disk); !hidden) {
    co_return as_bool(std::move(hidden));
  }
  if (!wanted.as_primary) co_await archiver_.archive_demoted_wal();
  co_return as_bool(co_await server_.start(wanted.as_primary, loop_.after(server_.settings().start_timeout)));
}

Task<Result<bool>> LocalPg::stop(ha::StopPg wanted) {
  const bool fast = wanted.mode == ha::StopPg::Mode::fast;
  const auto mode = fast ? pg::Server::StopMode::fast : pg::Server::StopMode::immediate;
  if (fast && before_fast_stop) co_await before_fast_stop();
  pg::LogicalSenders senders;
  if (fast && reading_.answers && std::ranges::any_of(reading_.answers->slots, [](const model::Slot& slot) { return slot.kind.logical; }))
    senders = co_await pg::find_logical_senders(server_, loop_.after(kReading));
  net::Job ending = loop_.start(pg::end_logical_senders(loop_, std::move(senders)), "logical senders");
  const BootTime deadline = loop_.after(wanted.budget + kArchiving + kDying);
  auto stopped = co_await server_.stop(mode, wanted.budget, deadline, kArchiving);
  co_await ending.stop();
  // After a planned stop the next question is where the shutdown record ends; without an answer the core asks again.
  if (stopped && fast && !server_.wal_end()) (void)co_await server_.measure_wal(loop_.after(kQuick));
  co_return as_bool(std::move(stopped));
}

std::function<Result<void>()> LocalPg::note_of(const ha::Body& body) const {
  const pg::Layout& layout = server_.settings().layout;
  if (const auto* a = std::get_if<ha::WriteFreezeRecord>(&body)) {
    return [layout, record = a->record] { return pg::write_freeze_record(layout, record); };
  }
  if (std::holds_alternative<ha::ClearFreezeRecord>(body)) return [layout] { return pg::clear_freeze_record(layout); };
  if (const auto* a = std::get_if<ha::RecordTimeline>(&body)) {
    return [layout, it = *a, found = reading_.newcomer.unclaimed, runs = reading_.newcomer.started_elsewhere]() -> Result<void> {
      if (found) {
        if (auto marked = pg::mark_first_data(layout, false); !marked) return marked;
      }
      if (auto recorded = pg::record_timeline(layout, it.timeline, it.nonce); !recorded) return recorded;
      return runs ? pg::brought_in(layout) : Result<void>{};
    };
  }
  if (const auto* a = std::get_if<ha::SkipTimelines>(&body)) {
    return [layout, taken = a->taken] { return pg::skip_timelines(layout, taken); };
  }
  if (const auto* a = std::get_if<ha::DiscardTimelines>(&body)) {
    // restore_command can supply a history file again after the start, and recovery then reads that timeline's segment.
    return [layout, unused = a->unused, size = observer_.wal_segment_size()] {
      const auto completed = size != 0 ? pg::complete_fork_segments(layout, size) : Result<void>();
      return completed.and_then([&] { return pg::remove_histories(layout, unused); });
    };
  }
  if (std::holds_alternative<ha::MarkNovote>(body)) return [layout] { return pg::mark_novote(layout); };
  if (std::holds_alternative<ha::ClearNovote>(body)) return [layout] { return pg::clear_novote(layout); };
  return {};
}

Task<Result<bool>> LocalPg::perform(ha::Body body) {
  if (auto note = note_of(body)) {
    auto noted = co_await durably(std::move(note));
    if (!noted) co_return noted;
    if (const auto* a = std::get_if<ha::WriteFreezeRecord>(&body)) freeze_record_ = a->record;
    if (std::holds_alternative<ha::ClearFreezeRecord>(body)) freeze_record_.reset();
    // R7: the segment of a discarded timeline may have hidden an incomplete record.
    if (std::holds_alternative<ha::DiscardTimelines>(body) && server_.wal_end())
      co_return as_bool(co_await server_.measure_wal(loop_.after(server_.settings().start_timeout)));
    co_return noted;
  }
  const BootTime started_by = loop_.after(server_.settings().start_timeout);
  if (const auto* a = std::get_if<ha::ApplyConfig>(&body)) co_return co_await apply(*a);
  if (const auto* a = std::get_if<ha::StartPg>(&body)) co_return co_await start(*a);
  if (const auto* a = std::get_if<ha::StopPg>(&body)) co_return co_await stop(*a);
  if (const auto* a = std::get_if<ha::SyncSlots>(&body)) co_return co_await sync_slots(*a);
  if (std::holds_alternative<ha::AttendPg>(body)) co_return co_await attend();
  if (std::holds_alternative<ha::InitDb>(body)) co_return co_await init_db();
  if (std::holds_alternative<ha::CreateUsers>(body)) co_return co_await create_users();
  if (std::holds_alternative<ha::ProbeSync>(body)) co_return co_await pg::probe_sync(server_, loop_.after(2s));
  if (std::holds_alternative<ha::FinishRecovery>(body)) {
    co_return as_bool(co_await pg::finish_recovery(server_, server_.settings().config_dir, &progress_, loop_.after(kJob)));
  }
  if (const auto* a = std::get_if<ha::Promote>(&body)) {
    co_return as_bool(co_await server_.promote(a->loaded, a->timeline, started_by));
  }
  if (std::holds_alternative<ha::MeasureWal>(body)) co_return as_bool(co_await server_.measure_wal(started_by));
  if (std::holds_alternative<ha::EnsurePoolerAuth>(body)) {
    co_return as_bool(co_await pg::ensure_pooler_auth(server_, loop_.after(kQuick)));
  }
  if (const auto* a = std::get_if<ha::Clone>(&body)) {
    pg::ClonePlan plan;
    if (clone_plan && !a->basebackup_only && (!methods_tried_ || a->conn_url.empty())) plan = clone_plan(*a);
    auto cloned = co_await pg::clone(server_, a->conn_url, &progress_, loop_.after(kJob), &plan);
    methods_tried_ = methods_tried_ || cloned.has_value();
    co_return as_bool(std::move(cloned));
  }
  if (const auto* a = std::get_if<ha::Rewind>(&body)) {
    co_return as_bool(co_await pg::rewind(server_, a->conn_url, &progress_, loop_.after(kJob)));
  }
  if (const auto* a = std::get_if<ha::CheckArchiveEnd>(&body)) {
    const auto file = co_await pg::find_unreplayed_wal(server_, a->replayed, observer_.wal_segment_size());
    if (!file) co_return std::unexpected(file.error());
    if (file->empty()) co_return true;
    co_return fail(Errc::invalid, "the archive contains " + *file + ", which was not replayed");
  }
  if (std::holds_alternative<ha::EndRecoveryConflict>(body)) {
    co_return co_await server_.unblock_replay(pg::Server::ReplayUnblocking(), loop_.after(kQuick));
  }
  if (std::holds_alternative<ha::WriteWal>(body)) {
    co_return as_bool(co_await pg::write_wal(server_, loop_.after(kQuick)));
  }
  if (const auto* a = std::get_if<ha::EndWalsender>(&body)) {
    co_return as_bool(co_await pg::end_walsender(server_, a->pid, loop_.after(kQuick)));
  }
  if (const auto* a = std::get_if<ha::CopySlots>(&body)) {
    co_return as_bool(co_await pg::copy_slots(server_, a->conn_url, a->names, a->undeclared, loop_.after(kDying)));
  }
  co_return fail(Errc::bug, fmt::format("{} is not an action of the local lane", name_of(body)));
}

}  // namespace pgdba::agent
