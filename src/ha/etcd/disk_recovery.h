// Chooses a leader from the members' disks, after etcd has lost its data or a promotion (D7), and every agent has been
// restarted.
//
// Invariant (D2): that leader has every acknowledged write. It is the member with the greatest position, once every
// member that any disk record names has reported its own. This follows from one leader to the next:
//   - Every record names the last leader that its member followed.
//   - A leader's record names every member of its sync set, and so every member that can acknowledge or succeed it.
//   - A set that contains every member named by its own records therefore contains the last leader. An acknowledged
//     write is on that leader or, if its disk has lost WAL (H4), on a standby that it names.
// The voters of the last known sync set would not suffice, because a member that was down knows an outdated set.
//
// A position counts only if it was read while PostgreSQL was stopped. The transaction that takes the lock verifies that
// there has been no leader since, and that no report has changed.
#pragma once

#include <optional>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class DiskRecord;
class EtcdTracker;
class ExternalServer;
class LocalServer;

inline constexpr const char* kNotAlone =
    "the local server has not been adopted yet, and another member has the data of a cluster with the same name: move "
    "that data away, or give this server a different scope";

class DiskRecovery {
 public:
  enum class Cause { newest_data, forced };

  DiskRecovery(const EtcdTracker& etcd, const DiskRecord& disk, LocalServer& server, const ExternalServer& external,
               Acquisition& acquisition)
      : etcd_(etcd), disk_(disk), server_(server), external_(external), acquisition_(acquisition) {}

  // Whether etcd has lost the cluster. A pause that only the local copy of the configuration shows could then not be
  // ended.
  [[nodiscard]] bool cluster_is_lost(const Step& step) const;
  // Whether etcd was restored to before the promotion of this standby cluster (D5).
  [[nodiscard]] bool promotion_is_lost(const Step& step) const;
  // Whether the members compare their data because etcd has no cluster, or an outdated one.
  [[nodiscard]] bool applies(const Step& step) const;
  // Maintains pgdba/data/NAME while that is so. It needs no lease, and prevents initdb on other members (D1).
  void publish_report(Step& step);
  // Returns false if this member only waits for others.
  bool recover(Step& step);
  // Recreates the keys from the disk record, and from the other members' reports for local timelines that it lacks.
  // `sync` has no standbys, because it is not known which of them have all writes.
  void lead_with_local_data(Step& step, Cause cause);

 private:
  struct Successor {
    std::string name;  // empty if none can be chosen yet
    std::string why;
  };

  [[nodiscard]] model::DataWord own_report(const Step& step) const;
  bool determine_end(Step& step);
  [[nodiscard]] Successor choose_successor(const Step& step) const;

  const EtcdTracker& etcd_;
  const DiskRecord& disk_;
  LocalServer& server_;
  const ExternalServer& external_;
  Acquisition& acquisition_;

  std::optional<model::DataWord> end_;  // the position and nonce of the stopped server; no WAL has arrived since
  BootTime empty_since_{};
};

}  // namespace pgdba::ha
