// Failsafe mode on the members other than the leader: their consent, and its effect on elections.
//
// Invariant: a missing leader key starts no election on a member whose consent is in effect (F2), even if a previous
// agent gave it (F1). Without voters, a member that is missing from the `failsafe` key does not compete (F3). A member
// that leads, votes or knows of a later term gives no consent (F6).
#pragma once

#include <optional>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

model::Revision failsafe_key_revision(const Step& step);
bool missing_from_failsafe_key(const Step& step, const std::string& name);

class FailsafeConsent {
 public:
  struct Activity {
    bool leads = false;
    bool votes = false;
    bool shuts_down = false;
  };

  explicit FailsafeConsent(Duration inherited) : inherited_(inherited) {}

  // Called in the first step.
  void start(const Step& step);
  // Called at the end of each step, because requests are answered between steps.
  void prepare_reply(const Step& step, const Activity& activity);
  model::ConsentReply answer(const model::ConsentRequest& asked, const std::string& self, const Rules& rules,
                             Duration ttl, BootTime now);
  [[nodiscard]] bool binds(const Step& step) const;
  // Why this member must not take part in an election although the leader key is missing; empty if it can.
  std::string election_obstacle(Step& step, BootTime leader_seen_at) const;
  // Extends a transaction that acquires the lock. Returns false if it must not be sent.
  bool add_conditions(Step& step, Txn& txn) const;
  // The keys, with what the leader's request reports in place of those that have expired. nullopt: it adds nothing.
  [[nodiscard]] std::optional<model::ClusterView> completed_keys(const Step& step) const;

  // The last accepted request; nullopt if only a previous agent has consented.
  [[nodiscard]] const std::optional<model::ConsentRequest>& request() const { return request_; }
  [[nodiscard]] bool active(BootTime now) const { return now < until_ && request_; }
  [[nodiscard]] Duration for_next_agent(BootTime now) const { return now < until_ ? longest_ : inherited_; }

 private:
  Duration inherited_;  // until the first step
  // As of the last step.
  model::ConsentReply reply_ = model::ConsentReply::unavailable;
  model::Term current_term_ = 0;

  BootTime until_{};
  Duration longest_{};  // of the consents that may still be in effect
  std::optional<model::ConsentRequest> request_;
};

}  // namespace pgdba::ha
