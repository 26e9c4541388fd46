#include "agent/action_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>

#include "net/log.h"

namespace pgdba::agent {

namespace {

constexpr std::string_view kHaLog = "ha";
constexpr Duration kSayAgain = 60s;
constexpr size_t kMostRemembered = 256;
constexpr int kMostTimes = 5;  // that a state is said within kSayAgain

bool only_bookkeeping(const ha::Txn& txn) {
  using model::KeyKind;
  return txn.deletes.empty() && std::all_of(txn.puts.begin(), txn.puts.end(), [](const ha::Write& write) {
           return write.key.kind == KeyKind::member || write.key.kind == KeyKind::status || write.key.kind == KeyKind::beat ||
                  write.key.kind == KeyKind::starts;
         });
}

// That slots come and go is worth a line; that they follow their readers is not.
bool only_moves_slots(const ha::Body& body) {
  if (const auto* a = std::get_if<ha::SyncSlots>(&body)) return a->drop.empty() && a->make.empty();
  const auto* a = std::get_if<ha::TendLogicalSlots>(&body);
  return a != nullptr && a->make.empty();
}

log::Level action_line_level() {
  const char* value = std::getenv("PGDBA_LOG_ACTIONS");
  return value != nullptr && std::string_view(value) == "1" ? log::Level::info : log::Level::debug;
}

std::string summarize_txn(const ha::Txn& txn) {
  using model::KeyKind;
  const auto writes = [&](KeyKind kind) {
    return std::ranges::any_of(txn.puts, [&](const ha::Write& write) { return write.key.kind == kind; });
  };
  if (writes(KeyKind::leader)) return "acquiring the leader lock";
  for (const model::Key& key : txn.deletes) {
    if (key.kind == KeyKind::leader) return "releasing the leader lock";
  }
  if (writes(KeyKind::switchover)) return "updating the handover state";
  if (writes(KeyKind::promise)) return "updating the LSN report for the election";
  if (writes(KeyKind::suspect)) return "reporting a suspected leader failure";
  if (writes(KeyKind::sync)) return "updating the synchronous standbys";
  return "updating etcd";
}

std::string summarize_config(const model::PgConfig& config) {
  std::string out = "configuring PostgreSQL to ";
  if (config.upstream == model::PgConfig::Upstream::frozen) return out + "stop receiving WAL";
  if (config.upstream == model::PgConfig::Upstream::archive) out += "replay the WAL archive and ";
  if (!config.upstream_member.empty()) out += "follow " + config.upstream_member + " and ";
  return out + (config.gate_closed ? "block" : "accept") + " client connections";
}

// The action as an operator would describe it. Empty for internal steps. bench/waits.py matches some of these.
std::string summarize(const ha::Body& body) {
  if (const auto* a = std::get_if<ha::Txn>(&body)) return summarize_txn(*a);
  if (const auto* a = std::get_if<ha::ApplyConfig>(&body)) return summarize_config(a->config);
  if (const auto* a = std::get_if<ha::StartPg>(&body))
    return fmt::format("starting PostgreSQL as a {}", a->as_primary ? "primary" : "standby");
  if (const auto* a = std::get_if<ha::StopPg>(&body))
    return fmt::format("stopping PostgreSQL in {} mode", a->mode == ha::StopPg::Mode::fast ? "fast" : "immediate");
  if (const auto* a = std::get_if<ha::Clone>(&body)) return "copying the data directory from " + a->from;
  if (const auto* a = std::get_if<ha::Rewind>(&body)) return "running pg_rewind against " + a->from;
  if (const auto* a = std::get_if<ha::EndWalsender>(&body)) return fmt::format("terminating walsender {}", a->pid);
  if (const auto* a = std::get_if<ha::SyncSlots>(&body); a != nullptr && !a->drop.empty())
    return fmt::format("updating replication slots (dropping {})", fmt::join(a->drop, ", "));
  static const std::map<std::string_view, std::string> kByName = {
      {"promote", "promoting PostgreSQL"},
      {"discard_timelines", "removing unused timeline history files"},
      {"init_db", "initializing the data directory"},
      {"create_users", "creating database roles"},
      {"write_freeze_record", "joining the election"},
      {"clear_freeze_record", "leaving the election"},
      {"mark_novote", "excluding this member from elections"},
      {"clear_novote", "this member can now take part in elections"},
      {"ensure_pooler_auth", "setting up pooler authentication"},
      {"sync_slots", "creating replication slots"},
      {"copy_slots", "copying replication slots"},
      {"tend_logical_slots", "creating logical replication slots"},
      {"synchronize_subscriptions", "setting synchronous_commit = on for subscriptions"},
      {"exit", "stopping the agent"},
  };
  const auto found = kByName.find(ha::name_of(body));
  return found == kByName.end() ? std::string() : found->second;
}

}  // namespace

bool is_routine(const ha::Action& action) {
  const ha::Body& body = action.body;
  if (const auto* txn = std::get_if<ha::Txn>(&body)) return only_bookkeeping(*txn);
  return std::holds_alternative<ha::KeepAlive>(body) || std::holds_alternative<ha::ProveLock>(body) || std::holds_alternative<ha::SetDeadline>(body) ||
         std::holds_alternative<ha::ProbePeer>(body) || std::holds_alternative<ha::FetchHistory>(body) || std::holds_alternative<ha::ReadCluster>(body) ||
         std::holds_alternative<ha::SendHeartbeat>(body) || std::holds_alternative<ha::PingLeader>(body) || std::holds_alternative<ha::ProbeLink>(body) ||
         std::holds_alternative<ha::RequestConsent>(body) || std::holds_alternative<ha::WriteWal>(body) || only_moves_slots(body);
}

bool ActionLog::worth_saying(const std::string& line, BootTime now, int& again) {
  if (told_.size() >= kMostRemembered) std::erase_if(told_, [&](const auto& entry) { return now > entry.second.at + kSayAgain; });
  if (told_.size() >= 2 * kMostRemembered) told_.clear();
  auto [entry, fresh] = told_.try_emplace(line);
  if (!fresh && now < entry->second.at + kSayAgain) {
    ++entry->second.again;
    return false;
  }
  again = entry->second.again;
  entry->second = {now, 0};
  return true;
}

// Those that `status` shows as well: each when it comes up, without the numbers in it that go on changing.
void ActionLog::warn(const model::Conditions& conditions, BootTime now) {
  std::set<std::string> shown;
  for (const std::string& warning : model::texts_of(conditions, model::Severity::warning, model::Severity::warning)) {
    std::string same = "warning: " + warning;
    std::erase_if(same, [](char c) { return c >= '0' && c <= '9'; });
    int again = 0;
    if (!warnings_.contains(same) && worth_saying(same, now, again)) log::warning(kHaLog, "{}", warning);
    shown.insert(std::move(same));
  }
  warnings_ = std::move(shown);
}

void ActionLog::decided(const ha::Decision& decision, BootTime now) {
  warn(decision.conditions, now);
  if (!decision.state.empty() && decision.state != state_) {
    state_ = decision.state;
    // It may go to and fro between two of them, while what it waits for does not come.
    Told& told = told_["state: " + state_];
    if (now > told.at + kSayAgain) told = {now, 0};
    if (++told.again <= kMostTimes) {
      log::info(kHaLog, "{}{} situation={}", state_, told.again == kMostTimes ? " (repeating; further occurrences are suppressed)" : "", name_of(decision.situation));
    } else {
      log::debug(kHaLog, "{}", state_);
    }
  }
  for (const ha::Action& action : decision.actions) {
    const std::string line = describe(action);
    names_[action.id] = line;
    if (const auto* exit = std::get_if<ha::Exit>(&action.body); exit != nullptr && exit->code != 0) {
      log::fatal(kHaLog, action.reason);
      continue;
    }
    if (is_routine(action)) {
      log::debug(kHaLog, "{} id={}", line, action.id);
      continue;
    }
    int again = 0;
    if (!worth_saying(line, now, again)) {
      log::debug(kHaLog, "{} id={}", line, action.id);
      continue;
    }
    if (const std::string summary = summarize(action.body); !summary.empty()) {
      std::string text = summary + ": " + action.reason;
      if (const auto* apply = std::get_if<ha::ApplyConfig>(&action.body); apply != nullptr && action.reason == "synchronous_standby_names") {
        text = fmt::format("updating {} (client connections are {})", action.reason, apply->config.gate_closed ? "blocked" : "accepted");
      }
      log::info(kHaLog, "{}{}", text, again > 0 ? fmt::format(" (repeated {} times)", again) : "");
    }
    if (again > 0) {
      log::at(action_line_level(), kHaLog, "{} id={} repeated={}", line, action.id, again);
    } else {
      log::at(action_line_level(), kHaLog, "{} id={}", line, action.id);
    }
  }
}

void ActionLog::ended(const ha::Completion& completion, BootTime now) {
  using Outcome = ha::Completion::Outcome;
  auto name = names_.extract(completion.id);
  const std::string what = name.empty() ? "action" : name.mapped();
  const auto took = to_ms(completion.answered_at - completion.sent_at);
  switch (completion.outcome) {
    case Outcome::done:
      log::debug(kHaLog, "done id={} took_ms={} succeeded={} revision={}", completion.id, took, completion.succeeded, completion.revision);
      return;
    case Outcome::dropped:
      log::debug(kHaLog, "dropped id={}: {}", completion.id, completion.text);
      return;
    case Outcome::failed:
    case Outcome::unknown: break;
  }
  const std::string line = fmt::format("{}: {}: {}", completion.outcome == Outcome::failed ? "failed" : "no response", what, completion.text);
  int again = 0;
  std::string same = line;  // but for the time and the processes in what PostgreSQL said
  std::erase_if(same, [](char c) { return c >= '0' && c <= '9'; });
  if (!worth_saying(same, now, again)) {
    log::debug(kHaLog, "{} id={}", line, completion.id);
  } else if (constexpr std::string_view kFetch = "fetch_history "; again == 0 && what.starts_with(kFetch)) {
    // Expected while the leader changes. A failure that keeps repeating is a warning.
    log::info(kHaLog, "could not read the timeline history from {}: {}", what.substr(kFetch.size(), what.find(':') - kFetch.size()), completion.text);
  } else if (again > 0) {
    log::warning(kHaLog, "{} id={} took_ms={} repeated={}", line, completion.id, took, again);
  } else {
    log::warning(kHaLog, "{} id={} took_ms={}", line, completion.id, took);
  }
}

}  // namespace pgdba::agent
