#include "pool/relay/internal_requests.h"

#include <algorithm>

#include "pool/relay/batch.h"
#include "pool/relay/output.h"
#include "pool/relay/relay_text.h"
#include "pool/session/parameters.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

// Short texts of our own.
void InternalRequests::append_query(std::string_view sql) {
  char* at = use<Batch>().own(wire::kHeadSize);
  at[0] = wire::frontend::query;
  wire::store_u32(at + 1, static_cast<uint32_t>(wire::kMinLength + sql.size() + 1));
  use<Batch>().own(sql);
  *use<Batch>().own(1) = '\0';
}

void InternalRequests::append_hidden_query(Server& server, std::string_view sql) {
  const bool begins_transaction = server.transaction.status() == 'I' && server.requests.clean();
  const bool overrides = server.left.hinders_queries && begins_transaction;
  append_query(std::string(overrides ? kReadCommitted : "").append(sql));
  ++server.ours.hidden;
}

void InternalRequests::append_parse(std::string_view sql) {
  char* at = use<Batch>().own(wire::kHeadSize + 1);
  at[0] = wire::frontend::parse;
  wire::store_u32(at + 1, static_cast<uint32_t>(wire::kMinLength + 1 + sql.size() + 3));
  at[wire::kHeadSize] = '\0';
  use<Batch>().own(sql);
  use<Batch>().own(std::string_view("\0\0\0", 3));
}

void InternalRequests::append_flush() {
  char* at = use<Batch>().own(wire::kHeadSize);
  at[0] = wire::frontend::flush;
  wire::store_u32(at + 1, wire::kMinLength);
}

void InternalRequests::append_sync(Server& server) {
  use<Batch>().own(std::string_view("S\0\0\0\4", 5));
  server.requests.push(Request::sync);
}

// Sends messages that do not outlive the call, behind those of the batch.
void InternalRequests::send(Server& server, std::string_view messages) {
  use<Batch>().pass(messages);
  use<RelayOutput>().flush_to_server(server);
}

// Opens a portal of ours among the client's requests. A Query would end its pipeline and its unnamed statement.
void InternalRequests::open_portal(Server& server, std::string& messages, std::string_view sql) {
  close_portal(server, messages);  // an error may have skipped the last Close
  wire::append_parse(messages, kInternalName, sql, {});
  server.requests.push({Request::parse, Show::hide, {}, {}});
  wire::append_bind(messages, kInternalName, kInternalName, {});
  server.requests.push_hidden(Request::bind);
  server.naming.hidden_rows = true;
}

void InternalRequests::execute_portal(Server& server, std::string& messages, size_t rows) {
  wire::append_execute(messages, kInternalName, static_cast<int32_t>(rows));
  server.requests.push_hidden(Request::execute);
}

void InternalRequests::close_portal(Server& server, std::string& messages) {
  for (const char kind : {'P', 'S'}) {
    wire::append_close(messages, kind, kInternalName);
    server.requests.push({Request::close, Show::hide, {}, {}});
  }
}

}  // namespace pgdba::pool
