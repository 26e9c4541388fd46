// The local PostgreSQL server in any role: whether it may accept writes, and when it may be started or measured again.
//
// Invariant: may_write() is true whenever the server may be out of recovery.
//
// Invariant (H4): after a WAL-related PANIC, the data is marked before the server is started again.
//
// Invariant: starts that fail, or whose server crashes at once, are repeated at growing intervals.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class LocalServer {
 public:
  void observe(const Step& step);
  void completed(const Step& step, const Finished& finished);
  // Updates may_write() from the observation.
  void note_role(const Step& step);
  // Also runs in a pause, because the next start removes the evidence.
  void mark_panic(Step& step) const;
  // Terminates the children of a dead postmaster, if the guardian has not (G1).
  void end_leftovers(Step& step);
  // Requests LocalPg::wal_end.
  void measure_wal(Step& step, const std::string& why) const;
  bool may_start(Step& step) const;
  // Starts a standby without a source, which serves reads and reports its position.
  void start_standby(Step& step, const std::string& why) const;
  // Returns true when the server runs with `want`. A server that is starting may need the new source to finish.
  bool run_standby(Step& step, const model::PgConfig& want, const std::string& why) const;
  // Restarts a standby whose replay is paused because the primary has higher parameter values. Returns true while it
  // does.
  bool restart_outgrown(Step& step);
  // Restarts a standby that depends on a restore_command which it cannot reload, so that it neither stalls nor is
  // promoted without the archived WAL. Returns true while it does.
  static bool restart_for_archive(Step& step);

  [[nodiscard]] bool start_failed() const { return failed_starts_ > 0; }
  [[nodiscard]] bool may_write() const { return may_write_; }
  void set_may_write(bool value) { may_write_ = value; }
  [[nodiscard]] BootTime stopped_since() const { return stopped_since_; }  // 0 unless it is stopped
  [[nodiscard]] BootTime started_since() const { return started_since_; }
  // After a failed attempt to read the WAL.
  [[nodiscard]] BootTime measure_retry_at() const { return measure_at_; }

 private:
  bool may_write_ = false;
  bool observed_ = false;
  BootTime stopped_since_{};
  BootTime started_since_{};
  BootTime outgrown_since_{};
  BootTime leftovers_at_{};  // the last attempt to terminate them
  int failed_starts_ = 0;    // consecutive
  int early_crashes_ = 0;    // consecutive
  BootTime started_at_{};    // the last successful start, until that server is seen to have stopped
  BootTime start_at_{};
  BootTime measure_at_{};
  std::string measure_problem_;
  BootTime mark_at_{};
};

}  // namespace pgdba::ha
