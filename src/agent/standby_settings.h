// The settings of a standby leader's PostgreSQL, which are still needed after `standby_cluster` has been removed.
//
// Invariant (C8): a promotion uses the restore_command that changed last, whether in the section or in the term.
//
// A paused or leaderless cluster records no change in its term, so each member also stores the command in
// <state_dir>/standby_archive.json: {"format": 1, "restore_command": ..., "in_term": ..., "revision": ...}.
#pragma once

#include <optional>
#include <string>

#include "model/cluster.h"
#include "model/config.h"
#include "net/loop.h"
#include "pg/layout.h"

namespace pgdba::agent {

class StandbySettings {
 public:
  void load(const pg::Layout& layout);
  Task<void> save(net::Loop& loop);  // removes the file after a promotion

  void update(const model::ClusterView& view);  // requires view.config
  void set_section(const std::optional<model::StandbyCluster>& section);

  [[nodiscard]] const model::StandbyCluster& settings() const { return settings_; }

 private:
  model::StandbyCluster settings_;
  std::string in_term_;           // the restore_command of the last term
  model::Revision revision_ = 0;  // of the configuration that had the section; 0 once its removal was seen
  bool promoted_ = false;
  std::string path_;
  std::string stored_;
};

}  // namespace pgdba::agent
