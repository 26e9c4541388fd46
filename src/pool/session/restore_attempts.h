// Repeats the query that restores a client's startup parameters when it has been canceled.
//
// The first attempt runs under the session's timeouts, because overriding one would hide whether it has been reset.
// Further attempts replace them, and take a timeout to be reset if it has its default value.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "pool/connection/parameters.h"

namespace pgdba::pool {

class RestoreAttempts {
 public:
  // `prefix` consists of statements that precede the restore of `requested`.
  RestoreAttempts(std::string prefix, ParameterSet requested, bool functions, std::string initial_role)
      : prefix_(std::move(prefix)),
        requested_(std::move(requested)),
        functions_(functions),
        initial_role_(std::move(initial_role)) {}

  void read_row(std::string_view body);
  void read_error(std::string_view body);
  // The error message of the last query, if it has failed.
  [[nodiscard]] const std::optional<std::string>& error() const { return error_; }
  // After a ReadyForQuery outside a transaction. Empty if the restore is complete or cannot be completed.
  std::string next_query(const ParameterSpace& space, const ParameterSet& now);

 private:
  [[nodiscard]] std::string with_own_timeouts(const ParameterSpace& space, const ParameterSet& now) const;
  [[nodiscard]] std::string restore_timeouts() const;

  std::string prefix_;
  ParameterSet requested_;
  bool functions_;
  std::string initial_role_;
  int failures_ = 0;
  bool canceled_ = false;
  std::optional<std::string> error_;
  std::vector<std::string> shown_;  // the value and the default of each timeout
  std::string last_step_;           // restores the timeouts, after everything else
};

}  // namespace pgdba::pool
