// `pgdba cluster recover`: the operator makes this member the leader, whatever data other members may have.
//
// Invariant (D3): the request is carried out only once no previous lock holder can still be running as a primary.
//
// Invariant: if etcd has lost its data, the new term outranks up to 1000 terms that only missing members know.
#pragma once

#include <optional>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class DiskRecovery;
class EtcdTracker;
class ExternalServer;
class FailsafeConsent;
class LastPrimary;
class LeaderLock;
class LeaderWatch;

class ForcedRecovery {
 public:
  ForcedRecovery(const EtcdTracker& etcd, const LeaderLock& lock, const LeaderWatch& leader_watch,
                 const FailsafeConsent& consent, const LastPrimary& last_primary, const ExternalServer& external,
                 DiskRecovery& recovery)
      : etcd_(etcd),
        lock_(lock),
        leader_watch_(leader_watch),
        consent_(consent),
        last_primary_(last_primary),
        external_(external),
        recovery_(recovery) {}

  // Called in every step until the request has been answered.
  void receive(Step& step, const Request& request);
  void lead(Step& step);

  [[nodiscard]] bool requested() const { return request_.has_value(); }

 private:
  [[nodiscard]] std::string why_refused(const Step& step, const Request& request) const;

  const EtcdTracker& etcd_;
  const LeaderLock& lock_;
  const LeaderWatch& leader_watch_;
  const FailsafeConsent& consent_;
  const LastPrimary& last_primary_;
  const ExternalServer& external_;
  DiskRecovery& recovery_;

  std::optional<uint64_t> request_;
  BootTime since_{};
  std::string waiting_for_;
};

}  // namespace pgdba::ha
