#include "ha/replica/wal_stall.h"

#include <utility>

#include "ha/waits.h"

namespace pgdba::ha {

void WalStall::observe(Step& step) {
  const model::PgAnswers& answers = step.answers();
  // If restore_command takes longer than the retry interval, PostgreSQL never appears starved. It starts a walreceiver
  // only after the other sources have failed.
  const bool new_receiver =
      std::exchange(receiver_pid_, answers.receiver_pid) != answers.receiver_pid && answers.receiver_pid != 0;
  // Between two connections, flush_lsn falls back to the last complete record.
  const bool moved = answers.flush_lsn > received_ || answers.replay_lsn != replayed_;
  const bool waits_for_wal = answers.streaming_from.empty() && !answers.replay_paused;
  if (moved || !waits_for_wal) {
    received_ = answers.flush_lsn;
    replayed_ = answers.replay_lsn;
    since_ = step.now;
    failed_again_ = false;
  }
  overdue_at_ = since_ + (answers.has_archive ? waits::kNextWalFromArchive : waits::kNextWal);
  if (!waits_for_wal || step.waits_until(overdue_at_)) return;
  failed_again_ = failed_again_ || answers.starved || new_receiver;
  if (!failed_again_) step.observe(50ms);  // a refused walreceiver exists only briefly
}

}  // namespace pgdba::ha
