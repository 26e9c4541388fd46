// The settings of a standby leader's PostgreSQL, which are still needed after `standby_cluster` has been removed.
//
// Invariant (C8): a promotion uses the restore_command that changed last, whether in the section or in the term.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "model/cluster.h"
#include "model/config.h"

namespace pgdba::agent {

class StandbySettings {
 public:
  // For each view, call set_term() and then set_section().
  void set_term(const model::TermRecord& term) {
    if (std::exchange(recorded_, term.restore_command) != term.restore_command && !recorded_.empty())
      settings_.recovery["restore_command"] = recorded_;
  }

  void set_section(const std::optional<model::StandbyCluster>& section) {
    if (section) {
      settings_ = *section;
      return;
    }
    std::erase_if(settings_.recovery, [](const auto& setting) { return setting.first != "restore_command"; });
    settings_.recovery["recovery_min_apply_delay"] = "0";  // overrides the member's own delay as well
  }

  [[nodiscard]] const model::StandbyCluster& settings() const { return settings_; }

 private:
  model::StandbyCluster settings_;
  std::string recorded_;  // the restore_command of the last term
};

}  // namespace pgdba::agent
