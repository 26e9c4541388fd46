// The cluster's status and conditions as this member observes them, for the web page, the metric pgdba_condition and
// the checks before an action. They are judged by the same functions as in `pgdba status`.
//
// Invariant: no decision depends on it, and a poll is deferred while the event loop is behind.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "agent/rest/node.h"
#include "conf/file_profile.h"
#include "dcs/health.h"
#include "net/loop.h"
#include "wire/rest_metrics.h"
#include "wire/sight.h"

namespace pgdba::agent {

class HealthMonitor {
 public:
  HealthMonitor(net::Loop& loop, rest::Node& node, const std::string& settings_file);

  Task<void> run();
  // Queries the members now. The state of etcd's members is that of the last round of run().
  Task<wire::Sight> poll();
  // With each change of the view, so that a member whose key has expired counts as missing.
  void note_members(const model::ClusterView& view);

  [[nodiscard]] const std::vector<dcs::MemberHealth>& etcd() const { return etcd_; }
  [[nodiscard]] std::vector<wire::OwnMetric> metrics() const;  // of the last poll

 private:
  struct KnownMember {
    std::string api_url;
    BootTime last_seen{};
  };
  // What the cluster's installation consists of, whether or not it runs.
  struct Inventory {
    std::optional<std::set<std::string>> members;  // absent: they are not recorded
    size_t poolers = 0;
  };

  Task<void> read_inventory();
  Task<void> query_member(wire::MemberAnswers& answer);
  [[nodiscard]] std::vector<wire::AskedMember> expected_members() const;
  void add_etcd_conditions(wire::Sight& status) const;
  void add_pooler_conditions(wire::Sight& status, const model::ClusterView& cluster) const;

  net::Loop& loop_;
  rest::Node& node_;
  conf::FileProfile profile_;
  std::string directory_;
  net::Event wake_;
  std::map<std::string, KnownMember> known_;
  Inventory inventory_;
  std::vector<dcs::MemberHealth> etcd_;
  BootTime round_at_{};
  model::Conditions conditions_;
};

}  // namespace pgdba::agent
