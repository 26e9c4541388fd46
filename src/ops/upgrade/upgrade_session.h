// What the steps of `pgdba cluster upgrade` share.
#pragma once

#include "ops/backup/backup_parts.h"
#include "ops/upgrade/upgrade.h"
#include "wire/upgrade_jobs.h"

namespace pgdba::ops {

struct UpgradeSession {
  const UpgradeOptions& options;
  BackupSite site;
  model::Upgrade record{};  // without an id: no upgrade was ever requested
  UpgradeSummary summary{};

  [[nodiscard]] Progress& progress() const { return site.action->context.progress; }
  [[nodiscard]] const Sight& status() const { return site.action->before; }
  // Sends a request about `record` to a member, and updates `record` from the response.
  template <class Order>
  Outcome<void> request(const std::string& member) {
    const auto found = site.action->member(member);
    if (!found) return std::unexpected(found.error());
    return site.run(**found, Order{record.id}).transform([&](jobs::UpgradeState state) {
      if (state.record) record = std::move(*state.record);
    });
  }
  void add_warning(const std::string& text);
  void add_warnings(const std::vector<std::string>& texts);
  void plan(const std::string& text);
  // Until clients are served by `major`, and the members other than `except` run it as well.
  Outcome<void> wait_for_members(int major, const std::string& except);
  Outcome<void> take_backup(bool full);
  Outcome<void> back_up_if_enabled(bool full);
};

// upgrade_plan.cpp. Checks all members, and fills in `record`.
Outcome<void> plan_upgrade(UpgradeSession& session);
Outcome<void> start_upgrade(UpgradeSession& session);

// upgrade_end.cpp
Outcome<void> finish_upgrade(UpgradeSession& session);
Outcome<void> roll_back_upgrade(UpgradeSession& session);

}  // namespace pgdba::ops
