#include "wire/action_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdint>

#include "base/human.h"
#include "base/text.h"
#include "model/tags.h"

namespace pgdba::wire {

namespace {

using model::Condition;
using model::condition;
using Refusal = std::optional<Condition>;

// Without synchronous replication only this bounds what a new leader may lack; Patroni's default of the setting.
constexpr uint64_t kFarBehind = 1048576;

// Why this member should not lead now; empty: it can.
std::string objection(const Sight& status, const MemberSight& candidate) {
  if (!candidate.status && candidate.state == "streaming")
    return fmt::format("the agent of {} was not reached", candidate.name);
  if (!candidate.status) return fmt::format("{} is {}", candidate.name, candidate.state);
  if (candidate.status->tags.nofailover) return fmt::format("{} has the tag nofailover", candidate.name);
  if (!candidate.status->tags.may_lead()) return fmt::format("{} has a failover_priority below 1", candidate.name);
  if (candidate.status->primary) return fmt::format("{} runs as a primary without the leader lock", candidate.name);
  if (!candidate.status->replica) return fmt::format("PostgreSQL on {} is {}", candidate.name, candidate.state);
  // Who streams comes to the leader's timeline, and gets the rest when writes stop; the leader judges whether it would
  // in time.
  const MemberSight* leader = status.leader_sight();
  if (leader == nullptr || candidate.state == "streaming") return {};
  if (leader->timeline && candidate.timeline && *candidate.timeline < *leader->timeline) {
    return fmt::format("{} is on timeline {}, the leader on {}", candidate.name, *candidate.timeline,
                       *leader->timeline);
  }
  if (candidate.lag_bytes.value_or(0) > kFarBehind) {
    return fmt::format("{} is {} ({} bytes) behind {}", candidate.name, human_bytes(*candidate.lag_bytes),
                       *candidate.lag_bytes, leader->name);
  }
  return {};
}

// What a forced leader would lack, in words.
std::string possible_loss(const Sight& status, const MemberSight& candidate) {
  if (!candidate.received) return fmt::format("{} has not reported a WAL position", candidate.name);
  for (const MemberSight& other : status.members) {
    const std::optional<Lsn> theirs =
        other.status && other.status->primary ? std::optional(other.status->primary->location) : other.received;
    if (other.name != candidate.name && theirs && *theirs > *candidate.received) {
      return fmt::format("{} has received WAL up to {}, {} up to {}: {} more bytes", candidate.name,
                         format_lsn(*candidate.received), other.name, format_lsn(*theirs),
                         lag_bytes(*theirs, *candidate.received));
    }
  }
  return {};
}

bool is_outside_sync_set(const Sight& status, const MemberSight& member) {
  return !member.in_sync() && std::ranges::any_of(status.members, &MemberSight::in_sync);
}

// Patroni promotes the named candidate in that case.
bool pause_prevents_election(const Sight& status) {
  const auto runs_pgdba = [](const MemberSight& member) { return member.status && member.status->pgdba; };
  if (!status.pause || std::ranges::none_of(status.members, runs_pgdba)) return false;
  const MemberSight* leader = status.leader_sight();
  return leader == nullptr || leader->stays_stopped_in_pause();
}

Refusal refuse_slot_loss(const Sight& status, const Action& action, const MemberSight& candidate) {
  if (action.kind != Action::Kind::switchover || action.allows_slot_loss) return std::nullopt;
  const std::string slot = logical_replication_of(status).slot_missing_on(candidate.name);
  return slot.empty() ? Refusal() : condition("would_lose_slot", candidate.name, slot);
}

Refusal refuse_candidate(const Sight& status, const Action& action, const MemberSight& candidate) {
  const bool failover = action.kind == Action::Kind::failover;
  if (status.leader == candidate.name) return condition("already_leader", candidate.name);
  if (failover && action.force && candidate.status) return std::nullopt;
  if (const std::string why = objection(status, candidate); !why.empty())
    return condition("candidate_unfit", failover ? "failover" : "switchover", candidate.name, why);
  const bool outside = is_outside_sync_set(status, candidate);
  if (!failover) {
    // A cascaded candidate connects to the leader and receives all WAL before it takes over.
    if (!outside || !model::replicates_from(candidate.tags).empty()) return refuse_slot_loss(status, action, candidate);
    return condition("candidate_not_synchronous", candidate.name);
  }
  if (outside) {
    return condition("would_lose_data",
                     candidate.name + " is not in the synchronous set and may lack acknowledged writes");
  }
  const std::string loss = status.leader_answers ? "" : possible_loss(status, candidate);
  return loss.empty() ? Refusal() : condition("would_lose_data", loss);
}

Refusal refuse_leader_change(const Sight& status, const Action& action) {
  if (pause_prevents_election(status)) return condition("paused_without_primary");
  if (action.kind == Action::Kind::switchover && !status.leader) return condition("switchover_without_leader");
  if (!action.members.empty()) return refuse_candidate(status, action, *status.find(action.members.front()));
  std::vector<std::string> reasons;
  Refusal slot_loss;
  for (const MemberSight& member : status.members) {
    if (member.name == status.leader) continue;
    std::string why = objection(status, member);
    if (why.empty() && is_outside_sync_set(status, member)) why = member.name + " is not in the synchronous set";
    if (!why.empty()) {
      reasons.push_back(why);
      continue;
    }
    slot_loss = refuse_slot_loss(status, action, member);
    if (!slot_loss) return std::nullopt;
  }
  if (slot_loss) return slot_loss;
  return condition("no_candidate", reasons.empty() ? "there are no other members" : join(reasons, "; "));
}

Refusal refuse_reinitialization(const Sight& status, const Action& action) {
  const bool includes_leader = status.leader && std::ranges::contains(action.members, *status.leader);
  if (includes_leader && status.standby_cluster() && action.members.size() == 1)
    return action.force ? Refusal() : condition("reinitialize_standby_leader", *status.leader);
  if (includes_leader) return condition("reinitialize_leader", *status.leader);
  return status.leader_answers ? Refusal() : condition("no_clone_source");
}

// A paused agent defers a restart while etcd has no leader key. If etcd is unreachable, it uses the last known leader.
Refusal refuse_restart(const Sight& status, const Action& action) {
  if (!action.setting_errors.empty()) return condition("restart_would_fail", join(action.setting_errors, "; "));
  for (const std::string& name : action.members) {
    const auto& own = status.find(name)->status;
    if (action.etcd_is_reachable && own && own->pgdba && own->pause && own->cluster_unlocked)
      return condition("restart_in_pause", name);
  }
  return std::nullopt;
}

// Only the restart of a replica needs no write to etcd. Any other request would fail, or run when etcd has recovered.
Refusal refuse_without_etcd(const Sight& status, const Action& action) {
  const bool includes_leader = status.leader && std::ranges::contains(action.members, *status.leader);
  if (action.kind == Action::Kind::restart && !includes_leader) return std::nullopt;
  for (Condition cause : status.conditions) {
    if (!cause.is("etcd_full") && (!cause.is("etcd_no_quorum") || action.kind == Action::Kind::restart)) continue;
    cause.severity = model::Severity::refusal;
    return cause;
  }
  return std::nullopt;
}

Refusal refuse(const Sight& status, const Action& action) {
  for (const std::string& name : action.members) {
    if (status.find(name) == nullptr) return condition("unknown_member", name);
  }
  if (Refusal refusal = refuse_without_etcd(status, action)) return refusal;
  switch (action.kind) {
    case Action::Kind::switchover:
    case Action::Kind::failover: return refuse_leader_change(status, action);
    case Action::Kind::reinitialize: return refuse_reinitialization(status, action);
    case Action::Kind::restart: return refuse_restart(status, action);
    default: return std::nullopt;
  }
}

void warn_of_unlogged_tables(const Result<std::vector<std::string>>& found, model::Conditions& out) {
  if (!found) {
    out.push_back(condition("unlogged_tables_unknown"));
  } else if (!found->empty()) {
    std::vector<std::string> shown = *found;
    if (shown.size() > kUnloggedTablesShown) {
      shown.resize(kUnloggedTablesShown);
      shown.emplace_back("and others");
    }
    out.push_back(condition("unlogged_tables", join(shown, ", ")));
  }
}

void warn_of_leader_change(const Sight& status, const Action& action, model::Conditions& out) {
  if (action.unlogged_tables) warn_of_unlogged_tables(*action.unlogged_tables, out);
  for (const MemberSight& member : status.members) {
    if (!member.status || !member.status->pgdba) continue;
    const PgdbaStatus& own = *member.status->pgdba;
    if (member.name == status.leader && own.bad_setting && !status.standby_cluster())
      out.push_back(condition("may_not_rejoin", member.name, own.bad_setting->text));
    if (!action.members.empty() && member.name != action.members.front()) continue;
    for (const Condition& reported : own.conditions) {
      if (reported.is("slot_not_copied"))
        out.push_back(condition("candidate_lacks_slot", member.name, reported.field("slot")));
    }
  }
}

void warn_of_restart(const Sight& status, const Action& action, model::Conditions& out) {
  if (status.standby_cluster()) return;
  if (const MemberSight* leader = status.leader_sight();
      leader != nullptr && leader->stays_stopped_in_pause() && std::ranges::contains(action.members, leader->name))
    out.push_back(condition("restart_may_change_leader", leader->name));
  // With one replica down already, the restart of another one can leave the leader without any.
  for (const MemberSight& member : status.members) {
    if (member.name == status.leader || is_in_service(status, member.name)) continue;
    if (action.members == std::vector{member.name} || (!status.leader && is_unlocked_primary(status, member))) continue;
    out.push_back(
        condition("writes_may_wait", member.name, member.state == "running" ? "not streaming" : member.state));
  }
}

void warn_of_unlocked_primaries(const Sight& status, const Action& action, model::Conditions& out) {
  for (const std::string& name : action.members) {
    if (!is_unlocked_primary(status, *status.find(name))) continue;
    out.push_back(status.leader ? condition("discards_writes", name) : condition("stops_writes", name));
  }
}

void warn_of_resuming(const Sight& status, model::Conditions& out) {
  const MemberSight* leader = status.leader_sight();
  std::vector<std::string> unlocked;
  for (const MemberSight& member : status.members) {
    if (is_unlocked_primary(status, member)) unlocked.push_back(member.name);
  }
  if (leader != nullptr && leader->status && leader->status->pgdba &&
      model::has(leader->status->pgdba->conditions, "promoted_in_standby_cluster"))
    out.push_back(condition("resume_stops_standby_leader", leader->name));
  if (!unlocked.empty()) {
    out.push_back(condition("resume_stops_primary", join(unlocked, ", ")));
  } else if (leader == nullptr) {
    out.push_back(condition("resume_without_leader"));
  }
}

}  // namespace

std::optional<Action::Kind> parse_action_kind(std::string_view text) {
  static constexpr std::array<std::string_view, 6> kNames = {"switchover",   "failover", "restart",
                                                             "reinitialize", "pause",    "resume"};
  const auto* found = std::ranges::find(kNames, text);
  if (found == kNames.end()) return std::nullopt;
  return static_cast<Action::Kind>(found - kNames.begin());
}

ActionVerdict check_action(const Sight& status, const Action& action) {
  ActionVerdict out;
  if (Refusal refusal = refuse(status, action)) {
    out.refusals.push_back(std::move(*refusal));
    return out;
  }
  switch (action.kind) {
    case Action::Kind::switchover:
    case Action::Kind::failover: warn_of_leader_change(status, action, out.warnings); break;
    case Action::Kind::restart: warn_of_restart(status, action, out.warnings); [[fallthrough]];
    case Action::Kind::reinitialize: warn_of_unlocked_primaries(status, action, out.warnings); break;
    case Action::Kind::resume: warn_of_resuming(status, out.warnings); break;
    case Action::Kind::pause: break;
  }
  return out;
}

bool awaits_slot_copy(const Sight& status, const Action& action) {
  bool awaited = false;
  for (const MemberSight& member : status.members) {
    const bool named = action.members.empty() || action.members.front() == member.name;
    if (!named || member.name == status.leader || !member.tags.may_lead()) continue;
    if (!refuse_slot_loss(status, action, member)) return false;
    awaited = true;
  }
  return awaited;
}

LogicalReplication logical_replication_of(const Sight& status) {
  const MemberSight* leader = status.leader_sight();
  const bool reports = leader != nullptr && leader->status && leader->status->pgdba;
  return reports ? leader->status->pgdba->logical : LogicalReplication();
}

bool empties_unlogged_tables(const Sight& status, const Action& action) {
  // A failover is urgent, and does not wait for the lookup.
  return action.kind == Action::Kind::switchover && status.leader_answers && !status.standby_cluster() &&
         !refuse(status, action);
}

bool is_unlocked_primary(const Sight& status, const MemberSight& member) {
  if (status.leader == member.name) return false;
  if (member.status)
    return member.status->role == model::Role::primary && member.status->state == model::PgState::running;
  // The key of a member that was promoted by hand shows only its new timeline.
  const MemberSight* leader = status.leader_sight();
  return leader != nullptr && leader->timeline && member.timeline > leader->timeline;
}

bool is_in_service(const Sight& status, const std::string& name) {
  const MemberSight* member = status.find(name);
  if (member == nullptr || !member->status) return false;
  return status.leader == name ? status.leader_answers : member->replicates();
}

}  // namespace pgdba::wire
