// `pgdba stop|start|kill|freeze|thaw TARGET`: faults by name.
//
// The effect on the processes is done and verified first. Then, if the leader was hit, the command goes on watching
// until another one takes writes, and says how long they were away; that wait is not the command's success.
#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "base/text.h"
#include "ops/action.h"

namespace pgdba::ops {

namespace {

class Action {
 public:
  Action(Context& context, const VerbOptions& options, const Deployment& deployment, deploy::ServiceControl& services)
      : context_(context), options_(options), deployment_(deployment), target_(deployment.target()), services_(services),
        rest_(context.loop, target_.credentials, target_.tls) {}

  Done run();

 private:
  Outcome<std::vector<std::string>> resolve();
  Outcome<std::string> resolve_one(const std::string& what);
  [[nodiscard]] bool is_down(const std::string& name) const { return services_.is_down(name); }
  [[nodiscard]] bool is_frozen(const std::string& name) const { return services_.is_frozen(name); }
  [[nodiscard]] bool is_local_member(const std::string& name) const {
    return before_.find(name) != nullptr && std::ranges::count(services_.names(), name) > 0;
  }
  [[nodiscard]] bool roles_are_unknown() const;
  [[nodiscard]] bool is_applicable(const std::string& name) const;
  [[nodiscard]] std::string primary_name() const;  // empty if it is unknown
  [[nodiscard]] const MemberSight* select_replica() const;
  void tell(const std::string& line) const;
  void watch_failover(const client::WriteProbe* probe);
  Outcome<void> watch_return(const std::vector<std::string>& names);

  Context& context_;
  const VerbOptions& options_;
  const Deployment& deployment_;
  const Target& target_;
  deploy::ServiceControl& services_;
  Rest rest_;
  Sight before_;
};

bool Action::roles_are_unknown() const {
  const auto is_running = [&](const MemberSight& member) { return is_local_member(member.name) && !is_down(member.name); };
  return before_.answers == 0 && std::ranges::any_of(before_.members, is_running);
}

bool Action::is_applicable(const std::string& name) const {
  if (options_.verb == deploy::Verb::start) return is_down(name);
  if (options_.verb == deploy::Verb::thaw) return is_frozen(name);
  return !is_down(name) && !is_frozen(name);
}

std::string Action::primary_name() const {
  if (before_.leader) return *before_.leader;
  if (before_.members.size() == 1) return before_.members.front().name;
  std::vector<std::string> primaries;
  for (const MemberSight& member : before_.members) {
    if (!member.status && !(is_local_member(member.name) && is_down(member.name))) return "";  // it may be a primary too
    if (is_unlocked_primary(before_, member)) primaries.push_back(member.name);
  }
  return primaries.size() == 1 ? primaries.front() : "";
}

// Prefers a member that responds. Without a leader, a running member that does not respond may be the primary.
const MemberSight* Action::select_replica() const {
  const MemberSight* unresponsive = nullptr;
  for (const MemberSight& member : before_.members) {
    const std::string& name = member.name;
    if (name == primary_name() || !is_local_member(name) || !is_applicable(name) || is_unlocked_primary(before_, member)) continue;
    if (member.status || is_down(name) || is_frozen(name)) return &member;
    if (before_.leader && unresponsive == nullptr) unresponsive = &member;
  }
  return unresponsive;
}

void Action::tell(const std::string& line) const {
  context_.progress.phase(line);
}

Outcome<std::string> Action::resolve_one(const std::string& what) {
  auto names = services_.names();
  if (auto name = services_.resolve(what); !name || std::ranges::count(names, *name) > 0) return name;
  bool wakes = options_.verb == deploy::Verb::start || options_.verb == deploy::Verb::thaw;
  const bool wants_primary = what == "primary" || what == "leader";
  const std::string by_name =
      fmt::format("pgdba {}{} MEMBER   with one of: {}", deploy::infinitive(options_.verb), target_.flag(), join(before_.names(), ", "));
  if (!wakes && (wants_primary || what == "replica") && roles_are_unknown())
    return give_up(Exit::failed, "could not determine the primary: no member has responded", by_name);
  if (wants_primary) {
    const std::string primary = primary_name();
    if (auto name = services_.resolve(primary); !name) return name;
    if (primary.empty()) return give_up(Exit::failed, "could not determine the primary: no member holds the leader lock", by_name);
    if (!is_local_member(primary)) return give_up(Exit::failed, "there is no primary now", "pgdba status" + target_.flag());
    if (!wakes || is_applicable(primary)) return primary;
    if (is_down(primary)) return give_up(Exit::usage, fmt::format("the primary is {}, and it is down", primary), "pgdba start" + target_.flag());
    if (is_frozen(primary)) return give_up(Exit::usage, fmt::format("the primary is {}, and it is frozen", primary), "pgdba thaw" + target_.flag());
    return give_up(Exit::usage, fmt::format("the primary is {}, and it is running", primary),
                   fmt::format("pgdba {}   for everything that is down", deploy::infinitive(options_.verb)));
  }
  if (what == "replica") {
    if (const MemberSight* member = select_replica()) return member->name;
    for (const MemberSight& member : before_.members) {
      if (auto name = services_.resolve(member.name); !name && member.name != before_.leader) return name;
    }
    if (options_.verb == deploy::Verb::thaw) return give_up(Exit::failed, "no replica is frozen", "pgdba status" + target_.flag());
    if (!wakes && !before_.leader) return give_up(Exit::failed, "no replica has responded", "pgdba status" + target_.flag());
    return give_up(Exit::failed, wakes ? "no replica is down" : "no replica is running", "pgdba status" + target_.flag());
  }
  names.insert(names.end(), {"primary", "replica", "etcd-leader", "all"});
  auto guess = nearest(what, names);
  return give_up(Exit::usage,
                 fmt::format("{} is not a valid target{}", what, guess ? fmt::format("; did you mean {}?", *guess) : ""),
                 "one of: " + join(names, ", "));
}

Outcome<std::vector<std::string>> Action::resolve() {
  std::vector<std::string> out;
  std::vector<std::string> wanted = options_.what;
  bool wakes = options_.verb == deploy::Verb::start || options_.verb == deploy::Verb::thaw;
  if (wanted.empty() && !wakes) {
    return give_up(Exit::usage, fmt::format("specify a target to {}", deploy::infinitive(options_.verb)),
                   fmt::format("pgdba {} TARGET   with one of: {}, primary, replica, etcd-leader, all",
                               deploy::infinitive(options_.verb), join(services_.names(), ", ")));
  }
  if (wanted.empty()) wanted = {"all"};
  for (const std::string& what : wanted) {
    if (what == "all") {
      for (const std::string& name : services_.names()) {
        bool suits = options_.verb == deploy::Verb::start  ? services_.needs_start(name)
                     : options_.verb == deploy::Verb::thaw ? is_frozen(name)
                                                   : true;
        if (suits) out.push_back(name);
      }
      continue;
    }
    auto one = resolve_one(what);
    if (!one) return std::unexpected(one.error());
    if (std::ranges::find(out, *one) == out.end()) out.push_back(*one);
  }
  return out;
}

// Not part of success: the cluster may be unable to fail over, and that can be what somebody wants to see.
void Action::watch_failover(const client::WriteProbe* probe) {
  const std::string& old = *before_.leader;
  double ttl = services_.ttl_s();
  // An asynchronous failover can take twice the lifetime of the lock.
  const bool asynchronous = !before_.pause && std::ranges::none_of(before_.members, &MemberSight::in_sync);
  auto give_up = context_.loop.after(from_seconds((asynchronous ? 2 * ttl : ttl) + 7));
  std::string leader;
  while (leader.empty() && context_.loop.now() < give_up) {
    Sight sight = deployment_.status(rest_, client::kSlowMemberTimeout).sight;
    if (sight.leader && sight.leader_answers && *sight.leader != old) leader = *sight.leader;
    if (leader.empty()) std::this_thread::sleep_for(20ms);
  }
  if (leader.empty()) {
    context_.progress.warn("no other node has taken over; pgdba status" + target_.flag() + " shows the reason");
    return;
  }
  tell(fmt::format("{} is now the leader{}", leader, gap_text(probe)));
}

bool stays_stopped_in_pause(const Sight& sight, const std::string& name) {
  const MemberSight* member = sight.find(name);
  return member != nullptr && member->stays_stopped_in_pause();
}

// After `start` and `thaw`: back in means streaming and counted on by the leader, or leading.
Outcome<void> Action::watch_return(const std::vector<std::string>& names) {
  auto deadline = context_.loop.after(from_seconds(options_.timeout_s));
  std::vector<std::string> waiting;
  for (const std::string& name : names) {
    if (is_local_member(name)) waiting.push_back(name);
  }
  deploy::FullSight full;
  while (!waiting.empty() && context_.loop.now() < deadline) {
    full = deployment_.status(rest_, client::kSlowMemberTimeout);
    std::erase_if(waiting, [&](const std::string& name) {
      const MemberSight* member = full.sight.find(name);
      bool leads = full.sight.leader == name && full.sight.leader_answers;
      bool follows = member && full.sight.leader && member->replicates() && !full.sight.soon_in_sync(*member);
      if (leads || follows)
        tell(fmt::format("{} has rejoined: {}", name, leads ? "it is the leader" : "it streams from " + *full.sight.leader));
      const bool kept = member && member->kept_back();
      if (kept) tell(name + " is " + member->status->pgdba->situation);
      return leads || follows || kept;
    });
    if (!waiting.empty() && std::ranges::all_of(waiting, std::bind_front(stays_stopped_in_pause, std::cref(full.sight)))) {
      return give_up(Exit::partly, fmt::format("the cluster is paused, so the agent does not start PostgreSQL on {}", join(waiting, ", ")),
                     "pgdba cluster resume" + target_.flag());
    }
    if (!waiting.empty()) std::this_thread::sleep_for(25ms);
  }
  if (waiting.empty()) return {};
  return give_up(Exit::timed_out,
                 fmt::format("{} started, but did not rejoin within {:.0f} s: {}", join(waiting, ", "), options_.timeout_s,
                             join(full.sight.problems(), "; ")),
                 fmt::format("pgdba status{0}   pgdba logs{0} {1}", target_.flag(), waiting.front()));
}

Done Action::run() {
  const Progress& progress = context_.progress;
  before_ = deployment_.status(rest_, client::kSlowMemberTimeout).sight;
  auto names = resolve();
  if (!names) return std::unexpected(names.error());
  if (names->empty()) {
    progress.say(options_.verb == deploy::Verb::thaw ? "nothing is frozen" : "everything is already running");
    return Exit::done;
  }
  const std::string warning = options_.verb == deploy::Verb::stop ? services_.warning_for_stop(*names) : "";
  if (!warning.empty()) progress.warn(warning);
  if (progress.dry_run()) {
    progress.plan(fmt::format("would {} {}\n", deploy::infinitive(options_.verb), join(*names, ", ")));
    return Exit::done;
  }
  bool harms = options_.verb == deploy::Verb::stop || options_.verb == deploy::Verb::kill || options_.verb == deploy::Verb::freeze;
  bool hits_leader =
      harms && before_.leader && before_.leader_answers && std::ranges::find(*names, *before_.leader) != names->end();
  bool others_stay = std::ranges::any_of(before_.members, [&](const MemberSight& member) {
    if (!is_local_member(member.name)) return member.status.has_value();
    return std::ranges::count(*names, member.name) == 0 && !is_down(member.name) && !is_frozen(member.name);
  });
  bool watches = hits_leader && others_stay && options_.wait && warning.empty();
  // The probe is a client of the pooler.
  const bool measures = watches && std::ranges::count(*names, services_.resolve("pooler").value_or("")) == 0;
  const auto probe = measures && !before_.standby_cluster() ? deployment_.start_write_probe() : nullptr;
  context_.progress.restart_clock();
  for (const std::string& name : *names) {
    auto done = services_.act(options_.verb, name);
    if (!done) return std::unexpected(done.error());
    tell(*done);
  }
  if (watches) watch_failover(probe.get());
  if (!harms && options_.wait) {
    if (auto back = watch_return(*names); !back) return std::unexpected(back.error());
  }
  return Exit::done;
}

Done run_verb(Context& context, const Deployment& deployment, const VerbOptions& options) {
  const os::ActAs act(deployment.identity());
  const auto services = deployment.control(context, options.verb, options.timeout_s);
  if (!services) return std::unexpected(services.error());
  return Action(context, options, deployment, **services).run();
}

}  // namespace

Done act_on(Context& context, const VerbOptions& options) {
  const auto found = deploy::find_deployment(context, options.target);
  if (!found) return std::unexpected(found.error());
  return run_verb(context, **found, options);
}

Done node_stop(Context& context, const deploy::NodeOptions& options) {
  const auto found = deploy::find_server_deployment(options);
  if (!found) return std::unexpected(found.error());
  return run_verb(context, **found, {.target = {}, .verb = deploy::Verb::stop, .what = {"all"}, .timeout_s = options.timeout_s});
}

}  // namespace pgdba::ops
