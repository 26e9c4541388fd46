// The WAL positions that the leader records in `status`, by which data that is older than the cluster's is recognized.
//
// Invariant (H6): a recorded position is the end of a complete record that was on that member's disk. A member that is
// behind it has therefore lost WAL, or has been replaced with an older copy.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

// The record of the current term, or null.
const model::RecordedPositions* recorded_positions(const Step& step);
// That record, updated with what this leader knows now. Empty unless it has been the primary on the term's timeline.
model::RecordedPositions current_positions(const Step& step);
// Whether `position` lacks WAL that the member `name` had. The leader had the WAL of every member.
bool is_behind_record(const Step& step, const model::Position& position, const std::string& name);

}  // namespace pgdba::ha
