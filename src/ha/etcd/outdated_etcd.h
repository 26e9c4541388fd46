// Recognizes an etcd that was restored from a snapshot while no agent was running.
//
// Invariant (D5): a member whose WAL ends on a timeline that etcd has lost keeps its data until the operator decides,
// or all members have compared their data (D7). A member that sees such a member does not take the lock before that.
//
// Invariant (D6): a member whose history a forced recovery may have rejected becomes the leader only on request.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class DiskRecord;
class LocalServer;

// The nonce of the timeline on which the local WAL ends, if etcd has lost it, or of one that this member keeps (R8);
// otherwise empty. The disk record must keep that timeline.
std::string lost_local_timeline(const Step& step, const DiskRecord& disk);
// Whether there is such a timeline, and no forced recovery has abandoned it.
bool has_newer_data_than_etcd(const Step& step, const DiskRecord& disk);
// The leader of the last forced recovery, if this member has different WAL and has not followed it; otherwise empty.
std::string awaited_forced_leader(const Step& step);
// For the member key: identifies the local timeline in either case, so that others disregard this member's position.
std::string lost_or_rejected_timeline(const Step& step, const DiskRecord& disk);
// Whether this member must neither lead nor follow.
bool etcd_is_outdated(const Step& step, const DiskRecord& disk);
// Whether etcd is outdated and no member has led since it was restored, so that D2 can choose the leader (D7).
bool only_etcd_is_behind(const Step& step, const DiskRecord& disk);
// Runs the server without an upstream, so that `pgdba cluster recover` can compare the members' positions.
void await_forced_recovery(Step& step, const DiskRecord& disk, const LocalServer& server);

}  // namespace pgdba::ha
