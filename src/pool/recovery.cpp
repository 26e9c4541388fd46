#include "pool/recovery.h"

#include <utility>

#include "wire/pg_build.h"

namespace pgdba::pool {

Recovery::Recovery(LostTransaction lost, const Rules& rules) : lost_(std::move(lost)), rules_(rules) {}

bool Recovery::in_doubt() const {
  return lost_.outcome == Outcome::commit_sent || lost_.outcome == Outcome::presumed_read ||
         lost_.outcome == Outcome::unknown;
}

bool Recovery::completed() const {
  return lost_.outcome == Outcome::completed || (lost_.outcome == Outcome::no_effect && !suspected_);
}

void Recovery::judge_crash(CrashReport report) {
  if (!lost_.running) return;
  const bool unexplained = lost_.cause == LossCause::closed && report == CrashReport::unavailable;
  suspected_ = suspected_ || unexplained || (lost_.cause != LossCause::crash && report == CrashReport::named);
}

bool Recovery::may_run_again() const {
  return lost_.journal.complete() && !lost_.repeated && !lost_.interrupted && !canceled_ && !lost_.failure.skipping;
}

Recovery::Action Recovery::next_action() const {
  if (lost_.outcome == Outcome::unknown) return Action::disconnect;
  if (lost_.outcome == Outcome::commit_sent || !lost_.functions.empty()) return Action::inquire;
  if (holds_objects_ || (lost_.follows_commit && lost_.commit_changes_session)) return Action::disconnect;
  const Action completion = lost_.commit_changes_session ? Action::disconnect : Action::complete;
  if (lost_.outcome == Outcome::completed) return completion;
  // After 40001 the application would send the statement to the next primary.
  if (suspected_ || holds_transaction_lock_) return Action::disconnect;
  if (lost_.outcome == Outcome::presumed_read) return may_run_again() ? Action::repeat_read_only : Action::disconnect;
  const bool repeatable = may_run_again() && lost_.journal.comparable();
  if (lost_.outcome == Outcome::no_effect) return repeatable && !lost_.saw_results ? Action::repeat : completion;
  if (repeatable) return Action::repeat;
  return lost_.rollback_changes_session ? Action::disconnect : Action::abort;
}

std::string Recovery::inquiry(std::string_view starts) {
  validity_ = lost_.outcome == Outcome::commit_sent ? validity_of(lost_.id, lost_.start, starts) : IdValidity::unknown;
  if (validity_ == IdValidity::excluded && !rules_.id_boundary) validity_ = IdValidity::earlier_start;
  row_.clear();
  confirms_ = seen_committed_ && validity_ == IdValidity::same_start;
  if (confirms_) return std::string(kSynchronousCommit);
  const bool has_status = validity_ == IdValidity::same_start || validity_ == IdValidity::earlier_start;
  const std::string status = has_status ? "pg_catalog.pg_xact_status('" + std::to_string(lost_.id) + "')" : "NULL";
  return "SELECT " + status + (lost_.functions.empty() ? "" : ",* FROM " + session_effects_query(lost_.functions));
}

void Recovery::read_status(const std::optional<std::string>& status) {
  if (validity_ == IdValidity::excluded || status == "aborted")
    lost_.outcome = Outcome::not_committed;
  else if (status == "committed" && validity_ == IdValidity::same_start && rules_.replicated_commit)
    seen_committed_ = true;  // its backend may have been terminated while it waited for a standby
  else if (status == "committed")
    lost_.outcome = Outcome::completed;
  else if (status != "in progress")
    lost_.outcome = Outcome::unknown;
}

// A commit whose wait for the standbys is canceled succeeds with a warning.
void Recovery::inquiry_message(const wire::Message& message) {
  if (message.type == wire::backend::data_row) {
    if (const auto values = wire::parse_data_row(message.body)) row_ = {values->begin(), values->end()};
  } else if (message.type == wire::backend::error_response || message.type == wire::backend::notice_response) {
    const auto fields = wire::parse_error_response(message.body);
    if (!fields || !fields->sqlstate.starts_with("00")) row_.clear();
  }
}

bool Recovery::inquiry_answered() {
  const auto row = std::exchange(row_, {});
  constexpr int kAttempts = 3;
  if (row.size() != (lost_.functions.empty() ? 1 : 4)) {
    if (++failed_inquiries_ < kAttempts) return false;
    if (lost_.outcome == Outcome::commit_sent) lost_.outcome = Outcome::unknown;
    lost_.functions.clear();
    holds_objects_ = true;
    return true;
  }
  if (confirms_) {
    lost_.outcome = Outcome::completed;
    return true;
  }
  if (!lost_.functions.empty()) {
    lost_.functions.clear();
    holds_objects_ = row[1] == "t";
    holds_transaction_lock_ = row[2] == "t";
    lost_.commit_changes_session = lost_.commit_changes_session || row[3] == "t";
  }
  if (lost_.outcome == Outcome::commit_sent) read_status(row[0]);
  return row[0] != "in progress";
}

void Recovery::begin_hidden_run() {
  output_ = Output::hidden;
  run_failed_ = false;
}

std::string Recovery::begin_repetition(bool read_only, std::string& rest) {
  const std::string_view all = lost_.journal.requests();
  // The transaction that follows the last batch of a pipeline is not in doubt, and may be about to write.
  const bool whole_batches = read_only && lost_.ending == Control::none;
  size_t end = 0;
  bool synced = true;
  wire::Message message;
  for (size_t at = 0; wire::read_message(all.substr(at), message) == wire::Scan::complete; at += message.size()) {
    if (whole_batches && !ends_batch(message.type)) continue;
    end = at + message.size();
    if (message.type != wire::frontend::flush) synced = ends_batch(message.type);
  }
  std::string requests(all.substr(0, end));
  rest = all.substr(end);
  lost_.repeated = true;
  read_only_ = read_only;
  run_failed_ = false;
  if (!lost_.journal.comparable() || (read_only && !whole_batches))
    output_ = Output::hidden;
  else
    output_ = lost_.journal.responses().size() == 0 ? Output::visible : Output::compared;
  if (!synced && read_only) wire::append_sync(requests);
  if (!synced && output_ == Output::compared) wire::append_flush(requests);
  return requests;
}

// A read-only repetition continues, because only its end shows that the transaction does not write.
void Recovery::diverge() {
  output_ = Output::hidden;
  run_failed_ = run_failed_ || !read_only_;
}

std::string_view Recovery::filter(std::string_view responses, StatementTable::Digest hash) {
  if (output_ == Output::compared) {
    const StreamDigest& received = lost_.journal.responses();
    const std::string_view known = responses.substr(0, received.size() - repeated_.size());
    repeated_.add(known, hash);
    responses.remove_prefix(known.size());
    if (repeated_.size() < received.size()) return {};
    if (repeated_ == received || !rules_.identical_results)
      output_ = Output::visible;
    else
      diverge();
  }
  return output_ == Output::visible ? responses : std::string_view();
}

void Recovery::statement_failed(std::string_view sqlstate) {
  if (read_only_ && (sqlstate == "25006" || output_ == Output::compared)) output_ = Output::hidden;
  if (output_ == Output::hidden) run_failed_ = true;
}

bool Recovery::allows_commit() {
  if (output_ == Output::compared && !read_only_) diverge();
  return !run_failed_;
}

bool Recovery::allows_unguarded() {
  if (read_only_) statement_failed("25006");
  return allows_commit();
}

void Recovery::end_repetition(bool answered) {
  output_ = Output::hidden;
  if (!std::exchange(read_only_, false)) return;
  if (!answered || run_failed_)
    lost_.outcome = Outcome::unknown;
  else
    lost_.outcome = lost_.ending == Control::commit ? Outcome::completed : Outcome::not_committed;
}

}  // namespace pgdba::pool
