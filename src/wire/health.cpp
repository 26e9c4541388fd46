#include "wire/health.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <utility>
#include <vector>

#include "base/host_port.h"
#include "base/text.h"
#include "model/tags.h"
#include "wire/flow_problems.h"

namespace pgdba::wire {

namespace {

using model::Condition;
using model::condition;

// What the agent of a member that is not running knows about the cause.
std::string outage_details(const MemberSight& member) {
  if (!member.status || !member.status->pgdba) return {};
  const PgdbaStatus& own = *member.status->pgdba;
  std::string job = own.job.empty() ? "" : fmt::format(" (in progress: {})", own.job);
  if (own.failure.empty()) return job;
  const bool retrying = !own.job.empty() || member.state == "starting";
  return fmt::format("{}{}{}", job, retrying ? "; previous attempt: " : ": ", own.failure);
}

void add_leader_conditions(Sight& status) {
  model::Conditions& out = status.conditions;
  const MemberSight* leader = status.leader_sight();
  if (leader == nullptr) {
    out.push_back(condition("no_leader"));
  } else if (!leader->status) {
    out.push_back(leader->endpoint.empty() ? condition("leader_not_queried", leader->name)
                                           : condition("leader_not_responding", leader->name));
  } else if (!status.leader_answers) {
    out.push_back(status.standby_cluster() ? condition("standby_leader_down", leader->name, outage_details(*leader))
                                           : condition("leader_not_primary", leader->name, outage_details(*leader)));
  } else if (status.standby_cluster() && leader->state != "streaming") {
    // The member's own restore_command does not read the remote primary's archive.
    const bool own_archive = leader->status->pgdba && leader->status->pgdba->remote_source.empty();
    if (leader->state != "in archive recovery" || own_archive)
      out.push_back(condition("standby_leader_no_wal", leader->name));
  }
}

// For a member that was not queried. The leader knows only of the standbys that stream from it.
bool may_be_streaming(const Sight& status, const MemberSight& member) {
  const MemberSight* leader = status.leader_sight();
  if (leader == nullptr || !leader->status || !status.leader_answers) return true;
  if (model::is_nostream(member.tags)) return true;
  const MemberSight* relay = status.find(model::replicates_from(member.tags));
  if (relay != nullptr && relay != leader && relay != &member && member.state != "running") return true;
  return std::ranges::any_of(leader->status->replication, [&](const WalSender& sender) {
    return sender.application_name == member.name && sender.state == "streaming";
  });
}

void add_replica_conditions(Sight& status) {
  model::Conditions& out = status.conditions;
  const auto timeline = status.leader_sight() != nullptr ? status.leader_sight()->timeline : std::nullopt;
  std::vector<std::string> primaries;
  for (const MemberSight& member : status.members) {
    const bool primary = member.status && runs_as_primary(*member.status);
    if (primary) primaries.push_back(member.name);
    if (status.leader == member.name) continue;
    const bool runs = member.state == "running" || member.state == "in archive recovery";
    // A member's key still says "streaming" if its WAL receiver hangs after the leader has closed the connection.
    const bool denied = !member.status && member.state == "streaming" && !may_be_streaming(status, member);
    const bool streams =
        (member.replicates() && !denied) || (runs && !member.status && may_be_streaming(status, member));
    if (primary) {
      out.push_back(condition("primary_without_lock", member.name));
    } else if ((runs || denied) && !streams) {
      out.push_back(condition("not_streaming", member.name));
    } else if (!streams) {
      out.push_back(condition("member_down", member.name, member.state, outage_details(member)));
    } else if (timeline && member.timeline && member.timeline != timeline && member.state != "in archive recovery") {
      out.push_back(
          condition("wrong_timeline", member.name, std::to_string(*member.timeline), std::to_string(*timeline)));
    }
  }
  if (primaries.size() > 1) out.push_back(condition("multiple_primaries", join(primaries, ", ")));
}

// The member's own conditions, and its link to the leader. `isolated`: no responding replica reaches the leader.
model::Conditions reported_by(const Sight& status, const PgdbaStatus& own, bool isolated) {
  model::Conditions out = own.conditions;
  if (const MemberSight* leader = status.leader_sight(); leader != nullptr && own.cannot_reach_leader) {
    const std::string address = host_port(leader->host, leader->port.value_or(5432));
    out.push_back(isolated ? condition("leader_isolated", leader->name, address)
                           : condition("leader_link_down", leader->name, address));
  }
  return out;
}

// Roles are replicated, so members often report the same problem. It is listed once, after their names.
void add_reported_conditions(Sight& status) {
  const auto cut_off = std::ranges::count_if(status.members, [](const MemberSight& member) {
    return member.status && member.status->pgdba && member.status->pgdba->cannot_reach_leader;
  });
  std::vector<std::pair<Condition, std::vector<std::string>>> reports;
  for (const MemberSight& member : status.members) {
    if (!member.status || !member.status->pgdba) continue;
    for (Condition& reported : reported_by(status, *member.status->pgdba, cut_off + 1 >= status.answers)) {
      const auto same = std::ranges::find_if(reports, [&](const auto& report) {
        if (is_about_etcd_storage(reported))
          return report.first.code == reported.code && report.first.field("version") == reported.field("version");
        return reported.degrades() && report.first == reported;
      });
      if (same == reports.end()) {
        reports.emplace_back(std::move(reported), std::vector{member.name});
      } else {
        same->second.push_back(member.name);
      }
    }
  }
  for (auto& [reported, names] : reports) {
    if (!is_about_etcd_storage(reported)) {
      reported.member = names.size() == 1 ? names.front() : "";
      reported.fields["reporters"] = join(names, ", ");
      reported.text = fmt::format("{}: {}", reported.field("reporters"), reported.text);
    }
    status.conditions.push_back(std::move(reported));
  }
}

// With an outdated report, only a response from every member shows that there is no leader beyond a partition.
bool leader_is_unknown(const Sight& status) {
  const auto unlocked = [](const MemberSight& member) { return member.status && member.status->cluster_unlocked; };
  return status.outdated && !status.leader_answers && !std::ranges::all_of(status.members, unlocked);
}

// A lock that has just expired does not count, because etcd reported that expiry.
bool no_member_reaches_etcd(const Sight& status, WallTime now) {
  return status.answers > 0 && std::ranges::all_of(status.members, [&](const MemberSight& member) {
           if (!member.status) return true;
           const auto seen = member.status->dcs_last_seen;
           return member.status->cluster_unlocked && seen &&
                  now - WallTime(std::chrono::seconds(*seen)) > (member.status->pgdba ? 10s : 30s);
         });
}

}  // namespace

std::string_view to_string(Health health) {
  static constexpr std::array<std::string_view, 5> kNames = {"healthy", "paused", "degraded", "critical", "unknown"};
  return kNames.at(static_cast<size_t>(health));
}

Health judge_health(const Sight& status) {
  if (status.stopped) return Health::critical;
  if (status.answers == 0 || leader_is_unknown(status)) return Health::unknown;
  // The advice of a member that keeps writes can have been withdrawn.
  if (std::ranges::contains(status.conditions, model::Severity::critical, &Condition::severity) ||
      std::ranges::any_of(status.members, &MemberSight::keeps_writes))
    return Health::critical;
  if (std::ranges::any_of(status.conditions, &Condition::degrades)) return Health::degraded;
  return status.pause ? Health::paused : Health::healthy;
}

void add_member_conditions(Sight& status) {
  add_leader_conditions(status);
  add_replica_conditions(status);
  if (const auto circle = members_in_a_circle(status); status.pause && !circle.empty())
    status.conditions.push_back(condition("streaming_cycle", join(circle, ", ")));
  status.conditions.append_range(find_flow_problems(status));
  add_reported_conditions(status);
  for (const MemberSight& member : status.members) {
    if (!member.status || !member.status->pgdba) continue;
    const PgdbaStatus& own = *member.status->pgdba;
    if (own.bad_setting && own.failure.empty())
      status.conditions.push_back(condition("unusable_setting", member.name, own.bad_setting->text));
  }
  if (status.pause) status.conditions.push_back(condition("paused"));
}

model::Conditions etcd_conditions(std::span<const EtcdMemberState> members, const std::string& doubt) {
  model::Conditions out;
  int healthy_voters = 0;
  for (const EtcdMemberState& member : members) {
    if (member.state.empty()) {
      healthy_voters += member.voter ? 1 : 0;
      continue;
    }
    const std::string service = member.name.starts_with("etcd") ? member.name : "etcd on " + member.name;
    out.push_back(condition("etcd_member_down", service, member.state).about(member.name));
  }
  if (healthy_voters <= std::ranges::count_if(members, &EtcdMemberState::voter) / 2)
    out.push_back(condition("etcd_no_quorum", doubt));
  return out;
}

bool is_about_etcd_storage(const Condition& condition) {
  return condition.is_any_of({"etcd_full", "etcd_almost_full", "etcd_outdated"});
}

bool etcd_prevents_recovery(const Sight& status) {
  return model::has(status.conditions, "etcd_full") || model::has(status.conditions, "etcd_no_quorum");
}

void conclude_conditions(Sight& status, WallTime now) {
  if (!model::has(status.conditions, "etcd_no_quorum") && (status.outdated || no_member_reaches_etcd(status, now)))
    status.conditions.push_back(condition("etcd_no_quorum", ", or the responding members cannot reach it"));
  const bool unsafe = etcd_prevents_recovery(status);
  const bool unknown = leader_is_unknown(status);
  std::erase_if(status.conditions, [&](const Condition& each) {
    return (unsafe && each.is_any_of({"no_election", "writes_kept", "etcd_restored"})) ||
           (unknown && each.is("no_leader"));
  });
}

}  // namespace pgdba::wire
