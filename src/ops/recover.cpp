// The members have reported their WAL positions in etcd (GET /recovery). The operator sees these and the missing
// members before confirming. The request goes to the chosen member, which takes the lock once no former leader can be
// running.
#include "ops/recover.h"

#include <fmt/format.h>

#include <algorithm>

#include "ops/action.h"
#include "ops/recover_plan.h"

namespace pgdba::ops {

Outcome<Sight> let_lead(ClusterAction& action, const Holder& leader, double timeout_s) {
  Progress& progress = action.context.progress;
  const MemberSight* member = action.before.find(leader.name);
  if (member == nullptr || member->endpoint.empty()) {
    return give_up(Exit::unreachable, fmt::format("{} is not reachable from this machine", leader.name),
                   action.status_command());
  }
  progress.restart_clock();
  const BootTime deadline = action.context.loop.after(from_seconds(timeout_s));
  auto done = action.send(member->endpoint, "POST", "/recovery", "{}", from_seconds(timeout_s));
  if (!done && done.error().exit != Exit::timed_out) return std::unexpected(done.error());
  if (done && done->status >= 400) {
    return give_up(done->status < 500 ? Exit::refused : Exit::failed, client::message_of(*done),
                   action.status_command());
  }
  auto after = action.wait_until([](const Sight& status) { return status.leader && status.leader_answers; }, deadline);
  if (!after) {
    return give_up(Exit::timed_out,
                   fmt::format("promotion of {} was requested, but it is not the primary yet", leader.name),
                   action.status_command());
  }
  progress.phase(fmt::format("{} is the leader", *after->leader));
  action.say_if_strict_mode_is_suspended();
  return *after;
}

std::string missing_members_warning(const wire::JsonValue& recovery) {
  std::vector<std::string> missing;
  for (const Holder& holder : read_holders(recovery)) {
    if (!holder.running) missing.push_back(holder.name);
  }
  if (missing.empty() || (recovery["replica_lease"].is_null() && recovery["failsafe_mode"].is_null())) return {};
  return fmt::format(" A primary can keep accepting writes without etcd: continue only if PostgreSQL is stopped on {}.",
                     fmt::join(missing, " and "));
}

Done nothing_to_recover(const ClusterAction& action, const std::string& leader, const std::string& wanted) {
  if (!wanted.empty() && wanted != leader) {
    if (auto known = action.member(wanted); !known) return std::unexpected(known.error());
    return give_up(Exit::refused, fmt::format("{} is the leader: there is nothing to recover", leader),
                   fmt::format("pgdba cluster switchover{} --candidate {}", action.target.flag(), wanted));
  }
  action.progress().say(fmt::format("{} is the leader: there is nothing to recover; nothing was changed", leader));
  return Exit::done;
}

std::string why_nobody_leads(Rest& rest, const Target& target, const Sight& status, Duration timeout) {
  const std::string endpoint = client::best_endpoint(status);
  // No automatic election is expected during a pause, and the members' view is outdated while etcd is unreachable.
  const bool etcd_away = status.dcs_last_seen && rest.loop().wall_now() - *status.dcs_last_seen > 30s;
  if (status.leader || status.pause || etcd_away || endpoint.empty()) return {};
  auto answer = rest.call({.url = endpoint + "/recovery"}, timeout);
  if (!answer || answer->status >= 300) return {};
  auto told = wire::parse_json_value(answer->body);
  return told ? why_none_leads(*told, target.flag()) : std::string();
}

// etcd has no position of a stopped member, such as a former leader that waits for its voters, but its agent has. A
// member that reports a failure might not start as the leader.
static wire::JsonValue with_stopped_positions(wire::JsonValue recovery, const Sight& status) {
  const auto* listed = recovery["members"].as_list();
  if (listed == nullptr || listed->empty() || !recovery.boolean("cluster_known")) return recovery;
  wire::JsonValue members;
  for (wire::JsonValue entry : *listed) {
    const MemberSight* member = status.find(entry.text("name"));
    if (entry["lsn"].is_null() && member != nullptr && member->status && member->status->pgdba) {
      const wire::PgdbaStatus& own = *member->status->pgdba;
      if (own.position && own.failure.empty()) {
        if (own.position->term != 0) entry.set("term", static_cast<int64_t>(own.position->term));
        entry.set("timeline", static_cast<int64_t>(own.position->timeline)).set("lsn", format_lsn(own.position->lsn));
      }
    }
    members.add(std::move(entry));
  }
  recovery.set("members", std::move(members));
  return recovery;
}

Outcome<wire::JsonValue> fetch_recovery(ClusterAction& action) {
  auto answer = action.send(client::best_endpoint(action.before), "GET", "/recovery", "", 5s);
  if (!answer) return std::unexpected(answer.error());
  auto told = wire::parse_json_value(answer->body);
  if (answer->status >= 300 || !told || (*told)["members"].is_null()) {
    return give_up(Exit::failed,
                   "this member cannot report the members' WAL positions: it runs Patroni, or has not reached etcd yet",
                   action.status_command());
  }
  return with_stopped_positions(*told, action.before);
}

Outcome<wire::JsonValue> await_positions(ClusterAction& action) {
  auto report = fetch_recovery(action);
  const auto complete = [&] {
    return !report || !report->text("leader").empty() ||
           std::ranges::none_of(read_holders(*report), [](const Holder& h) { return h.running && !h.lsn; });
  };
  if (complete()) return report;
  action.progress().say("waiting for the running members to report their WAL positions");
  const auto poll = [&](const Sight& current) {
    action.before = current;  // a member that has just started may be chosen
    report = fetch_recovery(action);
    return complete();
  };
  (void)action.wait_until(poll, action.context.loop.after(5s), 2s);
  return report;
}

}  // namespace pgdba::ops
