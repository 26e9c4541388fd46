// Relates the local WAL to the timeline records in etcd.
//
// Invariant (R1): positions compare by the term in which their timeline began. A local timeline has a term only if its
// mark matches the record in etcd.
#pragma once

#include <optional>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

// The nonce of a local timeline, or the mark derived from its beginning if it has none.
std::string local_mark(const Step& step, uint32_t timeline);
// 0 if there is no history file for that timeline.
Lsn local_beginning(const Step& step, uint32_t timeline);
// The record in etcd, or null.
const model::TimelineRecord* timeline_record(const Step& step, uint32_t timeline);
bool has_nonce(const Step& step, uint32_t timeline, const std::string& nonce);
// nullopt if the local timeline is not the one that etcd records under this number.
std::optional<model::Term> term_of(const Step& step, uint32_t timeline);
// A timeline without a record counts as one of the newest term.
model::Position position_on(const Step& step, uint32_t timeline, Lsn lsn);
// The end of local WAL with its term; nullopt while either is unknown.
std::optional<model::Position> own_position(const Step& step);
// The end of local WAL without a term; nullopt while it is unknown.
std::optional<model::Position> end_of_local_wal(const Step& step);
// The same, or else the last checkpoint. A restored backup has no other position until it receives WAL.
model::Position known_local_wal(const Step& step);
// Whether the current term has reserved a new timeline.
bool term_begins_timeline(const Step& step);
// Whether a primary of this cluster wrote that local timeline.
bool written_here(const Step& step, uint32_t timeline);
// PostgreSQL streams by timeline number, even after the standby leader has replaced the timeline of that number (C2).
bool on_replaced_timeline(const Step& step);
// Whether `source` has another timeline with this number. Patroni does not skip numbers that other members have used.
bool timeline_collides(const Step& step, uint32_t timeline, const UpstreamHistory& source);
// The last response to FetchHistory, or null. Another cluster's server can respond at the address of a lost member.
const UpstreamHistory* upstream(const Step& step);

}  // namespace pgdba::ha
