// `pgdba cluster switchover` and `cluster failover`: another leader, by the cluster's own protocol (POST /switchover,
// /failover). What is unsafe is refused here with numbers before anything is sent; the members have the last word.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "ops/move.h"
#include "ops/unlogged_tables.h"
#include "wire/patroni_rest.h"

namespace pgdba::ops {

namespace {

wire::Action action_of(const MoveOptions& options) {
  wire::Action out{options.failover ? wire::Action::Kind::failover : wire::Action::Kind::switchover};
  if (!options.candidate.empty()) out.members = {options.candidate};
  out.force = options.allow_data_loss;
  out.allows_slot_loss = options.allow_slot_loss;
  return out;
}

Outcome<void> check_safe(const ClusterAction& action, const MoveOptions& options) {
  return action.check(action_of(options)).transform([](const model::Conditions&) {});
}

// The leader's last observation can be a second old, and lack a slot that a script has just created.
void refresh_leader_status(ClusterAction& action) {
  const auto leader = std::ranges::find(action.before.members, action.before.leader, &MemberSight::name);
  if (leader == action.before.members.end() || !leader->status || !leader->status->pgdba) return;
  const auto answer = action.rest.call({.url = leader->endpoint + "/patroni", .fresh = true}, client::kSlowMemberTimeout);
  if (!answer) return;
  if (const auto status = wire::parse_status_answer(answer->body); status && status->pgdba) leader->status->pgdba->logical = status->pgdba->logical;
}

// A standby restarts to copy a slot, so any other refusal may be temporary as well.
void await_slot_copies(ClusterAction& action, const MoveOptions& options) {
  const auto is_ready = [&](const Sight& sight) {
    action.before = sight;
    return check_safe(action, options).has_value() || !sight.leader_answers;
  };
  const double seconds = std::min(options.timeout_s, 30.0);
  action.progress().say(fmt::format("waiting for a copy of the logical replication slots (up to {:g} s)", seconds));
  (void)action.wait_until(is_ready, action.context.loop.after(from_seconds(seconds)));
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
    const bool blocked = client::has_code(*answer, "open_transactions");
    if (!blocked || options.failover || options.terminate_clients) return {exit, message, action.status_command()};
    return {exit, message,
            fmt::format("pgdba cluster switchover{}{} --terminate-clients", action.target.flag(),
                        options.candidate.empty() ? "" : " --candidate " + options.candidate),
            std::string(model::Code("open_transactions").name())};
  }
  const Sight sight = action.look_again();
  const std::string state = sight.leader && sight.leader == action.before.leader ? *sight.leader + " is the leader again"
                                                                                 : "no new primary accepts writes yet";
  return {exit,
          fmt::format("the {} did not complete: {}{}{}", options.failover ? "failover" : "switchover", state,
                      sight.problems().empty() ? "" : "; ", join(sight.problems(), "; ")),
          "pgdba doctor" + action.target.flag()};
}

}  // namespace

Outcome<void> check_safe_soon(ClusterAction& action, const MoveOptions& options) {
  auto coming = [&](const Sight& sight) {
    return std::ranges::any_of(sight.members, [&](const MemberSight& member) {
      return (options.candidate.empty() || member.name == options.candidate) && sight.soon_in_sync(member);
    });
  };
  if (!options.failover) refresh_leader_status(action);
  if (wire::awaits_slot_copy(action.before, action_of(options))) {
    await_slot_copies(action, options);
    return check_safe(action, options);
  }
  auto safe = check_safe(action, options);
  if (safe || options.failover || !action.before.leader || !coming(action.before)) return safe;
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
  if (auto safe = check_safe_soon(action, options); !safe) return std::unexpected(safe.error());
  wire::Action planned = action_of(options);
  if (wire::empties_unlogged_tables(before, planned)) planned.unlogged_tables = unlogged_tables(action);
  if (auto warnings = action.check_and_warn(planned); !warnings) return std::unexpected(warnings.error());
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
  if (!options.failover && !before.leader) return std::unexpected(action.failure_of(model::condition("switchover_without_leader")));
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
  if (answer && client::has_code(*answer, "paused_without_primary")) return std::unexpected(action.failure_of(model::condition("paused_without_primary")));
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
