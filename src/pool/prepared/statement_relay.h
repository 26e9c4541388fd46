// Translates between a client's prepared statements and those of the server that it is assigned.
//
// Invariant: a client's name always stands for the text, the parameter types and the parser settings of its own Parse
// (statements.h). A Parse or Close that the server skips or rejects is undone on both sides.
#pragma once

#include "pool/component.h"
#include "pool/relay/message_cursor.h"

namespace pgdba::pool {

// The text of a named statement is kept, so a longer Parse is refused.
inline constexpr size_t kLongestNamedParse = 16 << 20;

class StatementRelay : Component<BackendSignals, Batch, InternalRequests, RelayOutput, RequestRelay, SequenceValues,
                                 SessionTracker, StartupResets> {
 public:
  StatementRelay(const Component& base, StatementTable::Digest digest) : Component(base), statements_(digest) {}

  void sweep() { statements_.sweep(); }
  std::string_view deallocate(Client& client, std::string_view sql);
  Step query_names_statements(Client& client, const Traces& traces);
  Step pass_parse(Client& client, std::string_view message, size_t whole);
  Step rewrite_parse(Client& client, std::string_view message, size_t whole, char next);
  Step rewrite_bind(Client& client, std::string_view message, size_t whole);
  Step rewrite_target(Client& client, std::string_view message);
  void undo(Server& server, const Requests::Failed& failed);
  static std::string client_error(const Server& server, const Requests::Failed& failed, std::string_view body);
  static void note_parsed(Server& server);
  void on_parser_settings(Server& server, std::string_view body);
  void on_described(Server& server, std::string_view result_message);

 private:
  [[nodiscard]] bool refreshes(const Server& server) const;
  void close_statement(Server& server, const StatementId& id);
  [[nodiscard]] std::string scope_of(const Client& client) const;
  static bool parse_in_flight(const Server& server, std::string_view name);
  Step wait_for_description(Server& server);
  [[nodiscard]] bool has_other_settings(const Server& server, const Statement& statement) const;
  Step ready_to_use(Server& server, const StatementRef& statement, std::string_view name);
  void make_room(Server& server, const StatementId& id);
  void prepare_again(Server& server, const StatementRef& statement, std::string_view name);
  void describe_hidden(Server& server, std::string_view name);
  static bool settings_unknown(const Server& server, const Statement& statement);
  void describe_parsed(Server& server, const Statement& statement, std::string_view name);
  void prepare_for(Client& client, std::string name, const StatementRef& statement);
  void prepare_duplicate(Server& server, std::string name, const StatementRef& statement);
  Step refuse_parse(Server& server, size_t unread);
  bool hand_over_statements(Client& client, const Traces& traces);
  Step restore_unnamed(Client& client);
  Step parse_unnamed(Client& client, std::string_view message, size_t whole, char next);
  Step send_bind(Server& server, const wire::BindMessage& parsed, size_t whole,
                 const std::array<char, kServerNameSize + 1>& name, Show show);
  Step bind_signal(Client& client, const Statement& statement, const wire::BindMessage& parsed);

  StatementTable statements_;
};

}  // namespace pgdba::pool
