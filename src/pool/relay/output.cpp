#include "pool/relay/output.h"

#include "pool/recovery/commit_guard.h"
#include "pool/relay/batch.h"

namespace pgdba::pool {

void RelayOutput::flush_to_server(Server& server) {
  if (use<Batch>().empty()) return;
  if (!server.dead) server.backlog = !host_.send(server, use<Batch>().take());
  use<Batch>().clear();
  if (server.client != nullptr) pace(*server.client, server);
}

void RelayOutput::emit_fakes(Client& client) {
  Requests& requests = client.server->requests;
  if (client.server->pass != 0 && settings_.rules.whole_messages) return;  // they follow that message
  while (auto request = requests.due_fake()) {
    char* at = answers_.own(wire::kHeadSize);
    at[0] = *request == Request::parse ? wire::backend::parse_complete : wire::backend::close_complete;
    wire::store_u32(at + 1, wire::kMinLength);
    if (answers_.full()) flush_to_client(client);
  }
  flush_to_client(client);
}

void RelayOutput::flush_to_client(Client& client) {
  if (answers_.empty()) return;
  client.server->reset.repeatable = false;
  send_responses(client, answers_);
  // A client whose requests need no server is slowed down only by its own backlog.
  if (client.backlog) want_input(client, false);
}

void RelayOutput::send_notification(Server& server, std::string_view message) {
  std::string copy(message);
  if (is_own_notification(server, message))
    wire::store_u32(copy.data() + wire::kHeadSize, static_cast<uint32_t>(server.client->cancel_key >> 32));
  send(*server.client, copy);
}

void RelayOutput::send_batch(Client& client) {
  if (use<Batch>().empty()) return;
  size_t bytes = 0;
  for (const Slice& slice : use<Batch>().take()) bytes += slice.size;
  client.pool->stats.sent += bytes;
  send_responses(client, use<Batch>());
}

void RelayOutput::send_responses(Client& client, Batch& responses) {
  if (client.server != nullptr && (client.recovery || client.server->guard.observes_output()))
    use<CommitGuard>().deliver(client, responses.take());
  else if (!client.dead)
    client.backlog = !host_.send(client, responses.take());
  responses.clear();
  if (client.server != nullptr) pace(*client.server, client);
}

}  // namespace pgdba::pool
