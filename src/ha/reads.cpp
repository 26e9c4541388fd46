// Reads without etcd. A primary stops at its deadline, for others may lead from then on. While etcd stays silent it
// starts again, as a standby that follows nobody, so that clients can read what is there.
//
// Invariant (G8): nobody reads there what the next leader may lack. Nothing streams in, so the end of this WAL stays
// where it is, and the members of the sync set fetch from here what they lack of it. What |V| - q of them have flushed
// could have been acknowledged, and every election keeps that (section 4). `sync` must be certain for that: no write of
// ours is without an answer (Y4). In asynchronous mode nothing is kept for certain, and nobody waits.
//
// It is an interlude. As soon as etcd answers, this server is killed, and this member goes on as one whose PostgreSQL
// has ended. No fast stop: with that pg_control would call the end of this WAL a clean one, which it was not (H4).
#include <fmt/format.h>

#include <set>

#include "ha/impl.h"

namespace pgdba::ha {

// The row of serve_reads() holds.
bool Core::Impl::reads_only() {
  const bool silent = etcd_is_silent();
  if (tenure.reads_only) {
    if (silent || !stopped() || !local_ready()) return true;
    tenure.reads_only = tenure.crashed = false;  // what follows a crash begins now
    tenure.not_serving = {};
    return false;
  }
  const bool ended = tenure.led && !tenure.planned_stop && stopped() && pg().all_dead && !wal_may_be_incomplete();
  if (!silent || !ended || !present() || !lease.owns_lock() || v->freeze_record || freeze) return false;
  const BootTime patience = server.stopped_since + waits::kEtcdReturns;
  if (now < patience) wake(patience);
  tenure.reads_only = now >= patience;
  return tenure.reads_only;
}

void Core::Impl::serve_reads() {
  observe(100ms);
  if (!etcd_is_silent()) {
    d.state = "etcd is reachable again: stopping the read-only server";
    if (!stopped()) stop_now(d.state);
    return;
  }
  if (stopped()) return start_standby("etcd is unreachable: starting in read-only mode");
  if (!running() || !local_ready()) return;
  model::PgConfig want = standby_config(model::PgConfig::Upstream::none);
  if (kept_by_elections()) admit_clients(want);
  if (want.gate_closed)
    d.state +=
        fmt::format(", once enough members have flushed {}, the end of local WAL", format_lsn(pg().answers->flush_lsn));
  configured(want, "allowing read-only clients");
}

// Whether every leader that may come has all of our WAL.
bool Core::Impl::kept_by_elections() const {
  if (!rules.g8_reads_kept) return true;
  // A successor that demotes the cluster deletes `sync`.
  const bool replaced = c().term && c().term->value.leader != self.name;
  if (!sync_wanted() && !sync_active()) return !replaced || config().synchronous_mode == model::SyncMode::off;
  const bool certain = !upkeep.rewrite_sync && c().revision >= given.seen_at_least && !etcd.reset_at;
  if (!sync_active() || !certain || c().sync->value.leader != self.name || !pg().answers->wal_exhausted) return false;
  const model::SyncState& sync_set = c().sync->value;
  std::set<std::string> have;
  for (const model::ReplicationRow& row : pg().answers->replication) {
    if (row.state == "streaming" && sync_set.standbys.contains(row.application_name) &&
        row.flush >= pg().answers->flush_lsn)
      have.insert(row.application_name);
  }
  return static_cast<int>(have.size()) >= static_cast<int>(sync_set.standbys.size()) - sync_set.quorum;
}

}  // namespace pgdba::ha
