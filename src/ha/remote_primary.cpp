// A standby cluster: `standby_cluster` in the dynamic configuration says that this data belongs to a primary elsewhere.
//
// Invariant (L6): while the configuration in force says so, no member takes the leader lock, by whatever way, and one
// that owns it stops its primary and lets it go. A writable copy beside the real primary is a second cluster that
// applications can reach. Leading one as a standby leader, as Patroni does, is not done yet: members follow a standby
// leader that runs Patroni, and wait where there is none.
//
// Every acquisition compares the revision of `config` that its author has read (take_lock), so that none lands after
// the key was set.
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

bool Core::Impl::of_remote_primary() const {
  return config().standby_cluster && rules.l6_standby_cluster;
}

std::string Core::Impl::why_not_lead() const {
  return fmt::format(
      "this is a standby cluster (standby_cluster in its configuration), which pgdba cannot manage as leader yet: {} "
      "will not be promoted; to promote this cluster: {}",
      self.name,
      c().config ? "pgdba cluster config set standby_cluster=null"
                 : "remove standby_cluster from bootstrap.dcs in the settings of each member, and restart the agents");
}

// Else this member follows, or withdraws what it has promised.
bool Core::Impl::left_to_remote_primary() const {
  return of_remote_primary() && (owner() || !(c().leader || v->freeze_record || freeze));
}

void Core::Impl::leave_to_remote_primary() {
  if (owner()) {
    d.state = why_not_lead();
    observe(50ms);
    if (!local_ready()) return;
    if (!stopped()) {
      if (pg().process == model::PgProcess::running)
        emit(StopPg{StopPg::Mode::fast, b.fast_stop}, "the configuration names a remote primary");
      return;
    }
    if (pg().all_dead || !rules.g1_all_dead) release_lock("the configuration names a remote primary");
    return;
  }
  start_standby("members of a standby cluster are not promoted");
  d.state = why_not_lead();
}

}  // namespace pgdba::ha
