// Inserts the pooler's own messages among a client's requests.
//
// Invariant: an internal portal leaves the client's pipeline and its unnamed statement intact, and the client sees no
// response to it except an error.
#pragma once

#include "pool/connection/backend.h"

namespace pgdba::pool {

// Of the statement and the portal that the pooler runs among a client's requests.
inline constexpr std::string_view kInternalName = "PGDBA_internal";

// These add to the worker's batch. The texts must be short.
void insert_query(Backend& server, std::string_view sql);
void insert_hidden_query(Backend& server, std::string_view sql);  // the client sees no response except an error
void insert_parse(Backend& server, std::string_view sql);
void insert_flush(Backend& server);
void insert_sync(Backend& server);  // the client receives its ReadyForQuery
// Sends messages that do not outlive the call, behind those of the batch.
void insert_messages(Backend& server, std::string_view messages);

// A Query would end the client's pipeline and its unnamed statement.
void open_portal(Backend& server, std::string& messages, std::string_view sql);
void execute_portal(Backend& server, std::string& messages, size_t rows);
void close_portal(Backend& server, std::string& messages);

// The response to a Parse or Close with Show::fake.
void append_fake(Batch& responses, Request request);

}  // namespace pgdba::pool
