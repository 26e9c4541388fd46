// The actions that the agent is carrying out, and what their completions imply for later decisions.
//
// Invariant: a write that etcd has not answered may still be applied, until a later reading shows otherwise. Decisions
// about PostgreSQL need an observation that is newer than the last local action.
#pragma once

#include <algorithm>
#include <map>
#include <optional>

#include "ha/action.h"
#include "ha/view.h"

namespace pgdba::ha {

// Identifies the transactions whose result a part needs.
enum class TxnFor : uint8_t { other, acquire, move_lease, release, promise, withdraw, sync_write, switchover, member };

struct PendingAction {
  Lane lane = Lane::memory;
  Body body;
  TxnFor purpose = TxnFor::other;
  BootTime at{};
};

// An action together with its completion.
struct Finished {
  PendingAction action;
  const Completion& done;

  template <class A>
  [[nodiscard]] const A* as() const {
    return std::get_if<A>(&action.body);
  }
  template <class... A>
  [[nodiscard]] bool is() const {
    return (std::holds_alternative<A>(action.body) || ...);
  }
  [[nodiscard]] bool ok() const { return done.outcome == Completion::Outcome::done; }
  [[nodiscard]] bool failed() const { return done.outcome == Completion::Outcome::failed; }
  [[nodiscard]] bool dropped() const { return done.outcome == Completion::Outcome::dropped; }
  [[nodiscard]] bool unanswered() const { return done.outcome == Completion::Outcome::unknown; }
  [[nodiscard]] bool succeeded() const { return ok() && done.succeeded; }
  // A transaction that has certainly had no effect.
  [[nodiscard]] bool not_applied() const { return is<Txn>() && !succeeded() && !unanswered(); }
};

class ActionQueue {
 public:
  ActionId reserve_id() { return next_id_++; }
  [[nodiscard]] ActionId next_id() const { return next_id_; }
  // Unique within the life of this agent.
  uint64_t next_nonce() { return ++nonces_; }

  void add(ActionId id, PendingAction action);
  // nullopt if that action is not pending.
  std::optional<Finished> finish(const Completion& done, BootTime now);

  [[nodiscard]] bool idle(Lane lane) const;
  [[nodiscard]] bool acquires_lock() const;
  [[nodiscard]] bool stops(StopPg::Mode mode) const;
  [[nodiscard]] bool probes(const std::string& name) const;
  template <class A>
  [[nodiscard]] bool under_way() const {
    return std::ranges::any_of(pending_, [](const auto& each) { return std::holds_alternative<A>(each.second.body); });
  }

  [[nodiscard]] BootTime local_done_at() const { return local_done_at_; }
  // After a failure on the local disk, no local action except a stop is started before this time.
  [[nodiscard]] BootTime local_retry_at() const { return local_retry_at_; }
  // The revision of this member's last successful write.
  [[nodiscard]] model::Revision written_revision() const { return written_revision_; }
  // After a failed or unanswered write, only keys that were read at this time or later are reliable.
  [[nodiscard]] BootTime read_after() const { return read_after_; }
  void note_etcd_reset() { written_revision_ = 0; }

  void note_exit() { exiting_ = true; }
  [[nodiscard]] bool exiting() const { return exiting_; }

 private:
  void back_off(const Finished& finished, BootTime now);

  ActionId next_id_ = 1;
  uint64_t nonces_ = 0;
  std::map<ActionId, PendingAction> pending_;
  BootTime local_done_at_{};
  BootTime local_retry_at_{};
  std::map<size_t, int> failures_;  // consecutive, by the kind of action
  model::Revision written_revision_ = 0;
  BootTime read_after_{};
  bool exiting_ = false;
};

}  // namespace pgdba::ha
