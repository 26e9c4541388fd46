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
  if (search_.term != step.current_term()) search_ = {step.current_term(), {}, {}};
  search_.stall.observe(step);
  const Lsn from = search_.stall.overdue();
  if (!from.valid()) return false;
  const UpstreamHistory* response = response_of_leader(step);
  const bool answered =
      response != nullptr && response->next == from && response->asked_at >= search_.stall.overdue_at();
  if (!answered || step.now >= response->asked_at + waits::kNextWal) history_.request_segment(step, from);
  if (!answered || !response->removed || from >= response->flush_lsn) return false;
  search_.gone = fmt::format("WAL starting at {} is no longer available on {}{}", format_lsn(from), step.leader_name(),
                             answers.has_archive ? " or in the archive" : "");
  return true;
}

void MissingWal::warn(Step& step) const {
  if (gone().empty()) return;
  step.report("wal_missing",
              step.config().postgresql.clone_on_missing_wal
                  ? gone() + ": this member will be cloned again"
                  : fmt::format("{}, and postgresql.clone_on_missing_wal is off: run pgdba cluster reinit {} to "
                                "reinitialize this member",
                                gone(), step.self.name));
}

}  // namespace pgdba::ha
