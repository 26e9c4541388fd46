// What the commands that change a cluster share: who acts (identity), who is asked (Rest), what was seen before.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "client/write_probe.h"
#include "deploy/clusters.h"
#include "ops/operations.h"
#include "ops/types.h"
#include "os/identity.h"
#include "wire/action_checks.h"

namespace pgdba::ops {

class ClusterAction {
 public:
  // Finds the cluster and looks at it once. Errc unreachable when nobody answers.
  static Outcome<std::unique_ptr<ClusterAction>> begin(Context& context, const deploy::TargetOptions& options);

  Context& context;
  std::shared_ptr<const Deployment> deployment;
  const Target& target;
  std::optional<os::ActAs> act;
  Rest rest;
  Sight before;
  std::vector<std::string> confirmed_primaries;  // primaries without the leader lock of which the operator was warned

  [[nodiscard]] const Progress& progress() const { return context.progress; }
  Sight look_again(Duration timeout = client::kSlowMemberTimeout) {
    return client::observe(rest, target, std::max(timeout, client::default_patience(target)));
  }
  // Looks until it holds; the last sight comes back, or nullopt at the deadline.
  std::optional<Sight> wait_until(const std::function<bool(const Sight&)>& holds, BootTime deadline, Duration request_timeout = 200ms);
  // The member of that name, or "did you mean".
  Outcome<const MemberSight*> member(const std::string& name) const;
  // Sends to one member; a refusal of its (4xx, 5xx) is an answer here, too.
  Outcome<net::Response> send(const std::string& endpoint, const std::string& method, const std::string& path,
                              const std::string& body, Duration patience);
  Outcome<std::string> fetch_config();  // the dynamic configuration, as JSON
  // Runs the checks on `before`, and fails with the refusal.
  [[nodiscard]] Outcome<model::Conditions> check(const wire::Action& action) const;
  // The same, and shows the warnings.
  Outcome<model::Conditions> check_and_warn(const wire::Action& action) const;
  [[nodiscard]] Failure failure_of(const model::Condition& refusal) const;
  void say_if_strict_mode_is_suspended();  // after a recovery, a restore or a promotion
  // Repeats the request while it conflicts with another change, which the agents also make themselves.
  Outcome<net::Response> patch_config(const std::string& patch);
  [[nodiscard]] std::string status_command() const {
    return "pgdba cluster status" + (target.name.empty() ? std::string() : " --name " + target.name);
  }

  ClusterAction(Context& c, std::shared_ptr<const Deployment> found);
};

// Whether the member's agent responded in `earlier`, but does not now.
bool stopped_responding(const Sight& earlier, const MemberSight& member);

// 0.42 s in words for the end of a line: "; writes were unavailable for 0.42 s". Empty when it is not known.
std::string gap_text(const client::WriteProbe* probe);

}  // namespace pgdba::ops
