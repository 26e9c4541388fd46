// WAL that the leader lacks, although no election or operator has given it up. An older copy has then become the
// leader.
//
// Invariant (R8): such WAL is not rewound or replaced until the operator decides. The member gives its timeline a nonce
// of its own, so that from then on no member mistakes it for the cluster's timeline with that number (R1, D5).
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

// The nonce with which this member keeps the timeline that had `nonce`.
std::string kept_nonce(const Step& step, const std::string& nonce);
// A local timeline that this member keeps, or must keep because two copies of a leader have continued it from the same
// position. 0 if there is none.
uint32_t kept_timeline(const Step& step, const std::optional<model::ClusterRecord>& stored);
// Whether the leader's history leaves that local timeline at a fork that may have dropped acknowledged writes.
bool fork_is_unproven(const Step& step, const std::optional<model::ClusterRecord>& stored,
                      const UpstreamHistory& leader, uint32_t timeline);
// Whether an election or a handover has dropped WAL of that local timeline which this member had acknowledged as the
// primary (R9). The members that took part were then older copies.
bool acknowledged_wal_was_dropped(const Step& step, const std::optional<model::ClusterRecord>& stored,
                                  const UpstreamHistory& leader, uint32_t timeline);
// Changes the nonce, unless that has been done.
void keep_timeline(Step& step, uint32_t timeline, const std::string& why);
// Whether a local timeline and the cluster's are the two sides of such a split. pg_rewind cannot find where they part.
bool split_from_cluster(const Step& step);

}  // namespace pgdba::ha
