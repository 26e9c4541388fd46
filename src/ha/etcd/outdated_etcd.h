// Recognizes an etcd that was restored from a snapshot while no agent was running.
//
// Invariant (D5): a member whose WAL ends on a timeline that etcd has lost keeps its data until the operator decides.
// A member that sees such a member does not take the lock.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class DiskRecord;
class LocalServer;

// Whether the local WAL ends on a timeline that etcd has lost. The disk record must then keep that timeline.
bool etcd_lost_local_timeline(const Step& step, const DiskRecord& disk);
// The same, unless a recovery has abandoned that timeline.
bool has_newer_data_than_etcd(const Step& step, const DiskRecord& disk);
// Whether this member must neither lead nor follow.
bool etcd_is_outdated(const Step& step, const DiskRecord& disk);
// Runs the server without an upstream, so that `pgdba cluster recover` can compare the members' positions.
void await_forced_recovery(Step& step, const DiskRecord& disk, const LocalServer& server);

}  // namespace pgdba::ha
