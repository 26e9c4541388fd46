#include "pool/relay/cancel.h"

#include <algorithm>
#include <utility>

#include "pool/login/client_login.h"
#include "pool/pools/routed_reads.h"
#include "pool/relay/canceled_commits.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

namespace {

// Why the requester's connection is closed, with PgBouncer's messages.
constexpr CloseReason kSent{.text = {}, .log_text = kCancelDelivered};
constexpr CloseReason kFailed{.text = {}, .log_text = "failed cancel request"};
constexpr CloseReason kIdle{.text = {}, .log_text = "cancel request for idle client"};

}  // namespace

void CancelRequests::cancel_requested(Client& requester) {
  wire::CancelKey key = *std::exchange(requester.login->cancel_key, std::nullopt);
  requester.request_at = now();
  if (key.secret.size() != 4) return requester.close(kFailed);
  if (settings_.peer_id != 0) {
    const int peer = static_cast<int>((key.pid >> 16 & 0xff) | (key.pid >> 8 & 0xff) << 8);
    const auto last = static_cast<uint8_t>(key.secret[3]);
    if (peer != settings_.peer_id) {
      if ((last & kHops) == 0) {
        return requester.close({.text = {}, .log_text = "failed to forward cancel request because its TTL was exhausted"});
      }
      key.secret[3] = static_cast<char>(last - 1);
      wait_for_cancel(requester);
      host_.cancel_at_peer(requester, peer, key);
      return;
    }
    key.secret[3] = static_cast<char>(last | kHops);
  }
  cancel(key, true, &requester);
}

void CancelRequests::cancel(const wire::CancelKey& key, bool ask_others, Client* requester) {
  const auto none = [&](const CloseReason& why) {
    if (requester != nullptr) requester->close(why);
  };
  if (key.secret.size() != 4) return none(kFailed);
  Client* found = use<Registry>().find_key(static_cast<uint64_t>(key.pid) << 32 | wire::load_u32(key.secret.data()));
  if (found == nullptr) {
    if (ask_others && requester != nullptr && host_.cancel_for(*requester, key)) {
      wait_for_cancel(*requester);
      return;
    }
    if (ask_others) host_.cancel_elsewhere(key);
    return none(kFailed);
  }
  Client& client = *found;
  if (client.recovery && use<RecoveryDriver>().cancel(client)) return none(kSent);
  if (client.server != nullptr && client.server->internal_query == InternalQuery::catalog) {  // its statement has not been sent
    client.server->close_later("its client has canceled");
    use<Assignment>().requeue(client);
  }
  if (client.state == ClientState::waiting || (client.state == ClientState::active && client.is_linked())) {
    cancel_waiting(client);
    return none(kSent);
  }
  if (client.server == nullptr || client.server->internal_query != InternalQuery::none || client.server->requests.empty()) return none(kIdle);
  if (client.server->session.settings.restores()) return none(kIdle);  // its statement has ended, and no other has been sent
  cancel_server(*client.server, requester);
}

void CancelRequests::wait_for_cancel(Client& requester) {
  requester.unlink();
  cancelers_.push_back(requester);
}

void CancelRequests::cancel_server(Server& server, Client* requester) {
  server.guard.cancel();
  if (requester != nullptr) {
    requester->login->cancels = server.id;
    requester->login->cancel_sent = !server.being_canceled;
    wait_for_cancel(*requester);
  } else if (server.being_canceled) {
    server.cancel_again = true;
  }
  if (server.being_canceled) return;
  if (runs_hidden_query(server)) {
    if (requester != nullptr) requester->login->cancel_sent = false;
    server.cancel_again = true;
    return;
  }
  send_to_backend(server);
}

void CancelRequests::send_to_backend(Server& server) {
  server.being_canceled = true;
  signal_begins(server);
  host_.send_cancel(server);
}

void CancelRequests::send_late_cancels(Server& server) {
  if (!std::exchange(server.cancel_again, false) || server.being_canceled) return;
  for (Client& requester : cancelers_) {
    if (requester.login->cancels == server.id) requester.login->cancel_sent = true;
  }
  send_to_backend(server);
}

// Drops a request that has not been sent, up to the point at which PostgreSQL would send ReadyForQuery.
void CancelRequests::cancel_waiting(Client& client) {
  const std::string& held = client.held;
  size_t at = 0;
  bool whole = false;
  wire::MessageHead head;
  while (!whole && wire::read_head(std::string_view(held).substr(at), head) == wire::Scan::complete &&
         head.size() <= held.size() - at) {
    at += head.size();
    whole = head.type == wire::frontend::query || head.type == wire::frontend::sync ||
            head.type == wire::frontend::function_call;
  }
  if (!whole) return;
  client.held.erase(0, at);
  client.recovery.transaction_ended(!client.held.empty());  // it may have been a repetition
  client.unlink();
  publish(*client.pool);
  if (client.server == nullptr) client.state = ClientState::idle;
  return_home(client);
  client.read.load.reset();
  client.read.uncovered = client.held.size();
  std::string answer = lost_transaction_error(true);
  wire::append_ready_for_query(answer, 'I');
  client.send(answer);
  client.want_input(true);
  if (!client.held.empty()) client.resume();
}

void CancelRequests::cancel_sent(Server& server, bool delivered) {
  if (!server.being_canceled) return;
  server.being_canceled = false;
  signal_ended(server, delivered);
  bool again = std::exchange(server.cancel_again, false);
  for (auto at = cancelers_.begin(); at != cancelers_.end();) {
    Client& requester = *at;
    ++at;  // closing removes it from the list
    if (requester.login->cancels != server.id) continue;
    if (requester.login->cancel_sent) {
      requester.close(delivered ? kSent : kFailed);
    } else {
      requester.login->cancel_sent = again = true;
    }
  }
  if (server.client != nullptr) {
    if (again && server.internal_query == InternalQuery::none && !server.requests.empty()) {
      send_to_backend(server);
      return;
    }
    if (again) end_cancels(server.id);
    return;
  }
  end_cancels(server.id);
  if (server.state == ServerState::busy && server.internal_query == InternalQuery::none) use<Assignment>().recycle(server);
}

void CancelRequests::end_cancels(uint64_t server_id) {
  for (auto at = cancelers_.begin(); at != cancelers_.end();) {
    Client& requester = *at;
    ++at;
    if (requester.login->cancels == server_id) requester.close(kIdle);
  }
}

void CancelRequests::peer_cancelled(uint64_t requester_id, bool delivered) {
  for (Client& requester : cancelers_) {
    if (requester.id != requester_id) continue;
    requester.close(delivered ? kSent : kFailed);
    return;
  }
}

void CancelRequests::tick() {
  for (auto at = cancelers_.begin(); at != cancelers_.end();) {
    Client& requester = *at;
    ++at;
    if (requester.login->cancel_sent || !over(requester.request_at, now(), settings_.cancel_wait_timeout)) continue;
    requester.close({.text = {}, .log_text = "cancel_wait_timeout"});
  }
}

}  // namespace pgdba::pool
