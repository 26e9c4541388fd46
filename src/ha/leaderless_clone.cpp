// Creates a replica from a backup while the cluster has no leader (a replica method with no_leader).
//
// Invariant (W15): a backup never replaces data that an election relies on. Members of the sync set and the
// last leader therefore wait for a leader. The cluster must exist in etcd, so a backup never begins one this way (D1).
#include "ha/impl.h"

namespace pgdba::ha {

void Core::Impl::clone_without_leader() {
  d.state = "waiting for a leader to clone from";
  if (!self.has_no_leader_method || unreadable() || etcd_doubted()) return;
  const bool listed = c().sync && (c().sync->value.leader == self.name || c().sync->value.standbys.contains(self.name));
  const bool led_last = c().term && c().term->value.leader == self.name;
  if ((listed || led_last) && rules.w15_no_backup_as_voter) {
    d.state +=
        ": a backup could lack writes that this member has acknowledged; if all data is lost, start a member "
        "with a new name, then run: pgdba cluster recover";
    return;
  }
  d.state = "bootstrap (without leader) in progress";
  if (!local_ready() || !dcs_ready() || now > c().as_of + b.ttl) return;
  if (retry.clone_at != BootTime{} && now < retry.clone_at + waits::kRetryLater) {
    d.state = "no leader, and " + (pg().unusable_why.empty() ? "the last clone failed" : pg().unusable_why);
    return;
  }
  replace_data("trying to bootstrap (without leader)", true, "a backup", "");
  rejoining.copying_in = -1;  // the copy must be compared with the next leader's history
}

// On an abandoned timeline, the backup's WAL position says nothing about its lag.
bool Core::Impl::restored_older_timeline() {
  if (!self.has_no_leader_method || !pg().fresh_copy || !running() || !c().term) return false;
  if (pg().answers->timeline >= c().term->value.timeline) return false;
  d.state =
      "no leader: this copy has not reached the cluster's timeline; to promote it anyway, run: pgdba cluster recover";
  return true;
}

}  // namespace pgdba::ha
