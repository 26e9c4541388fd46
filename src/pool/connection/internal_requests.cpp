#include "pool/connection/internal_requests.h"

#include <algorithm>

#include "wire/pg_build.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

void insert_query(Backend& server, std::string_view sql) {
  char* at = server.context->batch.own(wire::kHeadSize);
  at[0] = wire::frontend::query;
  wire::store_u32(at + 1, static_cast<uint32_t>(wire::kMinLength + sql.size() + 1));
  server.context->batch.own(sql);
  *server.context->batch.own(1) = '\0';
}

void insert_hidden_query(Backend& server, std::string_view sql) {
  const bool begins_transaction = server.transaction.status() == 'I' && server.requests.clean();
  const bool overrides = server.hinders_queries && begins_transaction;
  insert_query(server, std::string(overrides ? kReadCommitted : "").append(sql));
  ++server.hidden_queries;
}

void insert_parse(Backend& server, std::string_view sql) {
  char* at = server.context->batch.own(wire::kHeadSize + 1);
  at[0] = wire::frontend::parse;
  wire::store_u32(at + 1, static_cast<uint32_t>(wire::kMinLength + 1 + sql.size() + 3));
  at[wire::kHeadSize] = '\0';
  server.context->batch.own(sql);
  server.context->batch.own(std::string_view("\0\0\0", 3));
}

void insert_flush(Backend& server) {
  char* at = server.context->batch.own(wire::kHeadSize);
  at[0] = wire::frontend::flush;
  wire::store_u32(at + 1, wire::kMinLength);
}

void insert_sync(Backend& server) {
  server.context->batch.own(std::string_view("S\0\0\0\4", 5));
  server.requests.push(Request::sync);
}

void insert_messages(Backend& server, std::string_view messages) {
  server.context->batch.pass(messages);
  server.flush();
}

void open_portal(Backend& server, std::string& messages, std::string_view sql) {
  close_portal(server, messages);  // an error may have skipped the last Close
  wire::append_parse(messages, kInternalName, sql, {});
  server.requests.push({Request::parse, Show::hide, {}, {}});
  wire::append_bind(messages, kInternalName, kInternalName, {});
  server.requests.push_hidden(Request::bind);
  server.hidden_rows = true;
}

void execute_portal(Backend& server, std::string& messages, size_t rows) {
  wire::append_execute(messages, kInternalName, static_cast<int32_t>(rows));
  server.requests.push_hidden(Request::execute);
}

void close_portal(Backend& server, std::string& messages) {
  for (const char kind : {'P', 'S'}) {
    wire::append_close(messages, kind, kInternalName);
    server.requests.push({Request::close, Show::hide, {}, {}});
  }
}

void append_fake(Batch& responses, Request request) {
  char* at = responses.own(wire::kHeadSize);
  at[0] = request == Request::parse ? wire::backend::parse_complete : wire::backend::close_complete;
  wire::store_u32(at + 1, wire::kMinLength);
}

}  // namespace pgdba::pool
