// Translates between a client's prepared statements and those of the server that it is assigned.
//
// Invariant: a client's name always stands for the text, the parameter types and the parser settings of its own Parse
// (statements.h). A Parse or Close that the server skips or rejects is undone on both sides.
#pragma once

#include "pool/prepared/client_names.h"
#include "pool/session/server_session.h"

namespace pgdba::pool {

// The text of a named statement is kept, so a longer Parse is refused.
inline constexpr size_t kLongestNamedParse = 16 << 20;
inline constexpr size_t kMaxName = 16384;  // PostgreSQL has no limit

struct Binding {
  const StatementRef* named = nullptr;   // null: its name is not translated
  const Statement* statement = nullptr;  // null: its text is not known
  const Traces* traces = nullptr;        // null: it leaves none
};

class StatementRelay : BackendPart {
 public:
  StatementRelay(Backend& server, ServerSession& session) : BackendPart(server), state_(session) {}
  void join(StatementTable* table) { table_ = table; }
  void attach(ClientNames& names) { names_ = &names; }
  void released() { changed_.reset(); }
  [[nodiscard]] ClientNames& names() const { return *names_; }  // of its client
  void log_changes(NameLog* log) { log_ = log; }                // null: none
  [[nodiscard]] size_t size() const { return known_.size(); }
  void invalidate() { known_.invalidate(); }

  // Requests. `message` may be only the first part of `whole` bytes.
  std::string_view deallocate(std::string_view sql);
  bool hand_over_statements(const Traces& traces);
  Step query_names_statements(const Traces& traces);
  Step pass_parse(std::string_view message, size_t whole);
  Step rewrite_parse(std::string_view message, size_t whole, char next);
  [[nodiscard]] Binding binding_of(std::string_view name) const {
    const StatementRef* named = name.empty() || server_.requests.skipping() ? nullptr : names_->find(name);
    const Statement* bound = named != nullptr ? named->get() : name.empty() ? names_->unnamed_.get() : nullptr;
    const Traces* traces = bound != nullptr ? &bound->traces : name.empty() ? nullptr : session().prepared_traces();
    return {named, bound,
            traces != nullptr && traces->kinds != 0 && client().tracking != Tracking::off ? traces : nullptr};
  }
  Step bind(const Binding& binding, const wire::BindMessage& parsed, size_t whole);
  Step refuse_bind(const wire::BindMessage& parsed, size_t whole);
  void bind_copy(const Statement& statement, const wire::BindMessage& parsed, const std::string& text,
                 std::string_view values);
  Step rewrite_target(bool close, const std::optional<wire::NamedMessage>& parsed);  // Close or Describe
  void sync() { fresh_unnamed_ = false; }

  // Responses (statement_answers.cpp).
  void note_parsed();
  void on_parser_settings(std::string_view body);
  void on_parameter_types(std::string_view body) { parsed_types_ = body; }
  void on_described(std::string_view result_message);
  void deallocated_one();
  void deallocated_all();
  void request_failed() { parsed_ = nullptr; }
  void requests_answered() { deallocated_.clear(); }
  void undo(const Requests::Failed& failed);
  void undo_pending();  // they will never be answered
  [[nodiscard]] std::string client_error(const Requests::Failed& failed, std::string_view body) const;

 private:
  [[nodiscard]] Session& session() const { return state_.session(); }
  void name_changes(std::string_view name) {
    if (log_ == nullptr) return;
    const StatementRef* previous = names_->find(name);
    log_->keep(name, previous != nullptr ? *previous : nullptr);
  }
  Step wait_for_description() {
    server_.hold_until_described();
    return Step::incomplete;
  }
  [[nodiscard]] bool refreshes() const;
  void close_statement(const StatementId& id);
  [[nodiscard]] std::string scope_of() const;
  [[nodiscard]] bool parse_in_flight(std::string_view name) const;
  [[nodiscard]] bool must_take_no_snapshot(const Statement& statement) const;
  [[nodiscard]] bool has_other_settings(const Statement& statement) const;
  Step ready_to_use(const StatementRef& statement, std::string_view name);
  void make_room(const StatementId& id);
  void prepare_again(const StatementRef& statement, std::string_view name);
  void describe_hidden(std::string_view name);
  [[nodiscard]] bool settings_unknown(const Statement& statement) const;
  void describe_parsed(const Statement& statement, std::string_view name);
  void prepare_for(std::string name, const StatementRef& statement);
  void prepare_duplicate(std::string name, const StatementRef& statement);
  Step restore_unnamed();
  Step parse_unnamed(std::string_view message, size_t whole, char next);
  Step refuse_parse(size_t unread);
  Step send_bind(const wire::BindMessage& parsed, size_t whole, const std::array<char, kServerNameSize + 1>& name,
                 Show show);
  void suspect_bound(const Traces& traces, const Statement* statement, std::string_view values);

  ServerSession& state_;
  StatementTable* table_ = nullptr;
  ClientNames* names_ = nullptr;
  NameLog* log_ = nullptr;
  ServerStatements known_;
  bool fresh_unnamed_ = false;  // the client's unnamed statement was parsed since the last Sync
  bool query_waits_ = false;    // a Query waits for the Parses of hand_over_statements()
  bool query_failed_ = false;   // one of them has failed in its place
  std::string deallocated_;     // the client's name in an outstanding DEALLOCATE
  StatementRef changed_;        // was prepared again, and has other columns than its client expects

  // Of the last ParseComplete, until its columns are known.
  StatementRef parsed_;
  std::optional<std::string> parsed_name_;              // the client's; nothing: it was prepared for a Bind
  std::string handed_over_;                             // its name, if it was prepared for SQL that names it
  std::string parsed_types_;                            // its ParameterDescription
  std::shared_ptr<const ParserSettings> parsed_under_;  // the settings at that Parse, if the server was asked for them
};

}  // namespace pgdba::pool
