// `pgdba status`, `pgdba cluster status`: the members' reports, and the checks of `pgdba doctor` that need no query.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "cli/commands.h"
#include "cli/etcd_view.h"
#include "cli/status_view.h"
#include "ops/diagnosis/examine.h"
#include "wire/health.h"

namespace pgdba::cli {

namespace {

// Nagios: 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN.
int check_code(const deploy::FullSight& full) {
  switch (wire::judge_health(full.sight)) {
    case wire::Health::healthy: return 0;
    case wire::Health::paused:
    case wire::Health::degraded: return 1;
    case wire::Health::critical: return 2;
    case wire::Health::unknown: break;
  }
  return 3;
}

std::string check_line(const Target& target, const deploy::FullSight& full) {
  static constexpr const char* kWords[] = {"OK", "WARNING", "CRITICAL", "UNKNOWN"};
  std::vector<std::string> parts = full.sight.problems();
  if (full.sight.pause) parts.emplace_back("paused");
  std::string summary = parts.empty() ? fmt::format("leader {}, {} members", full.sight.leader.value_or("none"),
                                                    full.sight.members.size())
                                      : join(parts, "; ");
  if (full.quorum) summary += "; " + etcd_summary(*full.quorum);
  uint64_t worst = 0;
  for (const MemberSight& member : full.sight.members) worst = std::max(worst, member.lag_bytes.value_or(0));
  return fmt::format("PGDBA {} - {}: {} | members={} answering={} max_lag_bytes={}\n", kWords[check_code(full)],
                     target.name.empty() ? full.sight.scope : target.name, summary, full.sight.members.size(),
                     full.sight.answers, worst);
}

void qualify_hints(const Terminal& terminal, Sight& sight) {
  for (model::Condition& condition : sight.conditions) condition.text = terminal.qualify(condition.text);
  for (MemberSight& member : sight.members) {
    if (member.status && member.status->pgdba) member.status->pgdba->situation = terminal.qualify(member.status->pgdba->situation);
  }
}

}  // namespace

Done status(CommandContext& context, const StatusOptions& options) {
  const auto found = deploy::find_deployment(context, options.target);
  if (!found) {
    // A monitoring system must not take "no such cluster" for a warning.
    if (!options.check) return std::unexpected(found.error());
    context.terminal.data("PGDBA UNKNOWN - " + found.error().text + "\n");
    return static_cast<Exit>(3);
  }
  const Deployment& deployment = **found;
  const Target& target = deployment.target();
  const os::ActAs act(deployment.identity());
  client::Rest rest(context.loop, target.credentials, target.tls);
  // --check has the longer default, because it reports a leader that responds late as an outage.
  const Duration timeout =
      options.check || options.timeout_s ? ops::diagnosis_timeout(options.timeout_s) : client::default_patience(target);
  deploy::FullSight full = ops::checked_status(context, rest, deployment, timeout);
  qualify_hints(context.terminal, full.sight);
  if (options.check) {
    context.terminal.data(check_line(target, full));
    return static_cast<Exit>(check_code(full));
  }
  full.programs = deploy::survey_programs(deployment, rest, full.sight, timeout);
  print_status(context.terminal, deployment, full, context.loop.now());
  if (full.sight.answers > 0) return full.sight.leader ? Exit::done : Exit::failed;
  std::string next = deployment.hints("").start_cluster;
  if (next.empty()) next = "pgdba cluster status --patroni-url URL   with another address";
  return give_up(Exit::unreachable, "no member is reachable", next);
}

}  // namespace pgdba::cli
