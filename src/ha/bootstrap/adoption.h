// Makes an existing data directory, server or restored backup the first member of a new cluster.
//
// Invariant: the data of a standby is never made the leader here, because its primary may be running and have more.
// Where a disk record tells of an earlier cluster, rule D2 decides instead.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class DiskRecord;
class Eligibility;
class ExternalServer;
class LocalServer;

// Returns true if the data is a backup of a cluster that still exists. A start as a member would ignore its target.
bool refuses_restored_backup(Step& step);

class Adoption {
 public:
  Adoption(const DiskRecord& disk, const LocalServer& server, const Eligibility& eligibility, ExternalServer& external,
           Acquisition& acquisition)
      : disk_(disk), server_(server), eligibility_(eligibility), external_(external), acquisition_(acquisition) {}

  // While etcd has no cluster.
  [[nodiscard]] bool applies(const Step& step) const;
  void proceed(Step& step);

 private:
  void adopt_data(Step& step);
  void lead(Step& step, uint32_t timeline, const std::string& why);

  const DiskRecord& disk_;
  const LocalServer& server_;
  const Eligibility& eligibility_;
  ExternalServer& external_;
  Acquisition& acquisition_;

  BootTime retry_at_{};  // of the recovery of a backup
  std::string problem_;
};

}  // namespace pgdba::ha
