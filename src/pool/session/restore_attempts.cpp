#include "pool/session/restore_attempts.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

constexpr std::array<std::string_view, 2> kTimeouts{"statement_timeout", "lock_timeout"};
constexpr int kMaxFailures = 10;
constexpr int kAttemptMillis = 1000;

}  // namespace

void RestoreAttempts::read_row(std::string_view body) {
  if (failures_ == 0 || shown_.size() == 2 * kTimeouts.size()) return;
  if (const auto row = wire::parse_data_row(body); row && row->size() == 1) shown_.emplace_back((*row)[0].value_or(""));
}

void RestoreAttempts::read_error(std::string_view body) {
  const auto fields = wire::parse_error_response(body);
  error_ = fields ? fields->message : "malformed error message";
  canceled_ = fields && (fields->sqlstate == "57014" || fields->sqlstate == "55P03");
}

std::string RestoreAttempts::next_query(const ParameterSpace& space, const ParameterSet& now) {
  if (!error_) return last_step_.empty() ? last_step_ = restore_timeouts() : std::string();
  if (!canceled_ || ++failures_ == kMaxFailures) return {};
  error_.reset();
  shown_.clear();
  return last_step_.empty() ? with_own_timeouts(space, now) : last_step_;
}

std::string RestoreAttempts::with_own_timeouts(const ParameterSpace& space, const ParameterSet& now) const {
  std::string sql;
  for (const std::string_view name : kTimeouts)
    sql += fmt::format("SHOW {0};SET LOCAL {0} TO DEFAULT;SHOW {0};SET LOCAL {0}={1};", name, kAttemptMillis);
  ParameterSet others = requested_;
  std::erase_if(others.own, [](const Setting& each) { return std::ranges::count(kTimeouts, each.name) != 0; });
  return sql + prefix_ + space.restore_query(others, now, functions_, initial_role_);
}

std::string RestoreAttempts::restore_timeouts() const {
  std::string sql;
  // statement_timeout comes last, so that it applies to none of these statements.
  for (size_t i = shown_.size() / 2; i-- > 0;) {
    const std::string* value = find_setting(requested_.own, kTimeouts[i]);
    if (value != nullptr && shown_[2 * i] == shown_[2 * i + 1])
      sql += set_statement({std::string(kTimeouts[i]), *value}, false, false, false) + ';';
  }
  return sql;
}

}  // namespace pgdba::pool
