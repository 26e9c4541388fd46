#include "pool/recovery/recovery.h"

#include <algorithm>
#include <utility>

#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

constexpr int kInquiryAttempts = 3;

}  // namespace

bool is_error_or_warning(const wire::Message& message) {
  if (message.type != wire::backend::error_response && message.type != wire::backend::notice_response) return false;
  const auto fields = wire::parse_error_response(message.body);
  return !fields || !fields->sqlstate.starts_with("00");
}

bool raised_in(std::string_view body, std::string_view routine) {
  constexpr std::string_view kField("\0R", 2);
  const size_t at = body.find(kField);
  if (at == std::string_view::npos) return false;
  body.remove_prefix(at + kField.size());
  return body.substr(0, body.find('\0')) == routine;
}

Recovery::Recovery(LostTransaction lost, const Rules& rules)
    : lost_(std::move(lost)), rules_(rules), evidence_(std::move(lost_.subject)) {
  if (evidence_->complete()) weigh_evidence();
}

bool Recovery::in_doubt() const {
  return lost_.outcome == Outcome::commit_sent || lost_.outcome == Outcome::presumed_read ||
         lost_.outcome == Outcome::unknown;
}

bool Recovery::completed() const {
  return lost_.outcome == Outcome::completed || (lost_.outcome == Outcome::no_effect && !suspected_);
}

uint32_t Recovery::presumed_reads() const {
  if (!relies_on_evidence_) return 0;
  const auto batches = std::ranges::count_if(lost_.outstanding, [](Request each) { return ends_batch(each); });
  return lost_.ending == Control::none ? std::max<uint32_t>(1, static_cast<uint32_t>(batches)) : 1;
}

void Recovery::note_crash_report(CrashReport report) {
  if (!lost_.running) return;
  const bool unexplained = lost_.cause == LossCause::closed && report == CrashReport::unavailable;
  suspected_ = suspected_ || unexplained || (lost_.cause != LossCause::crash && report == CrashReport::named);
}

bool Recovery::may_run_again() const {
  return lost_.journal.complete() && !lost_.repeated && !lost_.interrupted && !canceled_ && !lost_.failure.skipping;
}

Recovery::Action Recovery::next_action() const {
  if (lost_.outcome == Outcome::unknown) return Action::disconnect;
  if (lost_.outcome == Outcome::commit_sent || evidence_) return Action::inquire;
  if (holds_objects_ || (lost_.follows_commit && lost_.commit_changes_session)) return Action::disconnect;
  const Action completion = lost_.commit_changes_session ? Action::disconnect : Action::complete;
  if (lost_.outcome == Outcome::completed) return completion;
  // After 40001 the application would send the statement to the next primary.
  if (suspected_ || holds_transaction_lock_) return Action::disconnect;
  const bool repeatable = may_run_again() && lost_.journal.comparable();
  if (lost_.outcome == Outcome::no_effect) return repeatable && !lost_.saw_results ? Action::repeat : completion;
  if (repeatable) return Action::repeat;
  return lost_.rollback_changes_session || lost_.ignores_errors ? Action::disconnect : Action::abort;
}

// The transaction ID comes first.
std::string Recovery::inquiry(std::string_view starts) {
  if (lost_.outcome != Outcome::commit_sent) {
    evidence_->restart_query();
    return evidence_->sql();
  }
  validity_ = validity_of(lost_.id, lost_.start, starts);
  if (validity_ == IdValidity::excluded && !rules_.id_boundary) validity_ = IdValidity::earlier_start;
  row_.clear();
  confirms_ = seen_committed_ && validity_ == IdValidity::same_start;
  if (confirms_) return std::string(kSynchronousCommit);
  const bool has_status = validity_ == IdValidity::same_start || validity_ == IdValidity::earlier_start;
  return has_status ? "SELECT pg_catalog.pg_xact_status('" + std::to_string(lost_.id) + "')" : "SELECT NULL";
}

void Recovery::weigh_evidence() {
  const uint32_t kinds = evidence_->kinds();
  const bool proven = evidence_->proves_read() || !rules_.proven_read;
  if (evidence_->acts_outside()) lost_.outcome = Outcome::unknown;
  evidence_.reset();
  holds_objects_ = (kinds & ((trace::objects & ~trace::channel) | trace::irreversible | trace::deallocates)) != 0;
  holds_transaction_lock_ = (kinds & trace::unrepeatable) != 0;
  const uint32_t changes = trace::setting | trace::settings | trace::resets | trace::channel |
                           (lost_.restore_requests.empty() ? 0 : trace::releases);
  lost_.commit_changes_session = lost_.commit_changes_session || (kinds & changes) != 0;
  if (lost_.outcome != Outcome::presumed_read) return;
  relies_on_evidence_ = rules_.proven_read;
  lost_.outcome = !proven                           ? Outcome::unknown
                  : lost_.ending == Control::commit ? Outcome::completed
                                                    : Outcome::not_committed;
}

bool Recovery::evidence_answered() {
  if (evidence_->answered()) {
    if (evidence_->complete()) weigh_evidence();
    return true;
  }
  if (++failed_inquiries_ < kInquiryAttempts) return false;
  weigh_evidence();
  holds_objects_ = true;
  return true;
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

void Recovery::inquiry_message(const wire::Message& message) {
  if (lost_.outcome != Outcome::commit_sent) {
    evidence_->read(message);
  } else if (message.type == wire::backend::data_row) {
    if (const auto values = wire::parse_data_row(message.body)) row_ = {values->begin(), values->end()};
  } else if (is_error_or_warning(message)) {
    row_.clear();
  }
}

bool Recovery::inquiry_answered() {
  if (lost_.outcome != Outcome::commit_sent) return evidence_answered();
  const auto row = std::exchange(row_, {});
  if (row.size() != 1) {
    if (++failed_inquiries_ < kInquiryAttempts) return false;
    lost_.outcome = Outcome::unknown;
    return true;
  }
  if (confirms_)
    lost_.outcome = Outcome::completed;
  else
    read_status(row[0]);
  if (lost_.outcome == Outcome::completed && evidence_) {
    evidence_->committed();
    if (evidence_->complete()) weigh_evidence();
  }
  return row[0] != "in progress";
}

void Recovery::begin_hidden_run() {
  output_ = Output::hidden;
  run_failed_ = false;
}

std::string Recovery::begin_repetition(std::string& rest) {
  const std::string_view all = lost_.journal.requests();
  size_t end = 0;
  bool synced = true;
  for (wire::Message message; wire::read_message(all.substr(end), message) == wire::Scan::complete;
       end += message.size()) {
    if (message.type != wire::frontend::flush) synced = ends_batch(message.type);
  }
  std::string requests(all.substr(0, end));
  rest = all.substr(end);
  lost_.repeated = true;
  run_failed_ = false;
  output_ = lost_.journal.responses().size() == 0 ? Output::visible : Output::compared;
  if (!synced && output_ == Output::compared) wire::append_flush(requests);
  return requests;
}

void Recovery::diverge() {
  output_ = Output::hidden;
  run_failed_ = true;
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

void Recovery::statement_failed() {
  if (output_ == Output::hidden) run_failed_ = true;
}

bool Recovery::allows_commit() {
  if (output_ == Output::compared) diverge();
  return !run_failed_;
}

}  // namespace pgdba::pool
