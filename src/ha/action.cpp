#include "ha/action.h"

#include <fmt/format.h>

#include <type_traits>

namespace pgdba::ha {

namespace {

template <class... F>
struct Overloaded : F... {
  using F::operator()...;
};

std::string key_text(const model::Key& key) {
  static constexpr std::string_view names[] = {"initialize", "config", "leader", "sync",     "status",  "history", "failover", "members/", "term",
                                               "beat",       "released", "switchover", "timeline/", "promise/", "suspect/", "intent/", "pooler/", "data/",
                                               "starts", "failsafe"};
  return std::string(names[static_cast<size_t>(key.kind)]) + key.name;
}

std::string txn_text(const Txn& txn) {
  std::string out = "if";
  for (const Compare& c : txn.compares) {
    const char* what = c.what == Compare::What::mod ? "mod" : c.what == Compare::What::create ? "create" : "lease";
    out += fmt::format(" {}({})={}", what, key_text(c.key), c.value);
  }
  out += " put";
  for (const Write& w : txn.puts) out += " " + key_text(w.key);
  for (const model::Key& key : txn.deletes) out += " -" + key_text(key);
  return out;
}

std::string config_text(const model::PgConfig& c) {
  using U = model::PgConfig::Upstream;
  std::string upstream = c.upstream == U::frozen ? "frozen " + c.freeze_nonce : c.upstream == U::none ? "none" : c.upstream_member;
  return fmt::format("upstream={} ssn={}({}) gate={} term={}", upstream, c.sync_names.count, fmt::join(c.sync_names.names, ","),
                     c.gate_closed ? "closed" : "open", c.term);
}

std::string slots_text(const SyncSlots& a) {
  std::vector<std::string> parts;
  for (const std::string& name : a.drop) parts.push_back("-" + name);
  for (const std::string& name : a.make) parts.push_back("+" + name);
  for (const std::string& name : a.adopt) parts.push_back("adopt " + name);
  for (const std::string& name : a.forget) parts.push_back("forget " + name);
  for (const auto& [name, to] : a.advance) parts.push_back(fmt::format("{} to {}", name, format_lsn(to)));
  return fmt::format("{}", fmt::join(parts, " "));
}

}  // namespace

template <class T>
Write::Write(model::Key key_, T value_, model::LeaseId lease_) : key(std::move(key_)), lease(lease_) {
  if constexpr (std::is_same_v<T, PutBootstrapConfig>) {
    value = value_;
  } else {
    value = Value(std::move(value_));
  }
}
template Write::Write(model::Key, std::string, model::LeaseId);
template Write::Write(model::Key, model::SyncState, model::LeaseId);
template Write::Write(model::Key, model::Status, model::LeaseId);
template Write::Write(model::Key, model::Member, model::LeaseId);
template Write::Write(model::Key, std::vector<model::HistoryLine>, model::LeaseId);
template Write::Write(model::Key, model::FailoverRequest, model::LeaseId);
template Write::Write(model::Key, model::TermRecord, model::LeaseId);
template Write::Write(model::Key, model::Released, model::LeaseId);
template Write::Write(model::Key, model::Beat, model::LeaseId);
template Write::Write(model::Key, model::TimelineRecord, model::LeaseId);
template Write::Write(model::Key, model::Promise, model::LeaseId);
template Write::Write(model::Key, model::Suspicion, model::LeaseId);
template Write::Write(model::Key, model::Intent, model::LeaseId);
template Write::Write(model::Key, model::Switchover, model::LeaseId);
template Write::Write(model::Key, model::DataWord, model::LeaseId);
template Write::Write(model::Key, model::PrimaryStarts, model::LeaseId);
template Write::Write(model::Key, model::FailsafeMembers, model::LeaseId);
template Write::Write(model::Key, PutBootstrapConfig, model::LeaseId);
template Write::Write(model::Key, Value, model::LeaseId);
Write::Write(const Write& other) = default;
Write::Write(Write&& other) noexcept = default;
Write& Write::operator=(const Write& other) = default;
Write& Write::operator=(Write&& other) noexcept = default;
Write::~Write() = default;

Lane lane_of(const Body& body) {
  return std::visit(
      Overloaded{
          [](const GrantLease&) { return Lane::lease; },
          [](const KeepAlive&) { return Lane::lease; },
          [](const ProveLock&) { return Lane::lease; },
          [](const Txn&) { return Lane::dcs; },
          [](const ReadCluster&) { return Lane::dcs; },
          [](const SetDeadline&) { return Lane::memory; },
          [](const CancelJob&) { return Lane::memory; },
          [](const Answer&) { return Lane::memory; },
          [](const Exit&) { return Lane::memory; },
          [](const ProbePeer&) { return Lane::probe; },
          [](const SendHeartbeat&) { return Lane::probe; },
          [](const RequestConsent&) { return Lane::probe; },
          [](const PingLeader&) { return Lane::probe; },
          [](const ProbeLink&) { return Lane::probe; },
          [](const FetchHistory&) { return Lane::probe; },
          [](const FindStarts&) { return Lane::probe; },
          [](const KeepRecord&) { return Lane::probe; },
          [](const TendLogicalSlots&) { return Lane::probe; },
          [](const SynchronizeSubscriptions&) { return Lane::probe; },
          [](const Checkpoint&) { return Lane::probe; },  // takes as long as the disk wants: nothing waits behind it
          [](const auto&) { return Lane::local; },
      },
      body);
}

std::string_view name_of(const Body& body) {
  static constexpr std::string_view names[] = {
      "grant_lease", "keep_alive",   "prove_lock",      "txn",    "read_cluster",   "write_freeze_record", "clear_freeze_record",
      "apply_config", "start_pg",    "stop_pg",         "promote", "checkpoint",     "measure_wal",    "init_db",             "create_users",
      "ensure_pooler_auth", "clone", "rewind",          "record_timeline", "skip_timelines", "mark_novote", "clear_novote",   "probe_sync",
      "write_wal",   "end_walsender", "sync_slots",     "copy_slots", "set_deadline", "cancel_job", "answer",        "exit",                "probe_peer",
      "fetch_history", "tend_logical_slots", "keep_record", "attend_pg", "finish_recovery", "send_heartbeat", "request_consent", "ping_leader", "probe_link",
      "find_starts", "discard_timelines", "end_recovery_conflict", "check_archive_end", "synchronize_subscriptions"};
  static_assert(std::size(names) == std::variant_size_v<Body>);
  return names[body.index()];
}

std::string describe(const Action& action) {
  std::string arguments = std::visit(
      Overloaded{
          [](const Txn& a) { return txn_text(a); },
          [](const ApplyConfig& a) { return config_text(a.config); },
          [](const StartPg& a) { return std::string(a.as_primary ? "as primary" : "as standby"); },
          [](const StopPg& a) { return std::string(a.mode == StopPg::Mode::fast ? "fast" : "immediate"); },
          [](const Clone& a) { return "from " + a.from; },
          [](const Rewind& a) { return "from " + a.from; },
          [](const ProbePeer& a) { return a.name; },
          [](const SendHeartbeat& a) { return a.heartbeat.to; },
          [](const RequestConsent& a) { return a.request.to; },
          [](const FetchHistory& a) { return a.from; },
          [](const EndWalsender& a) { return fmt::format("pid {} {}", a.pid, a.why); },
          [](const RecordTimeline& a) { return fmt::format("{} {}", a.timeline, a.nonce); },
          [](const SyncSlots& a) { return slots_text(a); },
          [](const CopySlots& a) { return fmt::format("{} from {}", fmt::join(a.names, ","), a.from); },
          [](const TendLogicalSlots& a) {
            std::string out;
            for (const auto& [name, kind] : a.make) out += (out.empty() ? "+" : " +") + name;
            for (const auto& [name, to] : a.advance) out += fmt::format("{}{} to {}", out.empty() ? "" : " ", name, format_lsn(to));
            return out;
          },
          [](const Answer& a) { return fmt::format("{} {}", a.request, a.text); },
          [](const auto&) { return std::string(); },
      },
      action.body);
  return fmt::format("{}{}{}: {}", name_of(action.body), arguments.empty() ? "" : " ", arguments, action.reason);
}

}  // namespace pgdba::ha
