// L7: the leader key has vanished, and PostgreSQL runs on.
//
// It happens without anybody's fault on our side: a leader of etcd that was stalled ends leases which its successor has
// renewed (before 3.4.31 and 3.5.13), or a person deletes a key. A stop of the primary would be an outage for nothing.
//
// Invariant: the lock is taken back only if nobody has had it in between, and only within the deadline that was proved
// while the key was there. The transaction says the first: no key, and `sync` and pgdba/term at the revisions that this
// primary knows; every acquisition changes the term. It writes the term again, as it is, so that an acquisition of
// somebody else's which is still under way loses its compare (W2). For the second it gives up one renewal earlier than
// an owner who cannot prove its lock: in asynchronous mode others count the lease time from when they saw the key last
// (L3), which may be so long before the last proof.
//
// A paused primary has no deadline, so only the first condition applies to it, however long the key has been missing.
//
// Invariant: voters give the primary time for this. An election takes only tens of milliseconds, so it would otherwise
// replace a primary whose agent is briefly delayed. Safety does not depend on this wait.
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

void Core::Impl::note_leader_key() {
  if (c().leader) {
    etcd.leaderless_since.reset();
    const auto& beat = c().beat;
    if (beat && beat->mod != etcd.beat_seen.first) etcd.beat_seen = {beat->mod, now};
    return;
  }
  if (!etcd.leaderless_since) etcd.leaderless_since = now;
  if (c().revision >= given.seen_at_least && lease.owns_lock() && !lease.vanished()) lease.vanish();
}

// A lease expires a whole ttl after its last renewal, so this never delays the election that follows an expiry.
bool Core::Impl::awaits_take_back() {
  if (!etcd.leaderless_since || etcd.beat_seen.first == 0 || lock_was_released()) return false;
  const BootTime until =
      std::min(*etcd.leaderless_since + waits::kLeaderTakesBack, etcd.beat_seen.second + b.ttl * 2 / 3);
  if (now >= until) return false;
  wake(until);
  return true;
}

bool Core::Impl::may_take_back() const {
  const bool serves = tenure.led && writability.may_write && pg().process == model::PgProcess::running &&
                      !tenure.planned_stop && !orders.shutdown;
  const bool in_time = deadline() && now < *deadline() - b.stop_budget - b.renew_every;
  if (!serves || !in_time || etcd.reset_at) return false;
  if (!rules.l7_nobody_between) return true;
  if (c().leader && c().leader->value != self.name) return false;
  if (c().released && c().released->mod > lease.lock_mod()) return false;
  const bool last = c().term && c().term->value.leader == self.name && c().term->value.term == newest_term;
  return last && (!sync_active() || c().sync->value.leader == self.name);
}

// For a lease that says vanished(). True: it has the step.
bool Core::Impl::take_back() {
  if (!may_take_back()) {
    lease.forget_lock();
    if (!writability.may_write || paused()) return false;
    stop_now("the leader lock no longer exists");
    d.state = "demoting: the leader lock no longer exists";
    return true;
  }
  // An answer was lost: the lease is one that holds nothing else.
  if (lease.may_take_back() && c().leader && c().leader->value == self.name && c().leader->lease == lease.id()) {
    lease.moved(c().leader->mod, b);
    return false;
  }
  d.situation = Situation::reacquires_key;
  d.state = "the leader key has disappeared: reacquiring it";
  wake(*deadline() - b.stop_budget - b.renew_every);
  if (!lease.may_take_back() || !dcs_ready()) return true;
  Txn txn;
  txn.compares.push_back(Compare{Key{KeyKind::leader, {}}, Compare::What::create, 0});
  if (rules.l7_nobody_between) {
    txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
    txn.compares.push_back(unchanged(KeyKind::term, c().term));
  }
  txn.puts.emplace_back(Key{KeyKind::leader, {}}, self.name, lease.id());
  if (c().term) txn.puts.emplace_back(Key{KeyKind::term, {}}, c().term->value, 0);
  emit(std::move(txn),
       fmt::format("the leader key has disappeared, and there has been no other leader since term {}", newest_term),
       TxnFor::move_lease);
  return true;
}

// Without the lock, the end of the pause would stop the primary and start an election.
void Core::Impl::reacquire_in_pause() {
  if (!running() || pg().answers->in_recovery || pg().novote || lease.owns_lock() || !dcs_ready()) return;
  if (!c().term || etcd.reset_at || mixed.termless || in_standby_term()) return;
  const model::TermRecord& last = c().term->value;
  if (last.leader != self.name || last.term < newest_term) return;
  if (last.timeline != pg().answers->timeline || !term_of(last.timeline)) return;
  if (sync_active() && c().sync->value.leader != self.name) return;
  // The operator may have promoted another member by hand.
  const auto is_newer = [&](const auto& member) { return member.second.value.timeline > last.timeline; };
  if (std::ranges::any_of(c().members, is_newer)) return;
  Txn txn;
  txn.compares.push_back(unchanged(KeyKind::leader, c().leader));
  txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
  const auto same_sync = sync_active() ? std::optional(c().sync->value) : std::nullopt;
  take_lock(
      std::move(txn), "return", std::nullopt, same_sync,
      fmt::format("the lock expired during the pause, and there has been no other leader since term {}", last.term),
      true);
}

}  // namespace pgdba::ha
