// Resets a server's session before it serves another client.
//
// Invariant: whatever SessionTracker has or has not found, no request of a client runs in a session that another
// client has used until a reset has committed there. Either the client waits for the reset, or only one batch of its
// requests follows it, which PostgreSQL skips if the reset fails (reset_script.h). A server whose reset fails is
// closed.
#pragma once

#include "pool/session/reset_script.h"
#include "pool/session/sequence_values.h"

namespace pgdba::pool {

inline constexpr std::string_view kResetFailed = "its session could not be reset: ";

inline bool resets_servers(const Frontend& client) {
  return client.context->settings.reset_servers && client.tracking != Tracking::off;
}

class SessionReset : SessionPart {
 public:
  SessionReset(Backend& server, SessionState& state, SequenceValues& sequences)
      : SessionPart(server, state), sequences_(sequences) {}
  void logged_in() { initial_.values = server_.parameters->values; }
  void assigned(bool other_client) { due_ = (due_ || other_client) && resets_servers(client()); }
  void released() {
    if (!due_ && state_.plans() != 0 && changes_constants()) state_.mix_plans();
  }
  [[nodiscard]] bool due() const { return due_; }
  // Before the client's first request. True: it has to wait for send_query().
  bool needs_query() {
    if (state_.plans() == 0) state_.set_plans(parser_hash());
    return due_ && is_likely_to_fail();
  }
  // Before a reset. True: PostgreSQL would parse the server's prepared statements again under other settings.
  [[nodiscard]] bool changes_constants() const { return state_.plans() != parser_hash(); }
  void send_query();
  void query_answered();
  void query_failed(std::string_view error_body);

  // In front of the client's first request. It includes the client's settings. `unnamed` is kept for a repetition.
  void send_pipeline(bool repeatable, StatementRef unnamed);
  [[nodiscard]] bool pending() const { return pipeline_.pending(); }
  void note_requests(std::string_view requests);
  void batch_ended() { holds_input_ = true; }
  [[nodiscard]] bool holds_input() const { return holds_input_; }
  void command_completed();
  void forget_statements() { pipeline_.forget_statements(); }

  // After an error in the pipeline. The requests behind it can be repeated unless they are too large, or the pooler
  // has answered one.
  [[nodiscard]] bool failed_in_settings() const { return pipeline_.applies_settings(); }
  [[nodiscard]] const std::string* repeatable_requests() const { return repeatable_ ? &requests_ : nullptr; }
  [[nodiscard]] const StatementRef& unnamed() const { return unnamed_; }
  void request_answered() { repeatable_ = false; }

 private:
  [[nodiscard]] size_t parser_hash() const { return space().parser_settings(*client().parameters)->hash; }
  [[nodiscard]] bool is_likely_to_fail() const;
  ResetOptions begin();
  Parameters initial_parameters();

  SequenceValues& sequences_;
  bool due_ = false;          // the session is that of another client
  bool holds_input_ = false;  // the pending pipeline is followed by a whole batch of the client
  bool repeatable_ = false;
  ParameterSet initial_;  // the tracked values after RESET ALL
  ResetPipeline pipeline_;
  std::string requests_;
  StatementRef unnamed_;
};

}  // namespace pgdba::pool
