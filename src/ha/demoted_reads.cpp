// Reads on a former primary after the demotion of its cluster (G4 in a standby term).
//
// Invariant (C6): a member that blocks clients admits them only if a change of roles preserves all of its WAL that this
// cluster wrote. Streaming from the standby leader does not prove that. PostgreSQL also streams when it is ahead of its
// source within one segment, and the leader itself can have WAL that the remote primary lacks.
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

bool Core::Impl::may_lose_local_wal() const {
  const bool promised = rules.c6_demoted_reads && config().synchronous_mode != model::SyncMode::off;
  if (!promised || !in_standby_term()) return false;
  const auto end = end_of_local_wal();
  if (!end && !pg().fresh_copy) return true;
  if (!written_here(known_local_wal().timeline) && !on_replaced_timeline()) return false;
  if (!end) return true;
  const model::TermRecord& term = c().term->value;
  if (end->timeline == term.timeline && end->lsn <= term.preserved_to && !on_replaced_timeline()) return false;
  const UpstreamHistory* source = remote_source();
  return source == nullptr || relation_to(*source) != WalRelation::ancestor;
}

// For a standby that has met the other conditions. Clients that are already admitted stay admitted.
void Core::Impl::admit_clients(model::PgConfig& want) const {
  want.gate_closed = site_superseded() || (want.gate_closed && may_lose_local_wal());
}

void Core::Impl::await_remote_copy() {
  if (!running() || !pg().on_disk.gate_closed || site_superseded() || !end_of_local_wal() || !may_lose_local_wal())
    return;
  query_remote_servers({});
  d.warnings.push_back(
      fmt::format("clients are blocked because the remote primary may lack WAL that this member has (up to {}); "
                  "check standby_cluster.host, or promote one of the two clusters: pgdba cluster promote",
                  format_lsn(end_of_local_wal()->lsn)));
}

}  // namespace pgdba::ha
