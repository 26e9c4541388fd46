// The statements that reset a server's session, and their form in the protocol.
//
// Invariant: the pipeline has no Sync and commits by itself. After an error in it, PostgreSQL therefore skips the
// client's messages up to the next Sync, and after its end no rollback can bring the earlier state back.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "pool/connection/parameters.h"

namespace pgdba::pool {

struct ResetOptions {
  bool default_role = false;  // the session may have begun with another role than its user
  bool avoids_jit = false;    // a default may make PostgreSQL compile every query
  bool sequences = false;
  bool plans = false;
  bool operator==(const ResetOptions&) const = default;
};

// The text of one Query. It is not subject to a default statement_timeout.
std::string reset_query(ResetOptions options);

// One server's pipeline, whose statements are prepared there.
class ResetPipeline {
 public:
  // Whether messages() is still right for a change from one set of parameters to another.
  [[nodiscard]] bool is_for(const Parameters& from, const Parameters& to, ResetOptions options) const {
    return reusable_ && from == from_ && to == to_ && options == options_;
  }
  // `settings` are the statements that follow the reset in its transaction, each with a semicolon.
  void build(const Parameters& from, const Parameters& to, ResetOptions options, std::string_view settings);
  [[nodiscard]] std::string_view messages() const { return messages_; }
  // The server may have deallocated the statements.
  void forget_statements();

  void sent() { unanswered_ = statements_; }
  [[nodiscard]] bool pending() const { return unanswered_ != 0; }
  // For each CommandComplete while it is pending. True: it has committed.
  bool completed() { return --unanswered_ == 0; }
  // Whether the next response belongs to one of the settings.
  [[nodiscard]] bool applies_settings() const { return unanswered_ > 1 && unanswered_ <= settings_ + 1; }

 private:
  void append(std::string_view sql);

  Parameters from_, to_;
  ResetOptions options_;
  bool reusable_ = false;
  std::string messages_;
  std::vector<std::string> prepared_;
  uint32_t statements_ = 0, settings_ = 0, unanswered_ = 0;
};

}  // namespace pgdba::pool
