// What has happened to the local primary since this member acquired the lock.
//
// Invariant: an acquisition begins a new tenure, in which no stop, crash or promotion of an earlier one counts.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class Tenure {
 public:
  void completed(const Finished& finished);
  // The running server is the primary.
  void note_leading(const Step& step);
  // The server is being started as a primary.
  void note_start();
  // Returns true once for each new postmaster.
  bool note_postmaster(const Step& step);
  [[nodiscard]] bool users_missing(const Step& step) const;
  void checkpoint_after_promotion(Step& step);

  void begin() { current_ = {}; }

  // The server has been a primary in this tenure.
  [[nodiscard]] bool has_led() const { return current_.led; }
  void note_not_promoted() { current_.led = false; }
  // The last stop was part of a switchover or a shutdown.
  [[nodiscard]] bool stop_is_planned() const { return current_.stop_planned; }
  void set_stop_planned(bool planned) { current_.stop_planned = planned; }
  [[nodiscard]] bool crashed() const { return current_.crashed; }
  void set_crashed(bool value) { current_.crashed = value; }
  // The primary was stopped because the cluster becomes a standby cluster.
  [[nodiscard]] bool demoting() const { return current_.demoting; }
  void note_demotion() { current_.demoting = true; }

  [[nodiscard]] bool checkpointed_since_promotion() const { return current_.checkpoint_done; }
  // A checkpoint has ended that shortens the next planned stop.
  [[nodiscard]] bool checkpointed_for_stop() const { return checkpointed_for_stop_; }
  void forget_stop_checkpoint() { checkpointed_for_stop_ = false; }

 private:
  struct Current {
    bool led = false;
    bool stop_planned = false;
    bool crashed = false;
    bool demoting = false;
    bool users_created = false;
    bool checkpoint_requested = false;
    bool checkpoint_done = false;
  };

  Current current_;
  uint64_t incarnation_ = 0;  // of the postmaster that led last
  bool checkpointed_for_stop_ = false;
};

}  // namespace pgdba::ha
