#include "ops/action.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/human.h"
#include "base/text.h"
#include "deploy/wait.h"
#include "wire/strict_default.h"

namespace pgdba::ops {

using client::kSlowMemberTimeout;

bool stopped_responding(const Sight& earlier, const MemberSight& member) {
  const MemberSight* before = earlier.find(member.name);
  return !member.status && before != nullptr && before->status;
}

ClusterAction::ClusterAction(Context& c, std::shared_ptr<const Deployment> found)
    : context(c), deployment(std::move(found)), target(deployment->target()), rest(c.loop, target.credentials, target.tls) {
  act.emplace(deployment->identity());
}

Outcome<std::unique_ptr<ClusterAction>> ClusterAction::begin(Context& context, const deploy::TargetOptions& options) {
  auto found = deploy::find_deployment(context, options);
  if (!found) return std::unexpected(found.error());
  if (auto own = (*found)->check_not_a_copy(context.loop); !own) return std::unexpected(own.error());
  auto out = std::make_unique<ClusterAction>(context, std::move(*found));
  // A little longer than status waits: what follows rests on it.
  const BootTime timeout = context.loop.after(kSlowMemberTimeout);
  out->before = out->look_again(kSlowMemberTimeout);
  if (out->before.answers == 0 && context.loop.now() >= timeout) {  // this host may be the one that is slow
    context.progress.say("no member has responded; trying again (up to 6 s)");
    out->before = out->look_again(6s);
  }
  if (out->before.answers == 0) {
    std::vector<std::string> asked = out->target.endpoints();
    const std::string start = out->deployment->hints("").start_cluster;
    return give_up(Exit::unreachable, "could not reach any member (tried: " + join(asked, ", ") + ")",
                   start.empty() ? out->status_command() : start);
  }
  return out;
}

std::optional<Sight> ClusterAction::wait_until(const std::function<bool(const Sight&)>& holds, BootTime deadline, Duration request_timeout) {
  for (const Wait wait(deadline, 25ms);;) {
    Sight sight = look_again(request_timeout);
    // A member that is merely slow must not count as unreachable.
    if (request_timeout < kSlowMemberTimeout && std::ranges::any_of(sight.members, std::bind_front(stopped_responding, std::cref(before)))) {
      request_timeout = kSlowMemberTimeout;
      sight = look_again(request_timeout);
    }
    if (holds(sight)) return sight;
    if (!wait.more()) return std::nullopt;
  }
}

Outcome<const MemberSight*> ClusterAction::member(const std::string& name) const {
  if (const MemberSight* found = before.find(name)) return found;
  auto names = before.names();
  auto guess = nearest(name, names);
  return give_up(
      Exit::usage,
      fmt::format("the cluster has no member {}{}", name, guess ? fmt::format("; did you mean {}?", *guess) : ""),
      "one of: " + join(names, ", "));
}

Outcome<net::Response> ClusterAction::send(const std::string& endpoint, const std::string& method,
                                           const std::string& path, const std::string& body, Duration patience) {
  auto answer = rest.call({.url = endpoint + path, .method = method, .body = body, .login = true}, patience);
  if (!answer)
    return std::unexpected(as_failure(std::move(answer.error()).context(fmt::format("{} {}{}", method, endpoint, path)),
                                     status_command()));
  if (answer->status == 401 || answer->status == 403) {
    std::string next = deployment->hints("").fix_credentials;
    if (next.empty()) {
      next = fmt::format("PGDBA_REST_USER=… PGDBA_REST_PASSWORD=… before the command, or a line {}:USER:PASSWORD in {} (mode 0600)",
                         target.name.empty() ? "*" : target.name, context.registry.credentials_file());
    }
    return give_up(Exit::refused, fmt::format("{} rejected the credentials: {}", endpoint, client::message_of(*answer)), next);
  }
  return *answer;
}

Outcome<net::Response> ClusterAction::patch_config(const std::string& patch) {
  const deploy::Wait wait(context.loop.after(10s), 50ms);
  for (;;) {
    auto answer = send(client::best_endpoint(before), "PATCH", "/config", patch, 10s);
    if (!answer || answer->status != 409 || !wait.more()) return answer;
  }
}

Outcome<std::string> ClusterAction::fetch_config() {
  auto answer = send(client::best_endpoint(before), "GET", "/config", "", 5s);
  if (!answer) return std::unexpected(answer.error());
  if (answer->status != 200) return give_up(Exit::failed, client::message_of(*answer), status_command());
  return answer->body;
}

Failure ClusterAction::failure_of(const model::Condition& refusal) const {
  const std::string next = model::next_command(refusal, target.flag());
  return {Exit::refused, refusal.text, next.empty() ? status_command() : next, refusal.code};
}

Outcome<model::Conditions> ClusterAction::check(const wire::Action& action) const {
  for (const std::string& name : action.members) {
    if (auto known = member(name); !known) return std::unexpected(known.error());
  }
  wire::ActionVerdict verdict = wire::check_action(before, action);
  if (!verdict.refusals.empty()) return std::unexpected(failure_of(verdict.refusals.front()));
  return std::move(verdict.warnings);
}

Outcome<model::Conditions> ClusterAction::check_and_warn(const wire::Action& action) const {
  auto warnings = check(action);
  for (const model::Condition& warning : warnings.value_or(model::Conditions())) progress().warn(warning.text);
  return warnings;
}

void ClusterAction::say_if_strict_mode_is_suspended() {
  const auto answer = send(client::best_endpoint(look_again()), "GET", "/config", "", 5s);
  if (const std::string note = wire::strict_suspension_note(answer ? answer->body : ""); !note.empty()) progress().say(note);
}

std::string gap_text(const client::WriteProbe* probe) {
  if (!probe || !probe->wait_acknowledged(3, 5s)) return {};
  auto gap = probe->longest_gap();
  return gap ? fmt::format("; writes were unavailable for {}", human_seconds(std::chrono::duration<double>(*gap).count()))
             : std::string();
}

}  // namespace pgdba::ops
