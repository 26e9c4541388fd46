// Parts of the relay's two files: requests as they pass (request_relay.cpp), and names of statements
// (statement_relay.cpp).
#pragma once

#include <algorithm>
#include <string_view>

#include "pool/connections.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

// Of the statement and the portal that the pooler runs among a client's requests.
inline constexpr std::string_view kInternalName = "PGDBA_internal";

// The text of a Query or, behind its name, of a Parse; or as much of it as is here.
[[gnu::always_inline]] inline std::string_view text_of(std::string_view message) {
  std::string_view body = message;
  body.remove_prefix(std::min(message.size(), wire::kHeadSize));
  if (message[0] == wire::frontend::parse) body.remove_prefix(std::min(body.find('\0'), body.size() - 1) + 1);
  return {body.data(), std::min(body.find('\0'), body.size())};
}

// ParameterSpace::set_query() for this server.
inline std::string settings_sql(const ParameterSpace& space, const Server& server, const Parameters& from,
                                const Parameters& to) {
  return space.set_query(from, to, server.pool->access.setting_functions, server.start && server.start->role != "none");
}

// The client's own value of a parameter, or else the default of its role or database. Null: there is neither.
inline const std::string* session_value(const Server& server, std::string_view name,
                                        std::string SessionStart::*initial) {
  const std::string* value = find_setting(server.client->session.parameters->own, name);
  if ((value == nullptr || value->empty()) && server.start) value = &((*server.start).*initial);
  return value == nullptr || value->empty() ? nullptr : value;
}

// Names have the same bytes in the client's texts as in the catalogs.
inline bool has_utf8_session(const Server& server) {
  const Parameters& parameters = server.client != nullptr ? server.client->session.parameters : server.parameters;
  return server.traits.utf8 && parameters->values[0] == "UTF8";
}

// For the client's next request. An earlier one may have changed the settings, which PostgreSQL reports only before
// ReadyForQuery.
inline sql::Quoting quoting_of(const ParameterSpace& space, const Server& server) {
  const bool changes = (!server.requests.empty() || server.requests.unsynced_portal()) &&
                       (server.left.traces.kinds & (trace::parsing | trace::function)) != 0;
  return changes ? sql::Quoting::unknown : space.parser_settings(*server.client->session.parameters)->quoting;
}

// No query may read or switch the parser settings for this statement. The client's parameters are current unless the
// running transaction may have changed them.
inline bool must_take_no_snapshot(const ParameterSpace& space, const Server& server, const Statement& statement) {
  // In a failed transaction, the query would fail before the statement that ends it.
  if (server.transaction.status() == 'E' && ending_of_statement(statement.text()) != Ending::none) return true;
  return (server.left.traces.kinds & (trace::lexer | trace::function)) == 0 &&
         is_unaffected_command(statement, *space.parser_settings(*server.client->session.parameters));
}

// PostgreSQL fixes temp_buffers when a session first uses a temporary table.
inline bool is_caused_by_earlier_client(const Server& server, std::string_view error_message) {
  return server.check.has_served && error_message.find("\"temp_buffers\"") != std::string_view::npos;
}

// From here on the last value of a sequence may be the client's own.
inline void note_draw(Server& server) {
  server.left.stranger = false;
  server.left.drawn = true;
}

// Statements with other beginnings are covered by trace::draws.
inline void note_insert(Server& server, std::string_view sql) {
  const char first = sql.empty() ? '\0' : static_cast<char>(sql[0] | 0x20);
  if (first == 'i' || first == 'w' || first == 'm') server.left.draw = draw_key(sql);
}

inline void note_text(Server& server, std::string_view sql) {
  if (server.left.texts.recorded) server.left.texts.add(sql);
}

// `body` is that of a Parse, after the name. Its parameter types are recorded as quoted names.
inline void note_prepared_text(Server& server, std::string_view body) {
  if (!server.left.texts.recorded) return;
  const std::string_view text = body.substr(0, body.find('\0'));
  References types;
  add_parameter_types(types, body);
  if (types.empty()) return server.left.texts.add(text);
  std::string all;
  for (const Reference& type : types) all += '"' + type.name + "\";";
  server.left.texts.add(all.append(text));
}

inline void note_use(Server& server, std::string_view sql) {
  note_insert(server, sql);
  if ((server.left.stranger || !server.left.drawn) && may_draw(sql)) note_draw(server);
}

}  // namespace pgdba::pool
