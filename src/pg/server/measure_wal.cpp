// Determines the end of WAL of a Server that no longer writes.
#include <atomic>
#include <ranges>

#include "net/log.h"
#include "os/durable.h"
#include "pg/actions.h"
#include "pg/datadir/control.h"
#include "pg/datadir/marks.h"
#include "pg/server/server.h"
#include "pg/wal/wal_end.h"

namespace pgdba::pg {

// R7. The member may have acknowledged commits that its position does not include. Once the gap is filled, recovery
// would replay the files beyond it even if a failover has abandoned them. It never reads a .partial file.
static Result<void> mark_gap(const Layout& layout, const std::vector<std::string>& beyond_gap) {
  // This replaces the marker of a fresh copy, which a member of the sync set clears without catching up.
  if (auto marked = mark_novote(layout); !marked) return marked;
  log::warning("postgres",
               "local WAL has a gap before {}, so this member does not vote until it has caught up with a leader",
               beyond_gap.front());
  for (const std::string& file : beyond_gap | std::views::reverse) {  // an interruption leaves the gap detectable
    // Otherwise PostgreSQL would archive it, under a name that a promotion can also use.
    const std::string status = "pg_wal/archive_status" + file.substr(file.rfind('/')) + ".partial.done";
    if (auto written = os::write_durably(layout.in_data(status), ""); !written) return written;
    if (auto renamed = os::rename_durably(file, file + ".partial"); !renamed) return renamed;
  }
  return {};
}

Task<Result<WalEnd>> Server::last_record(ControlData control, BootTime deadline) {
  // Shared with the helper thread, which may outlive this task.
  auto stop = std::make_shared<std::atomic<bool>>(false);
  struct StopAtEnd {
    std::shared_ptr<std::atomic<bool>> flag;
    ~StopAtEnd() { *flag = true; }
  } stop_at_end{stop};
  std::function<Result<WalEnd>()> find = [layout = settings_.layout, data = control, stop,
                                          known = histories_]() -> Result<WalEnd> {
    auto histories = known->read(layout);
    if (!histories) return std::unexpected(histories.error());
    return find_wal_end(layout, data, (*histories)->all, *stop);
  };
  auto found = co_await net::with_deadline(loop_, loop_.offload(find), deadline);
  if (!found) co_return std::unexpected(std::move(found.error()).context("while determining the end of WAL"));
  co_return *found;
}

Task<Result<void>> Server::measure_wal(BootTime deadline) {
  auto found = co_await find_end_of_wal(deadline);
  // pg_rewind copies pages that are newer than the WAL that it copies. Until the rest has been streamed, it is the
  // position of those pages that must be in the leader's history (R3).
  if ((found || found.error().code == Errc::invalid) && is_fresh_copy(settings_.layout)) {
    auto control = co_await read_control(loop_, install_, settings_.layout.data_dir, deadline);
    if (!control) co_return std::unexpected(control.error());
    if (control->min_recovery > (found ? found->lsn : Lsn{}))
      found = WalEnd{control->min_recovery_timeline, control->min_recovery, 0};
  }
  if (!found) co_return std::unexpected(found.error());
  if (!found->tail.beyond_gap.empty()) {
    const std::function<Result<void>()> mark = [layout = settings_.layout, files = found->tail.beyond_gap] {
      return mark_gap(layout, files);
    };
    const auto marked = co_await net::with_deadline(loop_, on_files(mark), deadline);
    if (!marked) co_return marked;
  }
  incomplete_record_ = found->tail.incomplete_record;
  wal_end_ = model::Position{.term = 0, .timeline = found->timeline, .lsn = found->lsn};
  co_return Result<void>{};
}

}  // namespace pgdba::pg
