#include "ops/restart_pending.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"

namespace pgdba::ops {

namespace {

bool is_running(const MemberSight& member) {
  return member.status && member.status->state == model::PgState::running;
}

// Patroni reports no revision; the result is then 0.
int64_t loaded_revision(const MemberSight& member) {
  return is_running(member) && member.status->pgdba ? member.status->pgdba->config_revision : 0;
}

bool all_need_restart(const Sight& status) {
  return std::ranges::all_of(status.members, [](const MemberSight& member) {
    return !is_running(member) || member.pending_restart.value_or(false);
  });
}

}  // namespace

std::vector<std::string> members_with_outdated_reports(const Sight& earlier, const Sight& now) {
  int64_t newest = 0;
  for (const MemberSight& member : now.members) newest = std::max(newest, loaded_revision(member));
  const auto is_outdated = [&](const MemberSight& member) {
    if (!member.status) return stopped_responding(earlier, member);
    if (!member.status->state) return true;
    if (!is_running(member) || !member.status->pgdba) return false;
    const int64_t revision = loaded_revision(member);
    return member.status->pgdba->config_pending || (revision != 0 && revision < newest);
  };
  std::vector<std::string> names;
  for (const MemberSight& member : now.members) {
    if (is_outdated(member)) names.push_back(member.name);
  }
  return names;
}

// Members do not report a recent change at the same time, and Patroni does not report whether it has loaded one.
std::vector<std::string> await_restart_reports(ClusterAction& action) {
  const Sight first = action.before;
  std::vector<std::string> outdated;
  const auto all_current = [&](const Sight& status) {
    action.before = status;
    outdated = members_with_outdated_reports(first, status);
    return outdated.empty();
  };
  const auto complete = [&](const Sight& status) { return all_current(status) && all_need_restart(status); };
  if (complete(first)) return {};
  action.progress().say("checking for pending restarts (up to 3 s)");
  if (action.wait_until(complete, action.context.loop.after(3s)) || outdated.empty()) return {};
  action.progress().say(fmt::format("waiting for {} to load the configuration (up to 30 s)", join(outdated, ", ")));
  (void)action.wait_until(all_current, action.context.loop.after(30s), 2s);
  return outdated;
}

}  // namespace pgdba::ops
