// `pgdba cluster restart|reload|reinit`: what is done to members one after the other; in which order: restart_plan.h.
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "ops/action.h"
#include "ops/config_check.h"
#include "ops/move.h"
#include "ops/restart_pending.h"
#include "ops/restart_plan.h"
#include "ops/restart_roles.h"
#include "ops/restart_updates.h"
#include "ops/unlogged_tables.h"
#include "wire/json_value.h"
#include "wire/patroni_rest.h"

namespace pgdba::ops {

namespace {

// The time that an agent has to report that a restart request has expired.
constexpr Duration kCancellationDelay = 2s;

std::vector<std::string> unlocked_primaries(const Sight& status, std::vector<std::string> names) {
  std::erase_if(names, [&](const std::string& name) { return !is_unlocked_primary(status, *status.find(name)); });
  return names;
}

Outcome<std::vector<std::string>> chosen(const ClusterAction& action, const MembersOptions& options,
                                         bool all_by_default) {
  if (options.members.empty() && options.role.empty() && !options.pending && !all_by_default) {
    return give_up(Exit::usage, "no member specified", "one of: " + join(action.before.names(), ", "));
  }
  std::vector<std::string> names;
  for (const std::string& name : options.members) {
    auto found = action.member(name);
    if (!found) return std::unexpected(found.error());
    names.push_back(name);
  }
  if (names.empty()) names = action.before.names();
  const bool wants_standby = options.role == "standby-leader" || options.role == "standby_leader";
  bool wants_primary = options.role == "primary" || options.role == "leader" || wants_standby;
  if (!options.role.empty() && !wants_primary && options.role != "replica")
    return give_up(Exit::usage, "--role must be primary, standby-leader or replica, not " + options.role);
  if (action.before.standby_cluster() ? options.role == "primary" : wants_standby) names.clear();
  if (const auto unlocked = unlocked_primaries(action.before, names); wants_primary && !action.before.leader && !unlocked.empty()) {
    return give_up(Exit::refused, fmt::format("there is no leader; running as a primary without the leader lock: {}", join(unlocked, ", ")),
                   "the same command with a member name instead of --role");
  }
  std::erase_if(names, [&](const std::string& name) {
    const MemberSight* member = action.before.find(name);
    bool leads = action.before.leader == name;
    bool wrong_role = !options.role.empty() && (leads != wants_primary || is_unlocked_primary(action.before, *member));
    return wrong_role || (options.pending && !member->pending_restart.value_or(false));
  });
  std::ranges::stable_partition(names, [&](const std::string& name) { return action.before.leader != name; });
  return names;
}

// A member can only be asked itself.
Outcome<std::string> endpoint_of(const ClusterAction& action, const std::string& name) {
  const MemberSight* member = action.before.find(name);
  if (!member || member->endpoint.empty() || !member->status) {
    return give_up(Exit::unreachable,
                   fmt::format("{} is not reachable from this machine ({})", name, member ? member->state : "unknown"),
                   action.status_command());
  }
  return member->endpoint;
}

Exit summary(size_t done, size_t wanted) {
  return done == wanted ? Exit::done : done == 0 ? Exit::failed : Exit::partly;
}

// An agent also drops a request that has already started PostgreSQL, if the member has not regained its role in time.
bool has_kept_running(ClusterAction& action, const std::string& name) {
  const auto& started = action.before.find(name)->status->postmaster_start_time;
  const Sight status = action.look_again();
  const MemberSight* member = status.find(name);
  return started && member != nullptr && member->status && member->status->postmaster_start_time == started;
}

Outcome<void> restart_one(ClusterAction& action, const MembersOptions& options, const std::string& name) {
  auto endpoint = endpoint_of(action, name);
  if (!endpoint) return std::unexpected(endpoint.error());
  if (auto permitted = check_role_before_restart(action, options, name); !permitted) return permitted;
  auto started = action.before.find(name)->status->postmaster_start_time;
  bool leads = action.before.leader == name;
  const auto probe = leads && !action.before.standby_cluster() ? action.deployment->start_write_probe() : nullptr;
  BootTime deadline = action.context.loop.after(from_seconds(options.timeout_s));
  const auto is_back = [&](const Sight& sight) {
    const MemberSight* member = sight.find(name);
    return is_in_service(sight, name) && member->status->postmaster_start_time && member->status->postmaster_start_time != started;
  };
  wire::RestartRequest request;
  // The agent checks the role again, because the member may have been promoted since it was selected.
  if (options.role == "replica" && action.before.find(name)->status->role == model::Role::replica) request.role = model::Role::replica;
  // A request that outlived this command could run after a switchover or in a pause, so the agent must drop it first.
  const Duration timeout = from_seconds(std::max(options.timeout_s, 1.0));
  if (action.before.find(name)->status->pgdba) request.timeout = timeout;
  request.restart_pending = options.pending && !action.before.find(name)->status->pending_restart_reason.contains("server_version");
  auto answer = action.send(*endpoint, "POST", "/restart", wire::format_restart_request(request), timeout + kCancellationDelay);
  const std::string message = answer ? client::message_of(*answer) : "";
  const std::string timed_out = fmt::format("{} did not restart within {:g} s", name, options.timeout_s);
  const bool dropped = answer && client::has_code(*answer, "restart_expired");
  if (dropped && has_kept_running(action, name))
    return give_up(Exit::timed_out, timed_out + "; the restart was canceled", "restart the remaining members with a longer --timeout");
  if (dropped || ((!answer || message == "postgres is still starting") && action.context.loop.now() >= deadline))
    return give_up(Exit::timed_out, timed_out + "; the restart may still complete", action.status_command());
  if (!answer) return std::unexpected(answer.error());
  // The member may have restarted by itself since `started` was read, for example to copy a slot.
  const bool was_restarted = request.restart_pending && answer->status == 503 && action.wait_until(is_back, action.context.loop.after(10s));
  if (answer->status >= 300 && !was_restarted)
    return give_up(answer->status < 500 ? Exit::refused : Exit::failed, fmt::format("{}: {}", name, message), action.status_command());
  auto after = action.wait_until(is_back, deadline);
  if (!after)
    return give_up(Exit::timed_out, fmt::format("{} was restarted ({}), but has not rejoined the cluster", name, message),
                   action.status_command());
  action.context.progress.phase(fmt::format("{} restarted{}{}", name, after->leader == name ? " and is the leader" : "",
                                            gap_text(probe.get())));
  if ((leads || !action.before.leader) && after->leader && after->leader != name && !client::leads_or_is_primary(action.before, *after->leader))
    action.progress().warn(fmt::format("{} became the leader during the restart", *after->leader));
  return {};
}

Outcome<void> reload_one(ClusterAction& action, const MembersOptions& options, const std::string& name) {
  auto endpoint = endpoint_of(action, name);
  if (!endpoint) return std::unexpected(endpoint.error());
  const Duration timeout = from_seconds(options.timeout_s);
  const BootTime deadline = action.context.loop.after(timeout);
  const std::string again = fmt::format("pgdba cluster reload{} {}", action.target.flag(), name);
  // The agent answers when the reload has taken effect, or at the timeout (agent/agent_reload.cpp).
  auto answer = action.send(*endpoint, "POST", "/reload", fmt::format(R"({{"wait_ms": {}}})", to_ms(timeout)), timeout + 10s);
  if (answer ? answer->status == 504 : action.context.loop.now() >= deadline + 10s)
    return give_up(Exit::timed_out, fmt::format("{} did not confirm the reload within {:g} s; the reload may still complete", name, options.timeout_s), again);
  if (!answer && answer.error().exit == Exit::refused) return std::unexpected(answer.error());
  if (!answer) return give_up(Exit::unreachable, fmt::format("{} did not confirm the reload: {}", name, answer.error().text), again);
  const std::string message = fmt::format("{}: {}", name, client::message_of(*answer));
  if (answer->status >= 300) return give_up(Exit::failed, message, "correct the cause, then run: " + again);
  if (answer->status == 202) {
    action.context.progress.phase(message);
    action.progress().warn(fmt::format("{} cannot confirm the reload, because it runs Patroni; check its log", name));
    return {};
  }
  const wire::JsonValue report = wire::parse_json_value(answer->body).value_or(wire::JsonValue());
  action.context.progress.phase(fmt::format("{}: reloaded the agent{}", name, report.boolean("postgres") ? " and PostgreSQL" : ""));
  if (const auto* warnings = report["warnings"].as_list()) {
    for (const wire::JsonValue& warning : *warnings) {
      if (const std::string* text = warning.as_text()) action.progress().warn(fmt::format("{}: {}", name, *text));
    }
  }
  return {};
}

Outcome<void> reinit_one(ClusterAction& action, const MembersOptions& options, const std::string& name) {
  auto endpoint = endpoint_of(action, name);
  if (!endpoint) return std::unexpected(endpoint.error());
  auto started = action.before.find(name)->status->postmaster_start_time;
  BootTime deadline = action.context.loop.after(from_seconds(options.timeout_s));
  wire::ReinitializeRequest request;
  request.force = options.force;
  request.from_leader = options.from_leader;
  auto answer = action.send(*endpoint, "POST", "/reinitialize", wire::format_reinitialize_request(request),
                            from_seconds(std::min(options.timeout_s, 30.0)));
  if (!answer) return std::unexpected(answer.error());
  if (answer->status >= 300) {
    // A clone that fails at once has the same HTTP status as a refusal, but the data is already deleted.
    const std::string message = client::message_of(*answer);
    return give_up(client::has_code(*answer, "clone_failed") ? Exit::failed : Exit::refused, fmt::format("{}: {}", name, message), action.status_command());
  }
  // Its data directory is another one when PostgreSQL runs again and was started anew.
  std::string told;
  auto after = action.wait_until(
      [&](const Sight& sight) {
        const MemberSight* member = sight.find(name);
        if (member != nullptr && !member->replicates() && std::exchange(told, member->state) != member->state) {
          action.context.progress.phase(fmt::format("{} is {}", name, told));
        }
        return is_in_service(sight, name) && member->status->postmaster_start_time &&
               member->status->postmaster_start_time != started;
      },
      deadline);
  if (!after)
    return give_up(Exit::timed_out, fmt::format("{} is not streaming yet: either cloning is still in progress, or its log shows the cause; "
                                                "--force restarts a replica method that hangs", name),
                   fmt::format("pgdba logs{} {}", action.target.flag(), name));
  action.context.progress.phase(fmt::format("{} was reinitialized and is {}", name, after->find(name)->state));
  return {};
}

using One = Outcome<void> (*)(ClusterAction&, const MembersOptions&, const std::string&);

Done for_each(ClusterAction& action, const MembersOptions& options, const std::vector<std::string>& names, One one) {
  size_t done = 0;
  std::optional<Failure> last;
  for (const std::string& name : names) {
    auto result = one(action, options, name);
    if (result) {
      ++done;
    } else if (last) {
      action.progress().failure(*last);
      last = result.error();
    } else {
      last = result.error();
    }
    // The next one only while this one is back: never two nodes away at once.
    if (!result && one != reload_one) break;
  }
  if (!last) return Exit::done;
  if (summary(done, names.size()) == Exit::partly) last->exit = Exit::partly;
  return std::unexpected(*last);
}

// Until each of these standbys has replayed what the leader's restart wrote: the smaller settings are in it.
void wait_replayed(ClusterAction& action, const std::vector<std::string>& names) {
  const MemberSight* leader = action.before.leader_sight();
  if (leader == nullptr || !leader->lsn) return;
  const Lsn end = *leader->lsn;
  const auto replayed = [&](const Sight& sight) {
    return std::ranges::all_of(names, [&](const std::string& name) {
      const MemberSight* member = sight.find(name);
      return member == nullptr || !member->status || (member->lsn && *member->lsn >= end);
    });
  };
  if (action.wait_until(replayed, action.context.loop.after(1s))) return;
  action.progress().say("waiting for the replicas to replay the leader's new settings (up to 9 s)");
  (void)action.wait_until(replayed, action.context.loop.after(9s));
}

// Whoever led before may have failed while others restarted: then the next leader is waited for.
Outcome<void> find_leader(ClusterAction& action, const MembersOptions& options) {
  const BootTime deadline = action.context.loop.after(from_seconds(options.timeout_s));
  auto sight = action.wait_until([](const Sight& now) { return now.leader.has_value(); }, deadline);
  if (!sight) return give_up(Exit::timed_out, "the cluster has no leader", action.status_command());
  action.before = std::move(*sight);
  if (options.pending) mark_outdated_postgres(action);
  return {};
}

void say_no_switchover(const ClusterAction& action, const std::string& leader, const std::string& why) {
  action.progress().say(fmt::format("no switchover ({}): {} restarts in place, and writes wait for it", why, leader));
}

// True: another member leads, and `leader` has restarted as its standby. A transaction that stays open for long aborts
// each switchover, so after one that failed the leader is left to a restart in place: else its settings wait for ever.
Outcome<bool> hand_over(ClusterAction& action, const MembersOptions& options, const std::string& leader) {
  MoveOptions move;
  move.target = options.target;
  move.timeout_s = options.timeout_s;
  std::string why;
  if (auto safe = check_safe_soon(action, move); !safe) {
    why = safe.error().text;
  } else if (action.before.leader == leader) {
    why = unlogged_rows_at_risk(action);  // rows may have been written while the replicas restarted
  }
  if (why.empty() && action.before.leader == leader) {
    auto moved = carry_out_move(action, move);
    if (moved) return true;
    if (moved.error().exit != Exit::refused && moved.error().exit != Exit::failed) return std::unexpected(moved.error());
    why = moved.error().text;
  }
  if (auto found = find_leader(action, options); !found) return std::unexpected(found.error());
  if (action.before.leader == leader && !left_to_restart(action.before, {leader}, true).empty()) {
    say_no_switchover(action, leader, why);
  }
  return false;
}

// The leader is the first of `names` if it is among them: the others can have its smaller settings only after it.
Done restart_in_place(ClusterAction& action, const MembersOptions& options, std::vector<std::string> names) {
  if (names.size() < 2 || names.front() != action.before.leader) return for_each(action, options, names, restart_one);
  auto restarted = restart_one(action, options, names.front());
  if (!restarted) return std::unexpected(restarted.error());
  names.erase(names.begin());
  action.before = action.look_again();
  wait_replayed(action, names);
  action.before = action.look_again();
  auto rest = for_each(action, options, left_to_restart(action.before, names, options.pending), restart_one);
  if (!rest) rest.error().exit = Exit::partly;
  return rest;
}

Done restart_as_planned(ClusterAction& action, const MembersOptions& options, const RestartPlan& plan) {
  auto begun = for_each(action, options, plan.first, restart_one);
  if (!begun || plan.leader.empty()) return begun;
  // With something done already, whatever fails from here on leaves it half done.
  auto partly = [&](Failure failure) {
    if (!plan.first.empty()) failure.exit = Exit::partly;
    return std::unexpected(std::move(failure));
  };
  if (auto found = find_leader(action, options); !found) return partly(found.error());
  if (plan.hand_over && action.before.leader == plan.leader) {
    auto moved = hand_over(action, options, plan.leader);
    if (!moved) return partly(moved.error());
    if (*moved) return Exit::done;
  }
  std::vector<std::string> names = plan.then;
  names.insert(names.begin(), plan.leader);
  auto rest = restart_in_place(action, options, left_to_restart(action.before, names, options.pending));
  if (!rest) return partly(rest.error());
  return rest;
}

// Some settings take effect only if all members restart in the order of restart_plan.h.
void warn_of_omitted_members(ClusterAction& action, const std::vector<std::string>& names) {
  std::vector<std::string> omitted;
  for (const MemberSight& member : action.before.members) {
    if (member.pending_restart.value_or(false) && std::ranges::count(names, member.name) == 0) omitted.push_back(member.name);
  }
  if (omitted.empty()) return;
  action.progress().warn(fmt::format("a restart is also pending on {}, so old settings can stay in effect and replicas can stop replaying WAL; "
                                     "to restart all members in the right order, run: pgdba cluster restart --pending{}",
                                     join(omitted, ", "), action.target.flag()));
}

// Settings may have changed again, or a standby may have restarted before it replayed a lowered value.
Outcome<void> check_none_pending(ClusterAction& action) {
  std::vector<std::string> names;
  const auto none_waits = [&](const Sight& sight) {
    names.clear();
    for (const MemberSight& member : sight.members) {
      if (member.pending_restart.value_or(false)) names.push_back(member.name);
    }
    return names.empty();
  };
  if (action.wait_until(none_waits, action.context.loop.after(1s))) return {};
  action.progress().say(fmt::format("waiting for {} to clear the pending restart (up to 10 s)", join(names, ", ")));
  if (action.wait_until(none_waits, action.context.loop.after(10s))) return {};
  return give_up(Exit::partly, "a restart is still pending on " + join(names, ", "), fmt::format("pgdba cluster restart{} --pending", action.target.flag()));
}

// `unchecked` did not report in time whether they need a restart.
Done check_nothing_was_missed(const ClusterAction& action, MembersOptions options, std::vector<std::string> unchecked,
                              const std::vector<std::string>& restarted) {
  if (unchecked.empty()) return Exit::done;
  options.pending = false;
  const std::vector<std::string> selected = chosen(action, options, true).value_or(unchecked);
  std::erase_if(unchecked, [&](const std::string& name) { return std::ranges::count(selected, name) == 0 || std::ranges::count(restarted, name) > 0; });
  if (unchecked.empty()) return Exit::done;
  return give_up(restarted.empty() || action.progress().dry_run() ? Exit::timed_out : Exit::partly,
                 fmt::format("could not determine whether a restart is pending on {}: the current configuration was not confirmed within 30 s", join(unchecked, ", ")),
                 action.status_command());
}

std::string restart_question(const RestartPlan& plan) {
  const char* cost = plan.leader.empty() ? "" : plan.hand_over ? " Another member will become the leader." : " This includes the leader: writes will wait while it restarts.";
  return fmt::format("Restart PostgreSQL on {}?{}", plan.describe(), cost);
}

// pgdba comes first, so that each PostgreSQL starts under a guardian of the new version.
Outcome<void> apply_restarts(ClusterAction& action, const MembersOptions& options, PendingUpdates& updates, std::vector<std::string> names,
                             bool may_hand_over) {
  const auto failed = [&](Failure failure) {
    if (updates.has_services()) failure.exit = Exit::partly;
    return std::unexpected(std::move(failure));
  };
  if (updates.has_services()) {
    if (auto done = updates.restart_services(); !done) return done;
  }
  updates.report_postgres(names);
  RestartPlan plan = plan_restart(action.before, names, options.pending);
  plan.hand_over = plan.hand_over && may_hand_over;
  if (auto done = restart_as_planned(action, options, plan); !done) return failed(done.error());
  return {};
}

}  // namespace

Done restart(Context& context, const MembersOptions& options) {
  RestartReport report;
  return restart_with_report(context, options, report);
}

Done restart_with_report(Context& context, const MembersOptions& options, RestartReport& report) {
  auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ClusterAction& action = **begun;
  std::vector<std::string> unchecked = options.pending ? await_restart_reports(action) : std::vector<std::string>();
  PendingUpdates updates(action, options, report);
  auto names = chosen(action, options, true);
  if (!names) return std::unexpected(names.error());
  if (auto usable = updates.check(); !usable) return std::unexpected(usable.error());
  std::vector<std::string> steps, questions;
  bool may_hand_over = true;
  if (updates.has_services()) {
    steps.push_back(fmt::format("would restart with the installed pgdba: {}\n", updates.describe_services()));
    questions.push_back(fmt::format("Restart {} with the installed pgdba?", updates.describe_services()));
  }
  if (!names->empty()) {
    const wire::Action planned{.kind = wire::Action::Kind::restart, .members = *names, .setting_errors = check_config(action, *names, "").errors};
    if (auto warnings = action.check_and_warn(planned); !warnings) return std::unexpected(warnings.error());
    action.confirmed_primaries = unlocked_primaries(action.before, *names);
    RestartPlan plan = plan_restart(action.before, *names, options.pending);
    if (options.pending || !plan.leader.empty()) warn_of_omitted_members(action, *names);
    if (const std::string risk = plan.hand_over ? unlogged_rows_at_risk(action) : ""; !risk.empty()) {
      say_no_switchover(action, plan.leader, risk);
      plan.hand_over = false;
      may_hand_over = false;
    }
    steps.push_back(fmt::format("would restart {}\n", plan.describe()));
    questions.push_back(restart_question(plan));
  }
  if (steps.empty() && !options.pending && !options.role.empty()) {
    context.progress.warn(fmt::format("no member to restart: no selected member is known to have the role {}", options.role));
  } else if (steps.empty()) {
    context.progress.say("no member to restart");
  } else if (context.progress.dry_run()) {
    context.progress.plan(join(steps, ""));
  } else {
    if (auto sure = context.progress.confirm(join(questions, " ")); !sure) return std::unexpected(sure.error());
    context.progress.restart_clock();
    if (auto same = check_selected_leader(action, options); !same) return std::unexpected(same.error());
    if (auto done = apply_restarts(action, options, updates, *names, may_hand_over); !done) return std::unexpected(done.error());
  }
  if (auto verified = updates.verify(); !verified) return std::unexpected(verified.error());
  if (options.pending && options.members.empty() && options.role.empty() && !steps.empty() && !context.progress.dry_run()) {
    if (auto cleared = check_none_pending(action); !cleared) return std::unexpected(cleared.error());
  }
  return check_nothing_was_missed(action, options, std::move(unchecked), *names);
}

Done reload(Context& context, const MembersOptions& options) {
  auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  auto names = chosen(**begun, options, true);
  if (!names) return std::unexpected(names.error());
  if (names->empty()) {
    // As in patronictl, this is an error only if members were named.
    if (!options.members.empty())
      return give_up(Exit::refused, fmt::format("no member to reload: none of the specified members has the role {}", options.role), (*begun)->status_command());
    context.progress.warn(fmt::format("no member to reload: none has the role {}", options.role));
    return Exit::done;
  }
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would reload {}\n", join(*names, ", ")));
    return Exit::done;
  }
  context.progress.restart_clock();
  return for_each(**begun, options, *names, reload_one);
}

Done reinit(Context& context, const MembersOptions& options) {
  auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ClusterAction& action = **begun;
  auto names = chosen(action, options, false);
  if (!names) return std::unexpected(names.error());
  const bool from_remote = action.before.standby_cluster() && names->size() == 1 && action.before.leader == names->front();
  if (auto warnings = action.check_and_warn({wire::Action::Kind::reinitialize, *names, options.force}); !warnings) return std::unexpected(warnings.error());
  if (context.progress.dry_run()) {
    context.progress.plan(
        fmt::format("would delete the data of {} and clone it from the {}\n", join(*names, ", "), from_remote ? "remote primary" : "cluster"));
    return Exit::done;
  }
  auto sure =
      context.progress.confirm(fmt::format("Delete the data directory of {} and clone it again?", join(*names, ", ")));
  if (!sure) return std::unexpected(sure.error());
  context.progress.restart_clock();
  return for_each(action, options, *names, reinit_one);
}

}  // namespace pgdba::ops
