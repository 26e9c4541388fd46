// Cancel requests: they reach the statement that was meant, or nothing.
//
// A server that is being cancelled is not lent to anybody else before the connection that carries the request has
// ended, and there is one such connection per server at a time. Whoever asked is answered nothing, but its connection
// stays open until all is done: libpq waits for its end.
#include <algorithm>
#include <utility>

#include "pool/core.h"
#include "pool/login/client_login.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

namespace {

// In the last byte of a key: how many peers may still pass it on.
constexpr uint8_t kHops = 3;

// Why the requester's connection ends, in PgBouncer's words.
constexpr Farewell kSent{.text = {}, .reason = kCancelDelivered};
constexpr Farewell kFailed{.text = {}, .reason = "failed cancel request"};
constexpr Farewell kIdle{.text = {}, .reason = "cancel request for idle client"};

}  // namespace

// Random, but as PgBouncer's: the first bit is 0, and with peers bytes 1 and 2 are our number and the last two bits are
// set.
uint64_t Core::new_cancel_key(Client& client) {
  constexpr int kAttempts = 64;  // with peers there are only 32,512 process IDs
  for (int attempt = 0;; ++attempt) {
    std::array<uint8_t, 8> bytes;
    host_.random(bytes);
    bytes[0] = std::max<uint8_t>(bytes[0] & 0x7f, 1);  // above every process ID of Linux
    if (settings_.peer_id != 0) {
      bytes[1] = static_cast<uint8_t>(settings_.peer_id & 0xff);
      bytes[2] = static_cast<uint8_t>(settings_.peer_id >> 8);
      bytes[7] |= kHops;
    }
    uint64_t key = 0;
    for (const uint8_t byte : bytes) key = key << 8 | byte;
    if (keys_.contains(key)) continue;
    client.owns_pid = ledger_.claim_pid(static_cast<uint32_t>(key >> 32), worker_);
    if (client.owns_pid || attempt >= kAttempts) return key;
  }
}

// The first packet of a connection that is nothing else.
void Core::cancel_requested(Client& requester, wire::CancelKey key) {
  requester.login->stage = LoginStage::cancelling;
  requester.request_at = now_;
  if (key.secret.size() != 4) return close_client(requester, kFailed);
  if (settings_.peer_id != 0) {
    const int peer = static_cast<int>((key.pid >> 16 & 0xff) | (key.pid >> 8 & 0xff) << 8);
    const auto last = static_cast<uint8_t>(key.secret[3]);
    if (peer != settings_.peer_id) {
      if ((last & kHops) == 0) {
        return close_client(requester, {.text = {}, .reason = "failed to forward cancel request because its TTL was exhausted"});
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

void Core::cancel(const wire::CancelKey& key, bool ask_others, Client* requester) {
  const auto none = [&](const Farewell& why) {
    if (requester != nullptr) close_client(*requester, why);
  };
  if (key.secret.size() != 4) return none(kFailed);
  auto found = keys_.find(static_cast<uint64_t>(key.pid) << 32 | wire::load_u32(key.secret.data()));
  if (found == keys_.end()) {
    if (ask_others && requester != nullptr && host_.cancel_for(*requester, key)) {
      wait_for_cancel(*requester);
      return;
    }
    if (ask_others) host_.cancel_elsewhere(key);
    return none(kFailed);
  }
  Client& client = *found->second;
  if (client.recovery && recoveries_.cancel(client)) return none(kSent);
  if (client.server != nullptr && client.server->chore == Chore::catalog) {  // its statement has not been sent
    client.server->close_when_free = true;
    client.server->close_reason = "its client has canceled";
    wait_again(client);
  }
  if (client.state == ClientState::waiting || (client.state == ClientState::active && client.queue.is_linked())) {
    cancel_waiting(client);
    return none(kSent);
  }
  if (client.server == nullptr || client.server->chore != Chore::none || client.server->requests.empty()) return none(kIdle);
  cancel_server(*client.server, requester);
}

void Core::wait_for_cancel(Client& requester) {
  requester.queue.unlink();
  cancelers_.push_back(requester);
}

void Core::cancel_server(Server& server, Client* requester) {
  server.guard.interrupted = server.guard.canceled = true;
  if (requester != nullptr) {
    requester->login->cancels = server.id;
    requester->login->cancel_sent = !server.being_canceled;
    wait_for_cancel(*requester);
  } else if (server.being_canceled) {
    server.cancel_again = true;
  }
  if (server.being_canceled) return;
  if (server.ours.hidden != 0) {  // it would hit our own Query, which is there first
    if (requester != nullptr) requester->login->cancel_sent = false;
    server.cancel_again = true;
    return;
  }
  server.being_canceled = true;
  host_.send_cancel(server);
}

// The server has come to the client's own requests.
void Core::send_late_cancels(Server& server) {
  if (!std::exchange(server.cancel_again, false) || server.being_canceled) return;
  for (Client& requester : cancelers_) {
    if (requester.login->cancels == server.id) requester.login->cancel_sent = true;
  }
  server.being_canceled = true;
  host_.send_cancel(server);
}

// Its request has not left: it is dropped, up to the place where PostgreSQL would be ready again.
void Core::cancel_waiting(Client& client) {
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
  client.session.repeated = false;  // the canceled transaction may have been a repetition
  if (uint32_t& reads = client.session.repeated_reads; reads != 0) reads = client.held.empty() ? 0 : reads - 1;
  client.queue.unlink();
  publish(*client.pool);
  if (client.server == nullptr) client.state = ClientState::idle;
  send_error(client, "ERROR", "57014", "canceling statement due to user request");
  std::string answer;
  wire::append_ready_for_query(answer, 'I');
  send(client, answer);
  want_input(client, true);
  if (!client.held.empty()) client_input(client, {});
}

void Core::cancel_sent(Server& server, bool delivered) {
  if (server.dead || !server.being_canceled) return;
  server.being_canceled = false;
  bool again = std::exchange(server.cancel_again, false);
  for (auto at = cancelers_.begin(); at != cancelers_.end();) {
    Client& requester = *at;
    ++at;  // closing takes it out of the list
    if (requester.login->cancels != server.id) continue;
    if (requester.login->cancel_sent) {
      close_client(requester, delivered ? kSent : kFailed);
    } else {
      requester.login->cancel_sent = again = true;
    }
  }
  if (server.client != nullptr) {
    if (again && server.chore == Chore::none && !server.requests.empty()) {
      server.being_canceled = true;
      host_.send_cancel(server);
      return;
    }
    if (again) end_cancels(server.id);
    return;
  }
  end_cancels(server.id);
  if (server.state == ServerState::busy && server.chore == Chore::none) let_go(server);
}

// Nothing is left to be cancelled there.
void Core::end_cancels(uint64_t server_id) {
  for (auto at = cancelers_.begin(); at != cancelers_.end();) {
    Client& requester = *at;
    ++at;
    if (requester.login->cancels == server_id) close_client(requester, kIdle);
  }
}

void Core::peer_cancelled(uint64_t requester_id, bool delivered) {
  for (Client& requester : cancelers_) {
    if (requester.id != requester_id) continue;
    close_client(requester, delivered ? kSent : kFailed);
    return;
  }
}

void Core::tick_cancels() {
  for (auto at = cancelers_.begin(); at != cancelers_.end();) {
    Client& requester = *at;
    ++at;
    if (requester.login->cancel_sent || !over(requester.request_at, now_, settings_.cancel_wait_timeout)) continue;
    close_client(requester, {.text = {}, .reason = "cancel_wait_timeout"});
  }
}

}  // namespace pgdba::pool
