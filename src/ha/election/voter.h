// A voter's part in an election: it stops streaming (the freeze), and reports its final position (the promise).
//
// Invariant (W2, W3, W4): while an active promise of this member is in etcd or may still be applied, its server
// acknowledges no WAL, whoever starts it. So the order is: the durable record, the frozen configuration, verification
// that the WAL receiver has exited, the position, the promise. On the way back, the promise is withdrawn by
// compare-and-swap or seen consumed, then the record is removed, and only then does streaming resume.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class Eligibility;
class EtcdTracker;
class LocalServer;

// That member's promise, or null if it has no active one.
const model::Keyed<model::Promise>* active_promise(const Step& step, const std::string& name);

class Voter {
 public:
  Voter(const EtcdTracker& etcd, const LocalServer& server, const Eligibility& eligibility)
      : etcd_(etcd), server_(server), eligibility_(eligibility) {}

  void completed(const Step& step, const Finished& finished);
  // Why this member should join an election; empty if it should not.
  [[nodiscard]] std::string reason_for_election(const Step& step) const;
  void begin_freeze(Step& step, const std::string& why);
  // The duty of a frozen voter. Returns its promise if it may try to take over.
  const model::Keyed<model::Promise>* vote(Step& step);
  // Starts a stopped voter without a source. Its promise stays true, and others can stream from it.
  void start_frozen(Step& step) const;
  // When this function was first called in this freeze.
  BootTime candidate_since(const Step& step);
  // A promise without a freeze comes from a restored etcd, or its record was lost.
  void withdraw_stray_promise(Step& step);

  [[nodiscard]] bool frozen(const Step& step) const { return step.view.freeze_record || freeze_; }
  [[nodiscard]] std::optional<model::Term> frozen_in() const {
    return freeze_ ? std::optional(freeze_->term) : std::nullopt;
  }
  [[nodiscard]] const std::string& nonce() const { return freeze_->nonce; }
  // This member has won, so its promise no longer matters.
  void end_freeze() { freeze_.reset(); }

 private:
  struct Freeze {
    model::Term term = 0;
    std::string leader;
    std::string nonce;
    BootTime configured_at{};
    bool promise_sent = false;
    bool unanswered = false;
    BootTime promised_at{};
    std::optional<model::Position> early;  // only without rule W3 or W4
    BootTime candidate_since{};
    std::string waiting_for;
  };

  void proceed_without_promise(Step& step);
  [[nodiscard]] model::PgConfig frozen_config(const Step& step) const;
  std::optional<model::Position> final_position(Step& step);
  void make_promise(Step& step);
  std::string why_withdraw(Step& step, const model::Keyed<model::Promise>& mine) const;
  bool keep_promise(Step& step, const model::Keyed<model::Promise>& mine);
  void wait_as_nofailover(Step& step);
  void withdraw(Step& step, const std::string& why);
  void unfreeze(Step& step, const std::string& why);

  const EtcdTracker& etcd_;
  const LocalServer& server_;
  const Eligibility& eligibility_;

  std::optional<Freeze> freeze_;
  model::Revision withdrawn_revision_ = 0;
  std::map<model::Term, BootTime> futile_;  // freezes after which the same leader continued
};

}  // namespace pgdba::ha
