// The other side of a standby cluster: two servers without agents, and an operator who swaps the roles of the two
// sides.
//
// The remote servers fail over and lose the end of their WAL, and a deposed one keeps answering for a while. Roles are
// swapped as planned, or by force while the simulated cluster keeps writing. This class checks rules L6 and C1 to C7.
#pragma once

#include <array>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "node.h"
#include "plan.h"

namespace pgdba::sim {

// Adds a remote site to one ordinary plan in six, and to every plan of kStandbyFocus or of a rule that needs one.
void draw_remote_site(Plan& plan);

class RemoteSite {
 public:
  explicit RemoteSite(World& world);
  void start();

  [[nodiscard]] Node& server(int place) const;
  [[nodiscard]] int find(const std::string& conn_url) const;  // -1: no such server
  void configure(model::DynamicConfig& config) const;
  [[nodiscard]] bool is_primary() const { return phase_ == Phase::remote_primary; }
  // What is missing until the roles are stable and the standby leader, if any, has caught up. Empty: nothing.
  [[nodiscard]] std::string unsettled() const;

  void on_term(const model::TermRecord& term);
  void on_primary(int member);
  void on_replace(int member, int source);

 private:
  enum class Phase {
    local_primary,
    demoting,
    demoted,
    split,
    superseded,
    unsaved,
    remote_primary,
    draining,
    promoting
  };
  void tick();
  void advance();
  void advance_forced_promotion();
  void enter(Phase phase, Duration longest_pause);
  void promote(const DataDirectory& from, size_t lost_records);
  void hide_promotion_from_pooler();
  void hand_over();
  void fail_over();
  void isolate(int place, int from_member, Duration length);
  void replace_leader_by_lagging_member();
  void replace_leader_by_former_primary();
  void lose_leader_during_promotion();
  [[nodiscard]] Postgres& primary() const { return servers_[current_]->pg; }
  [[nodiscard]] const Postgres* standby_leader() const;

  World& world_;
  Random dice_;
  std::array<std::unique_ptr<Node>, 2> servers_;
  size_t current_ = 0;
  Phase phase_ = Phase::local_primary;
  Time resumes_at_{};
  model::SiteLink link_{true, false, {}, {}};
  std::optional<RecordId> required_;  // the last record before a planned promotion
  std::set<model::Term> read_only_terms_;
};

}  // namespace pgdba::sim
