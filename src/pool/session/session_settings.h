// Applies a client's settings to the server that it is assigned.
//
// Invariant: the client's requests reach the server only behind the statements that apply its settings. If PostgreSQL
// might reject or cancel those statements, the requests wait for their result.
//
// Invariant: when startup parameters are restored after a transaction has ended, the client never receives an error of
// that query as the result of its own statement, and requests that it sends meanwhile wait.
#pragma once

#include "pool/session/parameter_reports.h"
#include "pool/session/restore_attempts.h"
#include "pool/session/startup_resets.h"

namespace pgdba::pool {

void log_login_settings(const Backend& server, Frontend& client, const Parameters& defaults);
// Adopts the server's spelling, so that a comparison tells whether a RESET has changed a startup parameter.
void respell_startup(Frontend& client);

class SessionSettings : SessionPart {
 public:
  SessionSettings(Backend& server, SessionState& state, const StartupResets& resets)
      : SessionPart(server, state), resets_(resets) {}
  // For a client whose parameters differ from the server's. True: it waits for InternalQuery::parameters.
  bool apply(bool in_reset);
  bool drops_parameter(const wire::ErrorFields& error);  // true: that query can be repeated without it
  bool query_answered();                                 // false: it has to be repeated

  // Otherwise a hidden Query precedes the client's first request.
  void follow_reset();
  void send_preface() {
    if (preface_.empty() || server_.hidden_queries != 0) return;
    batch().pass(preface_);
    ++server_.hidden_queries;
  }
  void forget_preface() { preface_.clear(); }
  bool read_hidden(const wire::Message& message);  // true: the client receives it
  bool preface_answered();                         // false: the client is being closed

  bool restore_startup();
  // A hidden Query restores the startup parameters. Its ReadyForQuery is the client's.
  [[nodiscard]] bool restores() const { return restoring_ != nullptr; }
  Step restore_answered();  // for that ReadyForQuery. `taken`: another query has been sent.
  void close_unrestored(const std::string& reason);

  [[nodiscard]] const ParameterReports& reports() const { return reports_; }
  void hold_report(std::string_view body) { reports_.hold(body, server_.reported); }
  std::string release_reports() { return reports_.release(server_.reported); }

 private:
  [[nodiscard]] std::string role_after_reset() const;
  [[nodiscard]] bool may_be_reset_unseen(std::string_view name) const;
  bool has_untried_placeholder();
  void applied();
  void send_restore(std::string_view sql);

  const StartupResets& resets_;
  std::string preface_;
  std::string refusal_;  // of the statements that apply the settings
  std::unique_ptr<RestoreAttempts> restoring_;
  ParameterReports reports_;
  std::set<std::string> placeholders_;  // custom parameters that the server has accepted
};

}  // namespace pgdba::pool
