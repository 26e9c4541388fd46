#include "ha/lock/lease.h"

#include <algorithm>

namespace pgdba::ha {

namespace {

constexpr Duration kGrantAgain = 100ms;  // after a refusal, while the lock is gone

}  // namespace

std::optional<Body> Lease::next(BootTime now, const Budgets& budgets) {
  if (in_flight_ != 0) return std::nullopt;
  if (spare_lease_ != 0 && !moving_ && now >= spare_.sent_at + spare_ttl_) {  // nobody renews it
    spare_lease_ = 0;
    spare_ttl_ = {};
  }
  if (vanished() && again_.ttl.count() == 0) {
    if (!urgent_ && now < last_try_ + kGrantAgain) return std::nullopt;
    return GrantLease{budgets.ttl};
  }
  if (prove_next_ && owns_lock() && !moving_ && !vanished_) {
    return ProveLock{lease_, lock_mod_, model::Beat{term_, ++beats_}};
  }
  prove_next_ = false;
  // Not beside a transaction that takes the lock back under the lease in hand.
  bool other_ttl = !vanished() && granted_ttl_ != budgets.ttl && granted_ttl_.count() != 0 && spare_ttl_ != budgets.ttl &&
                   now >= grant_failed_ + budgets.renew_every;
  if (!urgent_ && now < last_try_ + period(budgets) && !other_ttl) return std::nullopt;
  if (lease_ == 0 || (other_ttl && !urgent_)) return GrantLease{budgets.ttl};
  return KeepAlive{lease_};
}

void Lease::sent(ActionId id, const Body& body) {
  in_flight_ = id;
  if (const auto* grant = std::get_if<GrantLease>(&body)) {
    kind_ = Kind::grant;
    asked_ttl_ = grant->ttl;  // the configuration may be another one when the answer comes
  }
  if (const auto* keep = std::get_if<KeepAlive>(&body)) {
    kind_ = Kind::keepalive;
    asked_for_ = keep->lease;
  }
  if (std::holds_alternative<ProveLock>(body)) kind_ = Kind::prove;
}

void Lease::remember_keepalive(const Completion& c) {
  kept_at_ = rules_.l2_ttl_answered ? c.sent_at : c.answered_at;
  kept_ttl_ = c.ttl;
  kept_etcd_term_ = c.etcd_term;
}

void Lease::completed(const Completion& c, const Budgets& budgets) {
  if (c.id != in_flight_) return;
  in_flight_ = 0;
  urgent_ = vanished() && again_.ttl.count() == 0 && kind_ != Kind::grant;  // the key vanished during this request
  last_try_ = c.sent_at;
  bool answered = c.outcome == Completion::Outcome::done;
  switch (kind_) {
    case Kind::grant:
      if (!answered) {
        grant_failed_ = c.sent_at;
        urgent_ = lease_ != 0 && !vanished();  // the one in hand has waited for this
        return;
      }
      if (owns_lock() && !vanished_) {
        spare_lease_ = c.lease;
        spare_ttl_ = asked_ttl_;
        spare_ = c;
        return;
      }
      lease_ = c.lease;
      granted_ttl_ = asked_ttl_;
      remember_keepalive(c);
      if (vanished()) again_ = {kept_at_, kept_ttl_, kept_etcd_term_};
      return;
    case Kind::keepalive:
      if (!answered) {
        urgent_ = true;  // the shell's own deadline has paced it
        return;
      }
      if (asked_for_ != lease_) {  // the lock was moved to another lease meanwhile
        urgent_ = true;
        return;
      }
      if (c.ttl.count() <= 0) {  // the lease ran out
        vanished_ = owns_lock();  // with its lease
        again_ = {};
        lease_ = 0;
        granted_ttl_ = {};
        urgent_ = true;
        return;
      }
      remember_keepalive(c);
      if (granted_ttl_.count() == 0) granted_ttl_ = c.ttl;  // adopted: for how long it was granted is only known now
      prove_next_ = owns_lock();
      return;
    case Kind::prove: {
      prove_next_ = false;
      if (!answered) {
        urgent_ = true;
        return;
      }
      if (!c.succeeded) {
        (c.key_absent ? vanished_ : lost_) = true;
        urgent_ = true;
        return;
      }
      if (rules_.l1_proof_is_a_write && c.etcd_term != kept_etcd_term_) {
        urgent_ = true;  // the keepalive went to an etcd leader of another raft term: ask again
        return;
      }
      Duration ttl = rules_.l2_ttl_answered ? std::min(kept_ttl_, budgets.ttl) : budgets.ttl;
      auto proved = kept_at_ + ttl - budgets.margin;
      deadline_ = std::max(deadline_.value_or(proved), proved);
      deadline_lease_ = lease_;
      return;
    }
  }
}

void Lease::acquired(model::Revision leader_mod, model::Term term, BootTime now, const Budgets& budgets, EtcdTerm etcd_term) {
  lock_mod_ = leader_mod;
  term_ = term;
  lost_ = moving_ = vanished_ = false;
  again_ = {};
  if (rules_.w14_deadline_from_keepalive) {
    const bool same = !rules_.l1_proof_is_a_write || etcd_term.raft_term == 0 || etcd_term == taking_.etcd_term;
    deadline_ = taking_.at + (same ? std::min(taking_.ttl, budgets.ttl) - budgets.margin : Duration(0));
  } else {
    deadline_ = now + budgets.ttl - budgets.margin;
  }
  deadline_lease_ = lease_;
  urgent_ = true;
}

void Lease::moved(model::Revision leader_mod, const Budgets& budgets) {
  moving_ = false;
  if (vanished()) return taken_back(leader_mod, budgets);
  if (spare_lease_ == 0) return;
  lease_ = spare_lease_;
  granted_ttl_ = spare_ttl_;
  remember_keepalive(spare_);
  spare_lease_ = 0;
  spare_ttl_ = {};
  lock_mod_ = leader_mod;
  deadline_ = kept_at_ + std::min(kept_ttl_, budgets.ttl) - budgets.margin;
  deadline_lease_ = lease_;
  prove_next_ = false;
  urgent_ = true;
}

// From the grant on, which went through consensus: the new lease lives for so long whoever leads etcd.
void Lease::taken_back(model::Revision leader_mod, const Budgets& budgets) {
  lock_mod_ = leader_mod;
  deadline_ = again_.at + std::min(again_.ttl, budgets.ttl) - budgets.margin;
  deadline_lease_ = lease_;
  vanished_ = prove_next_ = false;
  again_ = {};
  spare_lease_ = 0;  // nobody has renewed it meanwhile
  spare_ttl_ = {};
  urgent_ = true;
}

void Lease::adopt(const GuardianPage& page) {
  lease_ = page.lease;
  lock_mod_ = page.leader_mod;
  term_ = page.term;
  deadline_ = page.deadline;
  deadline_lease_ = page.lease;
  urgent_ = true;
}

void Lease::forget_lock() {
  lock_mod_ = 0;
  term_ = 0;
  lost_ = moving_ = vanished_ = false;
  again_ = {};
  deadline_.reset();
  prove_next_ = false;
  spare_lease_ = 0;
  spare_ttl_ = {};
}

void Lease::forget_answers() {
  kept_ttl_ = {};
  kept_etcd_term_ = {};
  taking_ = {};
  again_ = {};
  asked_for_ = 0;
  prove_next_ = false;
  urgent_ = true;
}

bool Lease::spare_fresh(BootTime now, const Budgets& budgets) const {
  if (granted_ttl_.count() != 0 && granted_ttl_ < budgets.ttl) return false;
  return lease_ != 0 && kept_ttl_.count() > 0 && now < kept_at_ + std::min(kept_ttl_, budgets.ttl) / 2;
}

BootTime Lease::wake_at(const Budgets& budgets) const { return last_try_ + (vanished() ? kGrantAgain : period(budgets)); }

}  // namespace pgdba::ha
