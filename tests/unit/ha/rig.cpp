#include "unit/ha/rig.h"

#include <fmt/format.h>

#include <algorithm>
#include <sstream>
#include <stdexcept>

#include "base/text.h"

namespace pgdba::ha {

namespace {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::PgProcess;
using model::SyncNames;

constexpr Duration kStep = 20ms;
constexpr Duration kAfterEvent = 500ms;

// Calls `f` with the slot of this key: an optional, or a map and the key in it.
template <class F>
void with_slot(model::ClusterView& etcd, const Key& key, F f) {
  const auto in = [&](auto& map, const auto& name) {
    using Slot = std::optional<typename std::decay_t<decltype(map)>::mapped_type>;
    Slot slot;
    if (const auto found = map.find(name); found != map.end()) slot = found->second;
    f(slot);
    map.erase(name);
    if (slot) map.emplace(name, *slot);
  };
  switch (key.kind) {
    case KeyKind::initialize: return f(etcd.initialize);
    case KeyKind::config: return f(etcd.config);
    case KeyKind::leader: return f(etcd.leader);
    case KeyKind::sync: return f(etcd.sync);
    case KeyKind::status: return f(etcd.status);
    case KeyKind::history: return f(etcd.history);
    case KeyKind::failover: return f(etcd.failover);
    case KeyKind::failsafe: return f(etcd.failsafe);
    case KeyKind::term: return f(etcd.term);
    case KeyKind::beat: return f(etcd.beat);
    case KeyKind::released: return f(etcd.released);
    case KeyKind::starts: return f(etcd.starts);
    case KeyKind::switchover: return f(etcd.switchover);
    case KeyKind::member: return in(etcd.members, key.name);
    case KeyKind::timeline: return in(etcd.timelines, static_cast<uint32_t>(parse_int(key.name).value_or(0)));
    case KeyKind::promise: return in(etcd.promises, key.name);
    case KeyKind::suspect: return in(etcd.suspects, key.name);
    case KeyKind::intent: return in(etcd.intents, key.name);
    case KeyKind::pooler: return in(etcd.poolers, key.name);
    case KeyKind::data: return in(etcd.data, key.name);
  }
}

// What a person would call the names that have to confirm a commit.
std::string text_of(const SyncNames& names) {
  if (names.kind == SyncNames::Kind::none) return "nobody confirms commits";
  if (names.names.contains(std::string(model::kSyncPlaceholder))) return "commits wait";
  return fmt::format("{} of {} confirm{} commits", names.count, join({names.names.begin(), names.names.end()}, ","),
                     names.count == 1 ? "s" : "");
}

std::string upstream_of(const PgConfig& config) {
  switch (config.upstream) {
    case PgConfig::Upstream::frozen: return "nothing streams in";
    case PgConfig::Upstream::none: return "no upstream";
    case PgConfig::Upstream::archive: return "replays the archive";
    case PgConfig::Upstream::remote:
    case PgConfig::Upstream::member: break;
  }
  return "streams from " + config.upstream_member;
}

// What the new configuration changes; empty: nothing that is shown.
std::string difference(const PgConfig& from, const PgConfig& to) {
  std::vector<std::string> words;
  if (from.upstream != to.upstream || from.upstream_member != to.upstream_member) words.push_back(upstream_of(to));
  if (from.sync_names != to.sync_names && to.upstream == PgConfig::Upstream::none)
    words.push_back(text_of(to.sync_names));
  if (from.gate_closed != to.gate_closed) words.emplace_back(to.gate_closed ? "no clients" : "clients");
  if (from.awaits_timeline != to.awaits_timeline)
    words.emplace_back(to.awaits_timeline ? "WAL files unfilled" : "WAL files filled");
  return join(words, ", ");
}

// What a transaction writes for people; empty: nothing.
struct Written {
  std::string operator()(const std::string& text) const { return text; }
  std::string operator()(const model::SyncState& sync) const {
    return sync.standbys.empty()
               ? "leader only"
               : fmt::format("{} quorum {}", join({sync.standbys.begin(), sync.standbys.end()}, ","), sync.quorum);
  }
  std::string operator()(const model::Promise& promise) const {
    static constexpr std::string_view states[] = {"active", "withdrawn", "consumed"};
    return std::string(states[static_cast<size_t>(promise.state)]);
  }
  std::string operator()(const model::Switchover& switchover) const {
    static constexpr std::string_view states[] = {"draining", "stopped", "done", "aborted"};
    return std::string(states[static_cast<size_t>(switchover.state)]);
  }
  std::string operator()(const model::Suspicion& suspicion) const { return suspicion.leader; }
  template <class T>
  std::string operator()(const T&) const {
    return {};
  }
};

std::string_view word_for(KeyKind kind) {
  switch (kind) {
    case KeyKind::initialize: return "initialize";
    case KeyKind::config: return "config";
    case KeyKind::leader: return "leader";
    case KeyKind::sync: return "sync";
    case KeyKind::switchover: return "switchover";
    case KeyKind::promise: return "promise";
    case KeyKind::suspect: return "suspect";
    default: return {};
  }
}

std::string text_of(const Txn& txn) {
  std::vector<std::string> words;
  for (const Write& write : txn.puts) {
    if (word_for(write.key.kind).empty()) continue;
    const auto* value = std::get_if<Value>(&write.value);
    std::string text(word_for(write.key.kind));
    if (const std::string what = value == nullptr ? "" : std::visit(Written{}, *value); !what.empty())
      text += " " + what;
    if (std::ranges::find(words, text) == words.end()) words.push_back(std::move(text));
  }
  for (const Key& key : txn.deletes) {
    if (!word_for(key.kind).empty()) words.push_back("no " + std::string(word_for(key.kind)));
  }
  return join(words, ", ");
}

bool shown(const Body& body) {
  static const std::set<std::string_view> names = {"start_pg",
                                                   "stop_pg",
                                                   "promote",
                                                   "init_db",
                                                   "clone",
                                                   "rewind",
                                                   "mark_novote",
                                                   "clear_novote",
                                                   "checkpoint",
                                                   "answer",
                                                   "exit",
                                                   "write_freeze_record",
                                                   "clear_freeze_record",
                                                   "skip_timelines"};
  return names.contains(name_of(body));
}

model::DynamicConfig bootstrap_config() {
  model::DynamicConfig config;
  config.timings = {3s, 1s, 1s};
  config.synchronous_mode = model::SyncMode::quorum;
  return config;
}

Self told(const std::string& name, const std::function<void(Self&)>& prepare) {
  Self self;
  self.name = name;
  self.run_id = "run";
  self.conn_url = "postgres://" + name + ":1/postgres";
  self.version = "4.1.0";
  self.pgdba_version = "0.1.0";
  self.use_pg_rewind = true;
  self.bootstrap_config = bootstrap_config();
  if (prepare) prepare(self);
  return self;
}

}  // namespace

Rig::Rig(const std::string& name, const std::function<void(Self&)>& prepare)
    : self(name), events(common_events()), core_(told(name, prepare)) {
  etcd.revision = 100;
  etcd.cluster_id = etcd.raft_term = 1;
  put(etcd.initialize, std::string("7"));
  put(etcd.config, bootstrap_config());
  put(etcd.leader, std::string("a"), 9);
  put(etcd.term, model::TermRecord{1, "a", "", "failover", 1});
  put(etcd.sync, model::SyncState{"a", 1, {"b", "c"}});
  etcd.timelines[1] = {model::TimelineRecord{1, "a", "n1", 0, {}}, etcd.revision, etcd.revision, 0};
  for (const char* each : {"a", "b", "c"}) {
    model::Member member;
    member.conn_url = fmt::format("postgres://{}:1/postgres", each);
    member.pgdba_version = "0.1.0";
    member.state = model::PgState::running;
    member.role = *each == 'a' ? model::Role::primary : model::Role::replica;
    member.term = member.ready_term = *each == 'a' ? 1 : 0;
    put(etcd.members, each, member);
    ends[each] = end;
  }
  view.cluster = &seen;
  view.now = BootTime{1h};
  model::LocalPg& pg = view.pg;
  pg.data = model::DataDir::present;
  pg.control = model::ControlFile{7, model::ControlState::in_production, 1, Lsn{0x100}, true};
  pg.timeline_nonces[1] = "n1";
  const bool leading = name == "a";
  pg.on_disk.gate_closed = false;
  pg.on_disk.upstream = leading ? PgConfig::Upstream::none : PgConfig::Upstream::member;
  if (!leading) pg.on_disk.upstream_member = "a";
  if (!leading) pg.on_disk.upstream_conn_url = "postgres://a:1/postgres";
  pg.on_disk.term = leading ? 1 : 0;
  pg.on_disk.sync_names = {
      SyncNames::Kind::any, 1,
      leading ? std::set<std::string>{"b", "c"} : std::set<std::string>{std::string(model::kSyncPlaceholder)}};
  start(leading);
  if (leading) view.guardian_page = {true, view.now + 2s, 9, etcd.leader->mod, 1};
  for (int i = 0; i < 50; ++i) step();
  decided.clear();
}

void Rig::leads(const std::string& member) {
  const model::TermRecord before = etcd.term->value;
  model::SyncState sync = etcd.sync ? etcd.sync->value : model::SyncState{};
  sync.standbys.insert(before.leader);
  sync.standbys.erase(member);
  sync.leader = member;
  const uint32_t timeline = before.timeline + 1;
  forks[before.timeline] = ends[member];
  put(etcd.leader, member, 10);
  put(etcd.term, model::TermRecord{before.term + 1, member, before.leader, "failover", timeline});
  put(etcd.sync, sync);
  const model::TimelineRecord begun{before.term + 1, member, fmt::format("n{}", timeline), before.timeline,
                                    ends[member]};
  etcd.timelines[timeline] = {begun, etcd.revision, etcd.revision, 0};
  for (auto& [name, promise] : etcd.promises) {
    if (promise.value.state != model::Promise::State::active) continue;
    promise.value.state = model::Promise::State::consumed;
    promise.mod = etcd.revision;
  }
  model::Member record = etcd.members[member].value;
  record.conn_url = fmt::format("postgres://{}:1/postgres", member);
  record.role = model::Role::primary;
  record.term = record.ready_term = before.term + 1;
  put(etcd.members, member, record);
  ends[member].bytes += 0x100;
  connect();
}

void Rig::postgres_ends(bool unexpected) {
  model::LocalPg& pg = view.pg;
  pg.process = PgProcess::stopped;
  pg.all_dead = pg.standby_signal = true;
  pg.exit_unexpected = unexpected;
  pg.answers.reset();
  pg.loaded.reset();
  pg.wal_end.reset();
}

void Rig::start(bool as_primary) {
  model::LocalPg& pg = view.pg;
  pg.process = PgProcess::running;
  pg.guardian_alive = true;
  pg.all_dead = pg.exit_unexpected = pg.exit_after_panic = false;
  pg.standby_signal = !as_primary;
  ++pg.incarnation;
  pg.wal_end.reset();
  pg.loaded = pg.on_disk;
  pg.answers.emplace();
  pg.answers->in_recovery = !as_primary;
  pg.answers->timeline = pg.control->timeline;
  pg.answers->wal_exhausted = true;
  pg.answers->pooler_auth_present = true;
  pg.control->state = as_primary ? model::ControlState::in_production : model::ControlState::in_archive_recovery;
  connect();
}

void Rig::connect() {
  if (!view.pg.answers) return;
  model::PgAnswers& answers = *view.pg.answers;
  const PgConfig& config = *view.pg.loaded;
  answers.streaming_from.clear();
  answers.frozen_nonce = config.upstream == PgConfig::Upstream::frozen ? config.freeze_nonce : "";
  const bool serves = config.upstream == PgConfig::Upstream::member && !lost.contains(config.upstream_member);
  if (answers.in_recovery && serves) {
    answers.streaming_from = config.upstream_member;
    answers.timeline = answers.streaming_timeline = view.pg.control->timeline =
        etcd.term ? etcd.term->value.timeline : 1;
    end = std::max(end, ends[config.upstream_member]);
  }
}

void Rig::step() {
  view.now += kStep;
  view.pg.measured_at = view.now;
  if (!watch_lags) seen = etcd;
  if (!watch_lags) seen.as_of = view.now;
  if (view.pg.answers) {
    model::PgAnswers& answers = *view.pg.answers;
    if (!answers.in_recovery) end.bytes += load;
    if (!disk_hangs) on_disk = end;
    answers.flush_lsn = answers.replay_lsn = on_disk;
    answers.replication.clear();
    if (!answers.in_recovery) answers.insert_lsn = end;
    const PgConfig& in_force = view.pg.loaded ? *view.pg.loaded : view.pg.on_disk;  // also while nobody can read it
    for (const std::string& name : followers) {
      if (answers.in_recovery || name == self) continue;
      model::ReplicationRow row;
      row.pid = static_cast<unsigned char>(name[0]);
      row.application_name = name;
      row.state = "streaming";
      row.sync_priority = in_force.sync_names.names.contains(name) ? 1 : 0;
      row.flush = ends[name] = Lsn{on_disk.bytes - std::min(behind, on_disk.bytes)};
      answers.replication.push_back(row);
    }
  }
  Decision decision = core_.step(view);
  if (decision.wake_at <= view.now + 5ms) ++at_once;
  view.completed.clear();
  state = decision.state;
  warnings = model::texts_of(decision.conditions, model::Severity::warning, model::Severity::warning);
  for (const Action& action : decision.actions) {
    ++given[name_of(action.body)];
    note(action);
    if (const auto* answer = std::get_if<Answer>(&action.body)) {
      answered = answer->text;
      std::erase_if(view.requests, [&](const Request& r) { return r.id == answer->request; });
    }
    if (lane_of(action.body) == Lane::memory || endless.contains(std::string(name_of(action.body)))) continue;
    view.completed.push_back(carry_out(action));
  }
}

void Rig::note(const Action& action) {
  std::string what;
  if (const auto* txn = std::get_if<Txn>(&action.body)) {
    what = text_of(*txn);
    if (!what.empty()) what = fmt::format("writes {}: {}", what, action.reason);
  } else if (const auto* apply = std::get_if<ApplyConfig>(&action.body)) {
    what = difference(view.pg.on_disk, apply->config);
    if (!what.empty()) what = fmt::format("configures {}: {}", what, action.reason);
  } else if (shown(action.body)) {
    what = describe(action);
  }
  if (!what.empty() && (decided.empty() || decided.back() != "> " + what)) decided.push_back("> " + what);
}

Completion Rig::carry_out(const Action& action) {
  Completion done;
  done.id = action.id;
  done.sent_at = done.answered_at = view.now;
  done.ttl = lease_ttl;
  done.lease = 9;
  done.etcd_term = {etcd.cluster_id, etcd.raft_term};
  if (failing.contains(std::string(name_of(action.body)))) {
    done.outcome = Completion::Outcome::failed;
    done.text = "Input/output error";
    return done;
  }
  done.succeeded = true;
  if (const auto* txn = std::get_if<Txn>(&action.body)) done.succeeded = carry_out(*txn);
  if (const auto* prove = std::get_if<ProveLock>(&action.body)) {
    done.succeeded = etcd.leader && etcd.leader->mod == prove->leader_mod;
    done.key_absent = !etcd.leader;
    if (done.succeeded) put(etcd.beat, prove->beat);
  }
  done.revision = etcd.revision;
  change_postgres(action.body);
  ask(action.body);
  return done;
}

bool Rig::carry_out(const Txn& txn) {
  bool holds = true;
  for (const Compare& compare : txn.compares) {
    if (compare.key.kind == KeyKind::data && compare.key.name.empty()) {
      holds = holds && etcd.data.empty();
      continue;
    }
    with_slot(etcd, compare.key, [&](const auto& slot) {
      const int64_t is = !slot                                   ? 0
                         : compare.what == Compare::What::mod    ? slot->mod
                         : compare.what == Compare::What::create ? slot->create
                                                                 : slot->lease;
      holds = holds && is == compare.value;
    });
  }
  if (!holds) return false;
  ++etcd.revision;
  for (const Write& write : txn.puts) {
    with_slot(etcd, write.key, [&](auto& slot) {
      using T = std::decay_t<decltype(slot->value)>;
      const model::Revision created = slot ? slot->create : etcd.revision;
      if constexpr (std::is_same_v<T, model::DynamicConfig>) {
        slot = {bootstrap_config(), etcd.revision, created, 0};
      } else if constexpr (std::is_constructible_v<Value, T> && !std::is_same_v<T, model::PoolerRecord>) {
        slot = {std::get<T>(std::get<Value>(write.value)), etcd.revision, created, write.lease};
      }
    });
  }
  for (const Key& key : txn.deletes) {
    with_slot(etcd, key, [](auto& slot) { slot.reset(); });
  }
  return true;
}

void Rig::change_postgres(const Body& body) {
  model::LocalPg& pg = view.pg;
  if (const auto* write = std::get_if<WriteFreezeRecord>(&body)) view.freeze_record = write->record;
  if (std::holds_alternative<ClearFreezeRecord>(body)) view.freeze_record.reset();
  if (const auto* apply = std::get_if<ApplyConfig>(&body)) {
    pg.on_disk = apply->config;
    if (pg.answers) pg.loaded = apply->config;
    connect();
  }
  if (const auto* record = std::get_if<RecordTimeline>(&body)) pg.timeline_nonces[record->timeline] = record->nonce;
  if (const auto* skip = std::get_if<SkipTimelines>(&body))
    pg.history_files.insert(skip->taken.begin(), skip->taken.end());
  if (std::holds_alternative<MarkNovote>(body)) pg.novote = true;
  if (std::holds_alternative<ClearNovote>(body)) pg.novote = pg.fresh_copy = false;
  if (std::holds_alternative<WriteWal>(body)) end.bytes += 0x10;
  if (std::holds_alternative<MeasureWal>(body)) pg.wal_end = model::Position{0, pg.control->timeline, end};
  if (const auto* stop = std::get_if<StopPg>(&body); stop != nullptr && pg.process != PgProcess::stopped) {
    const bool primary = pg.answers && !pg.answers->in_recovery;
    postgres_ends(false);
    pg.exit_after_panic = panics;
    if (stop->mode == StopPg::Mode::fast)
      pg.control->state = primary ? model::ControlState::shut_down : model::ControlState::shut_down_in_recovery;
  }
  if (const auto* begin = std::get_if<StartPg>(&body)) start(begin->as_primary);
  if (const auto* promote = std::get_if<Promote>(&body)) {
    pg.answers->in_recovery = false;
    pg.answers->timeline = pg.control->timeline = promote->timeline;
    pg.timeline_starts[promote->timeline] = end;
    pg.history_files.insert(promote->timeline);
    pg.standby_signal = false;
  }
  if (std::holds_alternative<Rewind>(body) || std::holds_alternative<Clone>(body)) {
    pg.data = model::DataDir::present;
    pg.novote = pg.fresh_copy = true;
    pg.wal_end.reset();
    pg.control =
        model::ControlFile{7, model::ControlState::in_archive_recovery, etcd.term->value.timeline, Lsn{0x100}, true};
    end = ends[etcd.leader->value];
    for (const auto& [timeline, record] : etcd.timelines) pg.timeline_nonces[timeline] = record.value.nonce;
  }
}

void Rig::ask(const Body& body) {
  if (const auto* probe = std::get_if<ProbePeer>(&body)) {
    Peer peer;
    peer.asked_at = peer.answered_at = view.now;
    const bool there = !lost.contains(probe->name);
    peer.pg_port = peer.api_port = there ? Peer::Port::accepted : Peer::Port::unreachable;
    peer.api_answered = peer.running = there;
    peer.is_primary = there && etcd.leader && etcd.leader->value == probe->name;
    peer.may_lead = !in_doubt.contains(probe->name);
    peer.position = there ? std::optional(ends[probe->name]) : std::nullopt;
    peer.timeline = etcd.term ? etcd.term->value.timeline : 1;
    peer.reported_lsn = peer.position;
    if (adjust_peer) adjust_peer(probe->name, peer);
    view.peers[probe->name] = peer;
  }
  const auto* fetch = std::get_if<FetchHistory>(&body);
  if (fetch == nullptr || lost.contains(fetch->from)) return;
  UpstreamHistory history;
  history.from = fetch->from;
  history.asked_at = view.now;
  history.system_id = 7;
  history.term = etcd.term->value.term;
  history.timeline = etcd.term->value.timeline;
  history.flush_lsn = ends[fetch->from];
  history.ends = forks;
  history.in_recovery = false;
  history.next = fetch->next;
  view.upstream = history;
}

std::string Rig::run(std::string_view script) {
  std::string out;
  std::istringstream lines{std::string(script)};
  for (std::string raw; std::getline(lines, raw);) {
    const std::string line(trim(raw));
    if (line.empty() || line.starts_with(">")) continue;
    out += line + "\n";
    Duration lasts = kAfterEvent;
    if (line.starts_with("wait ")) {
      lasts = std::chrono::seconds(parse_int(line.substr(5, line.size() - 6)).value_or(0));
    } else {
      const size_t colon = line.find(": ");
      const auto event = events.find(colon == std::string::npos ? line : line.substr(colon + 2));
      if (event == events.end()) return out + "! no such event\n";
      event->second(*this, line.substr(0, colon));
    }
    for (const BootTime until = view.now + lasts; view.now < until;) step();
    for (const std::string& each : decided) out += each + "\n";
    decided.clear();
  }
  return out;
}

void expect_story(Rig& rig, std::string_view script) {
  std::string wanted;
  std::istringstream lines{std::string(script)};
  for (std::string raw; std::getline(lines, raw);) {
    if (const std::string_view line = trim(raw); !line.empty()) wanted += std::string(line) + "\n";
  }
  EXPECT_EQ(rig.run(script), wanted) << "and it says: " << rig.state;
}

}  // namespace pgdba::ha
