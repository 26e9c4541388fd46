// Compares the histories that members report after etcd has lost its data.
//
// Invariant (D6): positions on different timelines are ranked automatically only if the disk records show that one
// timeline has superseded the other. Terms order timelines only within one history of etcd. After a restore of etcd or
// a forced recovery, either side may have accepted the latest writes.
#pragma once

#include <map>
#include <set>
#include <string>

#include "model/cluster.h"

namespace pgdba::ha {

using DataReports = std::map<std::string, model::Keyed<model::DataWord>>;

// A member that streamed its last timeline may not know the term in which it began. Another member does.
model::Position dated_position(const model::DataWord& report, const DataReports& all);
// The members that cannot be ranked against `report`. Reports without timelines are ranked by position alone.
std::set<std::string> conflicting_members(const model::DataWord& report, const DataReports& all);

}  // namespace pgdba::ha
