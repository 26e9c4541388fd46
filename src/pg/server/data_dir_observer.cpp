#include "pg/server/data_dir_observer.h"

#include "net/log.h"
#include "pg/datadir/marks.h"

namespace pgdba::pg {

using model::PgProcess;

namespace {

constexpr Duration kControlInterval = 2s;  // while the server runs

// An abandoned read can still be blocked on the disk. The mutex keeps further helper threads from joining it.
template <class T>
Task<Result<T>> read_exclusively(net::Loop& loop, std::shared_ptr<std::mutex> mutex, std::function<Result<T>()> read,
                                 BootTime deadline) {
  const std::function<Result<T>()> locked = [mutex, read]() -> Result<T> {
    const std::unique_lock lock(*mutex, std::try_to_lock);
    if (!lock.owns_lock()) return fail(Errc::timeout, "the previous read is still in progress");
    return read();
  };
  co_return co_await net::with_deadline(loop, loop.offload(locked), deadline);
}

}  // namespace

Task<void> DataDirObserver::refresh_files(BootTime deadline) {
  const std::function<Result<FileFacts>()> work = [layout = server_.settings().layout, known = server_.histories()] {
    return read_files(layout, *known);
  };
  do {
    const BootTime limit = files_ ? loop_.now() + (deadline - loop_.now()) / 2 : loop_.after(24h);
    auto facts = co_await read_exclusively(loop_, reading_files_, work, limit);
    if (facts) {
      files_ = std::move(*facts);
      logged_error_.clear();
    } else if (facts.error().code != Errc::timeout && logged_error_ != facts.error().text) {
      logged_error_ = facts.error().text;
      log::error("pg", "could not read the data directory, keeping its last known state: {}", logged_error_);
    }
    if (!files_) co_await loop_.sleep_for(200ms);
  } while (!files_);
}

Task<void> DataDirObserver::refresh_control(PgProcess process, BootTime deadline) {
  const bool stopped = process == PgProcess::stopped;
  const bool changed =
      control() == nullptr || files_->control_ns != control_ns_ || files_->control_inode != control_inode_;
  // The role of a server that does not respond is taken from pg_control, so it is read again after each start.
  const bool started = process == PgProcess::running && was_down_;
  was_down_ = stopped || process == PgProcess::starting;
  const bool due = !control_ || stopped || started || loop_.now() >= control_read_at_ + kControlInterval;
  if (!changed || !due) co_return;
  for (;;) {
    auto result = co_await read_control(loop_, server_.install(), server_.settings().layout.data_dir,
                                        control_ ? deadline : loop_.after(5s));
    // A timeout proves nothing. An invalid file is read twice, because the server may have been writing it.
    const bool invalid = !result && result.error().code == Errc::invalid;
    if (result || (invalid && control_was_invalid_ && (!control_ || stopped))) {
      control_was_invalid_ = false;
      control_ = std::move(result);
      control_ns_ = files_->control_ns;
      control_inode_ = files_->control_inode;
      control_read_at_ = loop_.now();
      break;
    }
    control_was_invalid_ = invalid;
    if (control_ && !invalid) break;
    co_await loop_.sleep_for(20ms);
    if (control_ && !stopped) break;
  }
}

Task<void> DataDirObserver::read(model::LocalPg& out, BootTime deadline) {
  co_await refresh_files(deadline);
  out.data = files_->data;
  out.unusable_why = files_->unusable_why;
  out.timeline_starts = files_->histories->starts;
  out.history_files = files_->histories->files;
  out.timeline_nonces = files_->nonces;
  out.novote = files_->novote;
  out.users_missing = files_->users_missing;
  out.fresh_copy = files_->fresh_copy;
  out.standby_signal = files_->standby_signal;
  out.newcomer = files_->newcomer;
  out.on_disk = files_->on_disk;
  if (files_->data != model::DataDir::present) co_return;
  co_await refresh_control(out.process, deadline);
  if (control() != nullptr) {
    out.control = control()->file;
    out.pristine = is_pristine(files_->initdb, *out.control);
  } else if (control_) {  // the directory still counts as present, so that it is not replaced
    out.unusable_why = control_->error().text;
  }
}

Task<Result<WalTail>> DataDirObserver::wal_tail(model::Position end, BootTime deadline) {
  if (control() == nullptr) co_return fail(Errc::unavailable, "could not read pg_control");
  const std::function<Result<WalTail>()> work = [layout = server_.settings().layout, size = control()->segment_size,
                                                 histories = files_->histories,
                                                 end] { return read_wal_tail(layout, size, histories->all, end); };
  co_return co_await read_exclusively(loop_, reading_tail_, work, deadline);
}

}  // namespace pgdba::pg
