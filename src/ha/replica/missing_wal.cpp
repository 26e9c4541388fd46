#include "ha/replica/missing_wal.h"

#include <fmt/format.h>

#include "ha/replica/leader_history.h"
#include "ha/waits.h"

namespace pgdba::ha {

void MissingWal::completed(const Finished& finished) {
  if (finished.is<Clone, Rewind>() && finished.ok()) clear();
}

bool MissingWal::detect(Step& step) {
  const model::PgAnswers& answers = step.answers();
  // Between two connections, flush_lsn falls back to the last complete record.
  const bool moved = answers.flush_lsn > search_.from || answers.replay_lsn != search_.replayed;
  if (moved || search_.term != step.current_term() || !answers.streaming_from.empty()) {
    search_ = {answers.flush_lsn, answers.replay_lsn, step.current_term(), step.now, false, answers.receiver_pid, {}};
  }
  // If restore_command takes longer than the retry interval, PostgreSQL never waits. It starts a walreceiver only
  // after the other sources have failed.
  const bool new_receiver = answers.receiver_pid != 0 && answers.receiver_pid != search_.receiver_pid;
  search_.starved = search_.starved || answers.starved || new_receiver;
  const BootTime overdue_at = search_.since + (answers.has_archive ? waits::kNextWalFromArchive : waits::kNextWal);
  if (!search_.starved || step.now < overdue_at) {
    step.wake(overdue_at);
    return false;
  }
  const UpstreamHistory* response = response_of_leader(step);
  const bool answered = response != nullptr && response->next == search_.from && response->asked_at >= overdue_at;
  if (!answered || step.now >= response->asked_at + waits::kNextWal) history_.request_segment(step, search_.from);
  if (!answered || !response->removed || search_.from >= response->flush_lsn) return false;
  search_.gone = fmt::format("WAL starting at {} is no longer available on {}{}", format_lsn(search_.from),
                             step.leader_name(), answers.has_archive ? " or in the archive" : "");
  return true;
}

void MissingWal::warn(Step& step) const {
  if (gone().empty()) return;
  step.warn(step.config().postgresql.clone_on_missing_wal
                ? gone() + ": this member will be cloned again"
                : fmt::format("{}, and postgresql.clone_on_missing_wal is off: run pgdba cluster reinit {} to "
                              "reinitialize this member",
                              gone(), step.self.name));
}

}  // namespace pgdba::ha
