// `pgdba cluster switchover` and `cluster failover`: another leader, by the cluster's own protocol (POST /switchover,
// /failover). What is unsafe is refused here with numbers before anything is sent; the members have the last word.
#include <fmt/format.h>

#include <algorithm>

#include "base/human.h"
#include "base/text.h"
#include "model/slots.h"
#include "model/tags.h"
#include "ops/move.h"
#include "ops/unlogged_tables.h"
#include "wire/patroni_rest.h"

namespace pgdba::ops {

namespace {

// Without synchronous replication only this bounds what a new leader may lack; Patroni's default of the setting.
constexpr uint64_t kFarBehind = 1048576;

bool sync_mode(const Sight& sight) {
  for (const MemberSight& member : sight.members) {
    if (member.in_sync()) return true;
  }
  return false;
}

// Why this member should not lead now; empty: it can.
std::string objection(const Sight& sight, const MemberSight& candidate) {
  if (!candidate.status && candidate.state == "streaming") return fmt::format("the agent of {} was not reached", candidate.name);
  if (!candidate.status) return fmt::format("{} is {}", candidate.name, candidate.state);
  if (candidate.status->tags.nofailover) return fmt::format("{} has the tag nofailover", candidate.name);
  if (!candidate.status->tags.may_lead()) return fmt::format("{} has a failover_priority below 1", candidate.name);
  if (!candidate.status->replica) return fmt::format("PostgreSQL on {} is {}", candidate.name, candidate.state);
  // Who streams comes to the leader's timeline, and gets the rest when writes stop; the leader judges whether it would in time.
  const MemberSight* leader = sight.leader_sight();
  if (!leader || candidate.state == "streaming") return {};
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
std::string possible_loss(const Sight& sight, const MemberSight& candidate) {
  if (!candidate.received) return fmt::format("{} has not reported a WAL position", candidate.name);
  for (const MemberSight& other : sight.members) {
    std::optional<Lsn> theirs =
        other.status && other.status->primary ? std::optional(other.status->primary->location) : other.received;
    if (other.name != candidate.name && theirs && *theirs > *candidate.received) {
      return fmt::format("{} has received WAL up to {}, {} up to {}: {} more bytes", candidate.name,
                         format_lsn(*candidate.received), other.name, format_lsn(*theirs),
                         lag_bytes(*theirs, *candidate.received));
    }
  }
  return {};
}

Outcome<void> check_leader(const ClusterAction& action, const MoveOptions& options) {
  if (options.failover || action.before.leader) return {};
  return give_up(Exit::refused,
                 "there is no leader to switch over from; check the status for missing members, or force a leader",
                 fmt::format("pgdba cluster recover{} --dry-run", action.target.flag()));
}

Outcome<void> check_safe(const ClusterAction& action, const MoveOptions& options) {
  const Sight& before = action.before;
  const char* verb = options.failover ? "failover" : "switchover";
  if (!options.candidate.empty()) {
    auto candidate = action.member(options.candidate);
    if (!candidate) return std::unexpected(candidate.error());
    if (before.leader == options.candidate)
      return give_up(Exit::refused, fmt::format("{} is already the leader", options.candidate),
                     action.status_command());
    std::string why = objection(before, **candidate);
    if (options.failover && !why.empty() && options.allow_data_loss && (*candidate)->status) why.clear();
    if (!why.empty())
      return give_up(Exit::refused, fmt::format("{} to {}: {}", verb, options.candidate, why), action.status_command());
    // A cascaded candidate connects to the leader and receives all WAL before it takes over.
    if (!options.failover && !model::replicates_from((*candidate)->status->tags).empty()) return {};
    bool outside = sync_mode(before) && !(*candidate)->in_sync();
    if (outside && !options.failover) {
      return give_up(
          Exit::refused,
          fmt::format("{} is not in the synchronous set, so it may lack acknowledged writes", options.candidate),
          "a candidate whose SYNC is quorum or sync: " + action.status_command());
    }
    std::string loss = options.failover && !before.leader_answers ? possible_loss(before, **candidate) : std::string();
    if ((outside || !loss.empty()) && !options.allow_data_loss) {
      std::string reason =
          outside ? fmt::format("{} is not in the synchronous set and may lack acknowledged writes", options.candidate)
                  : loss;
      return give_up(Exit::refused, "failover would lose data: " + reason,
                     "another candidate, or the same command with --allow-data-loss");
    }
    return {};
  }
  std::vector<std::string> reasons;
  for (const MemberSight& member : before.members) {
    if (member.name == before.leader) continue;
    std::string why = objection(before, member);
    if (why.empty() && sync_mode(before) && !member.in_sync()) why = member.name + " is not in the synchronous set";
    if (why.empty()) return {};
    reasons.push_back(why);
  }
  return give_up(
      Exit::refused,
      fmt::format("no member can take over: {}", reasons.empty() ? "there are no other members" : join(reasons, "; ")),
      action.status_command());
}

// The member's message is quoted only if it reports a failure: it can report success as soon as the lock has moved,
// before the promotion has finished.
Failure move_failure(ClusterAction& action, const MoveOptions& options, const Outcome<net::Response>& answer, Exit exit) {
  if (!answer) {
    return {exit,
            fmt::format("timed out after {:g} s; the {} may still complete, so check the status before you repeat it", options.timeout_s,
                        options.failover ? "failover" : "switchover"),
            action.status_command()};
  }
  if (answer->status >= 400) {
    const std::string message = client::message_of(*answer);
    if (message == wire::switchover_not_written().text)
      return {exit, message + ": etcd is unavailable, slow or full, and a delayed request can still take effect", action.status_command()};
    const bool blocked = message.find("transactions were still open") != std::string::npos;
    if (!blocked || options.failover || options.terminate_clients) return {exit, message, action.status_command()};
    return {exit, message,
            fmt::format("pgdba cluster switchover{}{} --terminate-clients", action.target.flag(),
                        options.candidate.empty() ? "" : " --candidate " + options.candidate)};
  }
  const Sight sight = action.look_again();
  const std::string state = sight.leader && sight.leader == action.before.leader ? *sight.leader + " is the leader again"
                                                                                 : "no new primary accepts writes yet";
  return {exit,
          fmt::format("the {} did not complete: {}{}{}", options.failover ? "failover" : "switchover", state,
                      sight.problems.empty() ? "" : "; ", join(sight.problems, "; ")),
          "pgdba doctor" + action.target.flag()};
}

void warn_of_unready_members(ClusterAction& action, const std::string& candidate) {
  for (const MemberSight& member : action.before.members) {
    if (!member.status || !member.status->pgdba) continue;
    const wire::PgdbaStatus& status = *member.status->pgdba;
    if (member.name == action.before.leader && status.bad_setting && !action.before.standby_cluster())
      action.progress().warn(fmt::format("{} may not rejoin as a replica: {}", member.name, status.bad_setting->text));
    if (!candidate.empty() && member.name != candidate) continue;
    for (const std::string& warning : status.warnings) {
      if (warning.starts_with(model::kSlotNotCopied)) action.progress().warn(fmt::format("{} {}", member.name, warning));
    }
  }
}

}  // namespace

Outcome<void> check_safe_soon(ClusterAction& action, const MoveOptions& options) {
  auto coming = [&](const Sight& sight) {
    return std::ranges::any_of(sight.members, [&](const MemberSight& member) {
      return (options.candidate.empty() || member.name == options.candidate) && sight.soon_in_sync(member);
    });
  };
  auto safe = check_safe(action, options);
  if (safe || options.failover || !coming(action.before)) return safe;
  (void)action.wait_until(
      [&](const Sight& sight) {
        action.before = sight;
        return check_safe(action, options).has_value() || !coming(sight);
      },
      action.context.loop.after(5s));
  return check_safe(action, options);
}

Outcome<LeaderChange> move_leader(Context& context, const MoveOptions& options) {
  auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ClusterAction& action = **begun;
  Progress& progress = context.progress;
  const Sight& before = action.before;
  if (options.failover && options.candidate.empty())
    return give_up(
        Exit::usage, "failover needs --candidate MEMBER",
        fmt::format("pgdba cluster failover{} --candidate {}", action.target.flag(),
                    before.members.size() > 1 ? before.members.back().name : "MEMBER"));
  if (auto leads = check_leader(action, options); !leads) return std::unexpected(leads.error());
  if (auto safe = check_safe_soon(action, options); !safe) return std::unexpected(safe.error());
  if (!options.failover) warn_of_unlogged_tables(action);
  warn_of_unready_members(action, options.candidate);
  std::string to = options.candidate.empty() ? "the best replica" : options.candidate;
  std::string from = before.leader.value_or("nobody");
  if (progress.dry_run()) {
    progress.plan(fmt::format("would {} from {} to {}\n", options.failover ? "fail over" : "switch over", from, to));
    return LeaderChange{};
  }
  std::string question = fmt::format("{} cluster {} from {} to {}?", options.failover ? "Fail over" : "Switch over",
                                     action.target.name.empty() ? before.scope : action.target.name, from, to);
  if (options.allow_data_loss) question += " Acknowledged writes may be lost.";
  if (options.terminate_clients) question += " Pooler clients with long transactions will be disconnected, unless transaction recovery applies.";
  if (auto sure = progress.confirm(question); !sure) return std::unexpected(sure.error());
  auto leader = carry_out_move(action, options);
  if (!leader) return std::unexpected(leader.error());
  return LeaderChange{before.leader, *leader};
}

Outcome<std::string> carry_out_move(ClusterAction& action, const MoveOptions& options) {
  Context& context = action.context;
  Progress& progress = context.progress;
  const Sight& before = action.before;
  // It may have gone since it was looked at last.
  if (auto leads = check_leader(action, options); !leads) return std::unexpected(leads.error());
  const std::string from = before.leader.value_or("nobody");
  auto probe = before.standby_cluster() ? nullptr : action.deployment->start_write_probe();
  wire::SwitchoverRequest request;
  request.switchover = !options.failover;
  request.leader = options.failover ? "" : *before.leader;
  request.candidate = options.candidate;
  request.terminate_clients = options.terminate_clients;
  progress.restart_clock();
  BootTime deadline = context.loop.after(from_seconds(options.timeout_s));
  auto answer = action.send(client::best_endpoint(before), "POST", options.failover ? "/failover" : "/switchover",
                            wire::format_switchover_request(request), from_seconds(options.timeout_s));
  // The member waits for less time than --timeout allows.
  if (answer && wire::is_switchover_status_unknown(client::message_of(*answer))) answer = give_up(Exit::timed_out, client::message_of(*answer));
  if (!answer && answer.error().exit != Exit::timed_out) return std::unexpected(answer.error());
  if (answer && answer->status >= 400 && answer->status < 500) {
    const bool wants_name = before.pause && options.candidate.empty();
    return give_up(Exit::refused, client::message_of(*answer),
                   wants_name ? fmt::format("pgdba cluster switchover{} --candidate MEMBER", action.target.flag()) : action.status_command());
  }
  bool unsure = !answer || answer->status >= 500;
  // Questions to the members would take the processor from a promotion on this machine.
  if (probe && !unsure) probe->wait_acknowledged(2, 1s);
  // The member's word is not the effect: a running primary with the lock is.
  auto after = action.wait_until(
      [&](const Sight& sight) {
        if (unsure && sight.leader == before.leader && sight.leader_answers && answer)
          return true;  // it said that it failed, and so it looks
        return sight.leader && sight.leader_answers && sight.leader != before.leader;
      },
      deadline);
  if (!after || after->leader == before.leader)
    return std::unexpected(move_failure(action, options, answer, after ? Exit::failed : Exit::timed_out));
  if (!options.candidate.empty() && after->leader != options.candidate) {
    return give_up(Exit::partly,
                   fmt::format("{} is now the leader, not {}{}", *after->leader, options.candidate,
                               answer && answer->status >= 400 ? ": " + client::message_of(*answer) : ""),
                   action.status_command());
  }
  progress.phase(fmt::format("{} is the leader{}", *after->leader, gap_text(probe.get())));
  probe.reset();
  const MemberSight* old = before.leader ? after->find(*before.leader) : nullptr;
  if (old != nullptr && old->status) {  // it answers: a member that is gone need not follow
    auto follows = action.wait_until(
        [&](const Sight& sight) {
          const MemberSight* member = sight.find(from);
          return member != nullptr && member->replicates() && sight.leader == after->leader;
        },
        std::max(deadline, context.loop.after(10s)));
    if (!follows) return give_up(Exit::partly, fmt::format("{} is the leader, but {} is not following it yet", *after->leader, from), action.status_command());
    progress.phase(fmt::format("{} follows the new leader", from));
  }
  return *after->leader;
}

}  // namespace pgdba::ops
