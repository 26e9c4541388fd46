// The comparison of the members' data after a full stop, when any of them may have been replaced with an older copy.
//
// Invariant (H6): the last leader does not resume while a member that responds has more WAL on its timeline. Members
// that start at the same time get a limited time to respond. One that returns later keeps its data (R8).
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker;

// Requests the positions of the other members. Returns true while one may still be starting.
bool awaits_positions(Step& step, const EtcdTracker& etcd);
// A member that has reported more WAL than `end` on the timeline of the term; empty if there is none.
std::string member_with_newer_data(const Step& step, const EtcdTracker& etcd, const model::Position& end);
// Whether the last leader has reported that it lacks WAL which it had sent to this member.
bool last_leader_is_behind(Step& step, const EtcdTracker& etcd);
// Returns true while the last leader may be starting with this member after a full stop, or comparing positions. The
// voters may be older copies, and an election would otherwise empty unlogged tables for no reason.
bool defers_to_last_leader(Step& step, const EtcdTracker& etcd);

}  // namespace pgdba::ha
