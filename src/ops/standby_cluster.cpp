#include "ops/standby_cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "base/text.h"
#include "base/units.h"
#include "conf/patroni_keys.h"
#include "model/local.h"
#include "ops/upgrade/upgrade.h"
#include "wire/config_json.h"

namespace pgdba::ops {

namespace {

constexpr Duration kRoleChangeTimeout = 120s;
constexpr Duration kPositionReportTime = 3s;
constexpr Duration kLastSegmentTimeout = 45s;

// Only values that differ from `before` are checked. Empty: there is no error.
std::string standby_section_error(const wire::JsonValue& before, const wire::JsonValue& after) {
  if (after.as_object() == nullptr) return {};
  for (const auto& [name, value] : *after.as_object()) {
    if (value == before[name]) continue;
    if (std::string problem = conf::standby_key_problem(name); !problem.empty()) return problem;
    if (name != "recovery_min_apply_delay") continue;
    const auto delay = parse_duration(
        value.as_text() != nullptr ? *value.as_text() : wire::format_json_value(value, JsonStyle::compact), 1ms);
    if (!delay || *delay < Duration{} || to_ms(*delay) > std::numeric_limits<int32_t>::max())
      return "standby_cluster.recovery_min_apply_delay must be a duration between 0 and 24d, such as 30min";
  }
  return {};
}

std::string own_member_error(const Sight& status, const model::StandbyCluster& standby) {
  for (const std::string& url : standby.conn_urls) {
    const auto address = wire::parse_conn_url(url);
    for (const MemberSight& member : status.members) {
      if (address && member.host == address->host && member.port == address->port)
        return fmt::format("standby_cluster.host names {}, which is a member of this cluster", member.name);
    }
  }
  return {};
}

enum class MemberWal { contained, ahead, unknown };

// The member's position is the one in `before`, so that the leader can reach it while WAL still arrives.
MemberWal compare_with_leader(const std::string& name, const Sight& before, const Sight& now) {
  const auto position = [](const MemberSight* member) {
    if (member == nullptr) return std::optional<Lsn>();
    if (member->status) return member->status->wal_position();
    return member->endpoint.empty() ? std::max(member->received, member->lsn) : std::nullopt;
  };
  const MemberSight *member = now.find(name), *leader = now.leader_sight();
  if (member != nullptr && (member == leader || member->state == model::to_string(model::PgState::creating_replica)))
    return MemberWal::contained;
  if (!position(member) || !position(leader) || member->timeline != leader->timeline) return MemberWal::unknown;
  if (position(before.find(name)).value_or(*position(member)) > position(leader)) return MemberWal::ahead;
  return member->replicates() ? MemberWal::contained : MemberWal::unknown;
}

// Even a member that is ahead can be on an abandoned timeline with the same number as the leader's.
std::string discarded_wal_warning(const ClusterAction& action, const MemberSight& member, MemberWal wal) {
  std::string preparation;
  if (!member.tags.may_lead()) preparation += "remove the tag that prevents its election, reload it, and ";
  if (member.endpoint.empty()) preparation += "make its agent reachable (see --patroni-url), and ";
  return fmt::format(
      "{0} {1} WAL that the standby leader lacks, which the promotion can discard; compare their data without an apply "
      "delay, and only if {0} has the data to keep, {2}run: pgdba cluster failover{3} --candidate {0}{4}",
      member.name, wal == MemberWal::ahead ? "has" : "may have", preparation, action.target.flag(),
      wal == MemberWal::ahead ? "" : " --allow-data-loss");
}

// Without a remote host, the standby leader starts only when it has archived its last segment or has given up waiting
// (pg/archive/demoted_wal.h). The other cluster must not be promoted before.
void await_last_segment(ClusterAction& action) {
  const auto reading = wire::parse_dynamic_config(action.fetch_config().value_or(""));
  if (!reading || !reading->config.standby_cluster || !reading->config.standby_cluster->conn_urls.empty()) return;
  const auto started = action.wait_until([](const Sight& status) { return status.leader_answers; },
                                         action.context.loop.after(kLastSegmentTimeout));
  if (started && !model::has(started->conditions, "wal_not_archived")) return;
  action.progress().warn("the last WAL may not be archived yet; before you promote the other cluster, check: " +
                         action.status_command());
}

}  // namespace

Outcome<void> require_primary(const ClusterAction& action, std::string_view what) {
  if (!action.before.standby_cluster()) return {};
  return give_up(Exit::refused, fmt::format("cannot {} in a standby cluster", what),
                 "the same command on the primary cluster, or first: pgdba cluster promote" + action.target.flag());
}

void warn_of_dropped_slots(const ClusterAction& action, const std::string& config) {
  const auto reading = wire::parse_dynamic_config(config);
  if (!reading) return;
  for (const auto& [name, kind] : reading->config.slots) {
    if (!kind.logical) continue;
    action.progress().warn(
        fmt::format("the demotion drops logical slot {}: its consumer misses all changes that it has not read yet, and "
                    "those until the slot is created again",
                    name));
  }
}

void warn_of_discarded_wal(ClusterAction& action, const Sight& before) {
  if (const MemberSight* leader = before.leader_sight(); leader == nullptr || leader->endpoint.empty()) {
    action.progress().warn(fmt::format(
        "members may have WAL that the standby leader lacks, which the promotion can discard; to compare them, {}, "
        "and repeat this command with --dry-run",
        leader == nullptr ? fmt::format("{}wait until there is a leader", before.pause ? "resume the cluster, " : "")
                          : fmt::format("make the agent of {} reachable (see --patroni-url) or wait for its successor",
                                        leader->name)));
    return;
  }
  Sight latest = before;
  // The leader's report can be older than that of a member.
  const auto has_settled = [&](const Sight& now) {
    if (now.leader == before.leader) latest = now;
    return std::ranges::all_of(before.members, [&](const MemberSight& member) {
      return !member.status || compare_with_leader(member.name, before, latest) == MemberWal::contained;
    });
  };
  if (!has_settled(before)) (void)action.wait_until(has_settled, action.context.loop.after(kPositionReportTime));
  for (const MemberSight& member : before.members) {
    const MemberWal wal = compare_with_leader(member.name, before, latest);
    if (wal != MemberWal::contained) action.progress().warn(discarded_wal_warning(action, member, wal));
  }
}

Outcome<RoleChange> check_role_change(ClusterAction& action, const std::string& before, const std::string& after,
                                      bool force) {
  const auto section = [](const std::string& json) -> wire::JsonValue {
    return wire::parse_json_value(json).value_or(wire::JsonValue())["standby_cluster"];
  };
  const auto current = wire::parse_dynamic_config(before), wanted = wire::parse_dynamic_config(after);
  if (!current || !wanted || section(before) == section(after)) return RoleChange::none;
  const auto& standby = wanted->config.standby_cluster;
  std::string error = standby_section_error(section(before), section(after));
  if (error.empty() && standby) error = own_member_error(action.before, *standby);
  if (!error.empty() && !force)
    return give_up(Exit::refused, "the configuration was not changed: " + error,
                   "correct it; --force stores it anyway");
  if (!standby && !section(after).is_null())
    action.progress().warn("standby_cluster has no effect without host, port or restore_command");
  if (standby.has_value() == current->config.standby_cluster.has_value()) return RoleChange::none;
  if (auto allowed = refuse_during_upgrade(action); !allowed) return std::unexpected(allowed.error());
  if (wanted->config.site.linked && !force) {
    return give_up(Exit::refused, "this cluster is one of two sites, whose roles must change together",
                   fmt::format("pgdba cluster {}{}", standby ? "demote" : "promote", action.target.flag()));
  }
  action.progress().warn(standby ? "this demotes the cluster: it stops accepting writes, and data that the remote "
                                   "primary does not have can be discarded"
                                 : "this promotes the cluster: it stops replicating and accepts writes; stop or demote "
                                   "the remote primary first");
  if (standby) {
    warn_of_dropped_slots(action, before);
  } else {
    warn_of_discarded_wal(action, action.before);
  }
  if (!wanted->config.pause) return standby ? RoleChange::demotion : RoleChange::promotion;
  action.progress().warn("the cluster is paused; to complete the change, run: pgdba cluster resume" +
                         action.target.flag());
  return RoleChange::none;
}

void warn_of_abandoned_archive(const ClusterAction& action, const Sight& status) {
  for (const model::Condition& condition : status.conditions) {
    if (condition.is("promoted_without_archive")) action.progress().warn(condition.text);
  }
}

Outcome<void> await_role_change(ClusterAction& action, RoleChange change) {
  if (change == RoleChange::none) return {};
  const bool demotion = change == RoleChange::demotion;
  const auto changed = [&](const Sight& status) {
    return status.standby_cluster() == demotion && (demotion || status.leader_answers);
  };
  const auto after = action.wait_until(changed, action.context.loop.after(kRoleChangeTimeout));
  if (!after) {
    return give_up(Exit::timed_out,
                   fmt::format("the configuration is stored, but the {} has not completed yet",
                               demotion ? "demotion" : "promotion"),
                   action.status_command());
  }
  if (demotion) await_last_segment(action);
  warn_of_abandoned_archive(action, *after);
  action.context.progress.phase(
      fmt::format("{} is the {}", after->leader.value_or(""), demotion ? "standby leader" : "primary"));
  return {};
}

}  // namespace pgdba::ops
