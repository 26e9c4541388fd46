#include "ops/upgrade/upgrade_session.h"

#include <fmt/format.h>

#include <algorithm>

#include "wire/config_json.h"

namespace pgdba::ops {

namespace {

// Empty: there is nothing to wait for.
std::string awaited_member(const Sight& status, int major, const std::vector<std::string>& names) {
  if (!status.leader_answers) return "waiting for a primary";
  for (const MemberSight& member : status.members) {
    const bool leads = member.name == status.leader;
    if (!leads && std::ranges::count(names, member.name) == 0) continue;
    const bool runs = member.status && member.status->server_version.value_or(0) / 10000 == major;
    if (runs && (leads || (member.replicates() && !status.soon_in_sync(member)))) continue;
    const std::string cause = member.status && member.status->pgdba ? member.status->pgdba->failure : "";
    return fmt::format("waiting for {} ({})", member.name, cause.empty() ? member.state : cause);
  }
  return {};
}

// A leader that was alone commits without a standby until it has added one to the sync set.
bool awaits_synchronous_standby(const Sight& status, const wire::JsonValue& config) {
  const auto reading = wire::parse_dynamic_config(wire::format_json_value(config));
  if (!reading || reading->config.synchronous_mode == model::SyncMode::off) return false;
  const auto eligible = [&](const MemberSight& member) {
    return member.state == "streaming" && status.may_be_synchronous(member);
  };
  return std::ranges::any_of(status.members, eligible) && std::ranges::none_of(status.members, &MemberSight::in_sync);
}

}  // namespace

void UpgradeSession::add_warning(const std::string& text) {
  if (std::ranges::count(summary.warnings, text) == 0) progress().warn(summary.warnings.emplace_back(text));
}

void UpgradeSession::add_warnings(const std::vector<std::string>& texts) {
  for (const std::string& text : texts) add_warning(text);
}

void UpgradeSession::plan(const std::string& text) {
  summary.state = "planned";
  summary.plan = "would " + text;
}

// A member that is down completes its part when it returns, so it is reported instead of awaited.
Outcome<void> UpgradeSession::wait_for_members(int major, const std::string& except) {
  ClusterAction& action = *site.action;
  net::Loop& loop = action.context.loop;
  const BootTime began = loop.now();
  std::map<std::string, BootTime> answered_at;
  std::vector<std::string> absent;
  std::string awaited;
  BootTime next_report = loop.after(3s);
  const auto ready = [&](const Sight& now) {
    action.before = now;
    std::vector<std::string> present;
    absent.clear();
    for (const MemberSight& member : now.members) {
      if (member.status) answered_at[member.name] = loop.now();
      if (member.name != except)
        (loop.now() < std::max(began, answered_at[member.name]) + 10s ? present : absent).push_back(member.name);
    }
    awaited = awaited_member(now, major, present);
    if (awaited.empty() && awaits_synchronous_standby(now, site.config)) awaited = "waiting for a synchronous standby";
    if (awaited.empty() && (!request<jobs::ReadUpgrade>(now.leader.value_or("")) || record.hold != Duration{}))
      awaited = "waiting for the poolers";
    if (!awaited.empty() && loop.now() > next_report) {
      progress().phase(awaited);
      next_report = loop.after(std::min<Duration>(loop.now() - began, 1min));
    }
    return awaited.empty();
  };
  if (!action.wait_until(ready, loop.after(from_seconds(options.timeout_s))))
    return give_up(Exit::timed_out, "still " + awaited + "; the agents continue in the background",
                   action.status_command());
  if (absent.empty()) return {};
  return give_up(Exit::partly,
                 fmt::format("the cluster runs PostgreSQL {}, but {} is unreachable; it will follow when it returns",
                             major, fmt::join(absent, ", ")),
                 action.status_command());
}

Outcome<void> UpgradeSession::take_backup(bool full) {
  progress().phase(full ? "taking a full backup" : "taking a backup");
  BackupOptions backup;
  backup.target = options.target;
  backup.full = full;
  backup.on_backup = [&](const auto&) { progress().phase("the backup is complete"); };
  return backup_now(site.action->context, backup).transform([](Exit) {});
}

Outcome<void> UpgradeSession::back_up_if_enabled(bool full) {
  auto read = site.read_config();
  return read && site.plan && site.plan->enabled ? take_backup(full) : read;
}

}  // namespace pgdba::ops
