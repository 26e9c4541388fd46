// The HA decision core of one member: views in, ordered actions with reasons out.
//
// Promises (docs/design/failover.md, section 1): at most one member may acknowledge writes that the newest primary lacks, and no
// acknowledged write is lost in quorum mode. Whatever is unsure means "do not write".
//
// Use: build one Core at the start of the agent. On every event (etcd changed, PostgreSQL observed, an action
// completed, a request, the time wake_at) take a View and call step(); carry out the actions, lane by lane; report each
// in View::completed of a later step, exactly once. Nothing here reads a clock, a socket or a disk: two cores
// fed with the same views decide the same.
#pragma once

#include <memory>

#include "ha/action.h"
#include "ha/rules.h"
#include "ha/settings.h"
#include "ha/view.h"

namespace pgdba::ha {

class Core {
 public:
  explicit Core(Self self, Rules rules = {});
  ~Core();
  Core(const Core&) = delete;
  Core& operator=(const Core&) = delete;

  Decision step(const View& view);
  // The settings were read again: tags, addresses, what may be done with a diverged data directory. Name and run_id stay.
  void set_self(Self self);

  // Answers a heartbeat of the leader between two steps. True: the replica lease is granted.
  bool grant(const model::Heartbeat& heartbeat, BootTime now);
  // Answers POST /failsafe between two steps. Status::failsafe_consent must be on disk before an acceptance is sent (F1).
  model::ConsentReply consent(const model::ConsentRequest& request, BootTime now);

  // What the agent shows in REST; valid after the first step.
  struct Status {
    bool leader = false;            // the lock is proved and its deadline lies ahead
    std::optional<BootTime> deadline;
    // Of a leader: no election on grounds of silence completes before this. nullopt: the replica lease is off.
    std::optional<BootTime> supported_until;
    model::Term term = 0;
    bool frozen = false;
    Situation situation = Situation::waits_for_etcd;
    bool cannot_reach_leader = false;  // its heartbeats arrive, but connections to its PostgreSQL fail
    bool failsafe_active = false;      // consent was given or received within ttl
    Duration failsafe_consent{};       // for Self::failsafe_consent of the next agent
    model::Role role = model::Role::uninitialized;
  };
  [[nodiscard]] Status status(BootTime now) const;

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace pgdba::ha
