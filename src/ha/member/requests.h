// The operator's pending requests to shut down, restart or reinitialize this member.
//
// Invariant: a restart or reinitialization is answered once, although the view can show it again after the answer.
//
// Invariant: a restart succeeds only when the new server has been observed to run. StartPg completes earlier, when the
// postmaster has its sockets, and recovery can still fail after that.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "ha/step/step.h"

namespace pgdba::ha {

class Requests {
 public:
  struct Shutdown {
    bool force = false;
    BootTime since{};
  };
  struct Reinitialization {
    uint64_t id = 0;
    bool from_leader = false;        // ignore clonefrom and the replica methods
    bool on_standby_leader = false;  // it was forced while this member was the standby leader
  };

  void completed(Step& step, const Finished& finished);
  // Answers a restart when the server that was started for it runs, or has exited.
  void observe_start(Step& step);
  // Forgets a restart whose client no longer waits, unless the server is down because of it.
  void drop_abandoned_restart(const Step& step);
  void receive_shutdown(Step& step, const Request& request);
  void receive_restart(Step& step, const Request& request);
  // Does nothing unless a restart is pending and has not begun.
  void refuse_restart(Step& step, const std::string& why);
  void receive_reinitialization(Step& step, const Request& request);
  // Does nothing if no reinitialization is pending.
  void answer_reinitialization(Step& step, bool ok, const std::string& text, const std::string& why,
                               bool began = false);
  void refuse_reinitialization_of_leader(Step& step);
  // Stops a standby for a requested restart. Returns true until it has stopped.
  bool stop_standby_for_restart(Step& step) const;

  [[nodiscard]] const std::optional<Shutdown>& shutdown() const { return shutdown_; }
  [[nodiscard]] const std::optional<Reinitialization>& reinitialization() const { return reinitialization_; }
  [[nodiscard]] bool restart_requested() const { return restart_.has_value(); }
  [[nodiscard]] bool stopped_for_restart() const { return restart_ && stopped_for_restart_; }
  void forget_stop() { stopped_for_restart_ = false; }
  // Returns true once after a request has canceled the clone or rewind that was in progress.
  bool take_canceled_copy() { return std::exchange(canceled_copy_, false); }

 private:
  void fail_restart(Step& step, const std::string& cause);

  std::optional<Shutdown> shutdown_;
  std::optional<uint64_t> restart_;
  bool stopped_for_restart_ = false;
  std::optional<uint64_t> starting_restart_;  // it has been carried out, and only its answer is pending
  bool watches_start_ = false;                // a server was started during a restart request, and does not run yet
  std::optional<uint64_t> answered_restart_;
  std::optional<Reinitialization> reinitialization_;
  std::optional<uint64_t> answered_reinitialization_;
  bool canceled_copy_ = false;
};

}  // namespace pgdba::ha
