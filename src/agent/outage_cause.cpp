#include "agent/outage_cause.h"

#include <fmt/format.h>

#include <algorithm>

#include "agent/lanes.h"
#include "base/human.h"
#include "base/text.h"
#include "pg/server/log_tail.h"

namespace pgdba::agent {

namespace {

constexpr size_t kLongestCause = 500;

// The error of an action can contain a program's whole output.
std::string cause_in(const std::string& error) {
  std::string cause = pg::first_fatal_line(error);
  if (cause.empty()) {
    const size_t marker = error.find("error: ");
    const std::string rest = marker == std::string::npos ? error : error.substr(marker + 7);
    cause = trim(rest.substr(0, rest.find('\n')));
  }
  return cause.substr(0, kLongestCause);
}

// Whether a new copy of the data would remove the cause.
bool indicates_damage(const std::string& cause) {
  const auto has = [&](const char* part) { return cause.find(part) != std::string::npos; };
  static constexpr const char* kParts[] = {"checkpoint record", "pg_wal/", "WAL ",    "invalid page", "control file",
                                           "pg_control",        "base/",   "global/", "pg_xact/",     "pg_multixact/"};
  return !has("No space left") && std::ranges::any_of(kParts, has);
}

}  // namespace

void OutageCause::complete(Step step, const ha::Completion& completion) {
  using Outcome = ha::Completion::Outcome;
  static constexpr const char* kFailures[] = {"could not write the configuration",
                                              "PostgreSQL did not start",
                                              "its WAL cannot be read",
                                              "the clone failed",
                                              "pg_rewind failed",
                                              "initdb failed"};
  if (completion.outcome == Outcome::failed) {
    const std::string failure = kFailures[static_cast<size_t>(step)], cause = cause_in(completion.text);
    failures_[step] = cause.starts_with(failure) ? cause : fmt::format("{}: {}", failure, cause);
  } else if (completion.outcome == Outcome::done && step >= Step::clone) {  // the data has been replaced
    failures_.clear();
    exit_reason_.clear();
  } else if (completion.outcome == Outcome::done) {
    failures_.erase(step);
  }
}

void OutageCause::note(const std::vector<ha::Completion>& completed, const std::vector<ha::Action>& actions) {
  for (const ha::Completion& completion : completed) {
    if (auto entry = pending_.extract(completion.id)) complete(entry.mapped(), completion);
  }
  for (const ha::Action& action : actions) {
    if (std::holds_alternative<ha::ApplyConfig>(action.body)) pending_[action.id] = Step::configure;
    if (std::holds_alternative<ha::StartPg>(action.body)) pending_[action.id] = Step::start;
    if (std::holds_alternative<ha::MeasureWal>(action.body)) pending_[action.id] = Step::read_wal;
    if (std::holds_alternative<ha::Clone>(action.body)) pending_[action.id] = Step::clone;
    if (std::holds_alternative<ha::Rewind>(action.body)) pending_[action.id] = Step::rewind;
    if (std::holds_alternative<ha::InitDb>(action.body)) pending_[action.id] = Step::initdb;
  }
  const model::LocalPg& pg = local_.reading();
  if (pg.answers) {
    failures_.clear();
    exit_reason_.clear();
  } else if (pg.process == model::PgProcess::stopped && pg.exit_unexpected && pg.incarnation != exited_incarnation_) {
    exited_incarnation_ = pg.incarnation;
    log_unread_ = true;
    exited_.notify();
  }
}

Task<void> OutageCause::run() {
  const std::function<std::string()> read = [layout = local_.settings().layout, file = local_.settings().log_file] {
    return pg::exit_reason(layout, file);
  };
  for (;;) {
    while (!log_unread_) co_await exited_.wait_for(1h);
    log_unread_ = false;
    const std::string reason = co_await loop_.offload(read);
    exit_reason_ = reason.substr(0, kLongestCause);
  }
}

void OutageCause::describe(const ha::Action* local_action, wire::PgdbaStatus& status) const {
  const model::LocalPg& pg = local_.reading();
  if (pg.answers) return;
  if (local_action != nullptr && is_job(local_action->body)) {
    const pg::Progress& progress = local_.progress();
    status.job = progress.step.empty() ? "preparing" : progress.step;
    if (progress.step == "pg_basebackup" && progress.total_kib > 0) {
      status.job += fmt::format(", {}% of {}", std::min<int64_t>(100, 100 * progress.done_kib / progress.total_kib),
                                human_bytes(static_cast<uint64_t>(progress.total_kib) * 1024));
    }
  }
  if (!failures_.empty()) {
    const auto& [step, text] = *failures_.rbegin();
    status.failure = text;
    status.needs_reinit =
        step == Step::read_wal || step == Step::rewind || (step == Step::start && indicates_damage(text));
  } else if (pg.data == model::DataDir::present && !pg.control && !pg.unusable_why.empty()) {
    status.failure = "pg_control cannot be read: " + cause_in(pg.unusable_why);
    status.needs_reinit = true;
  } else if (status.job.empty()) {
    status.failure = exit_reason_;
    status.needs_reinit = indicates_damage(exit_reason_);
  }
}

}  // namespace pgdba::agent
