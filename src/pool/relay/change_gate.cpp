#include "pool/relay/change_gate.h"

#include <algorithm>

#include "wire/pg_frame.h"
#include "wire/pg_writer.h"

namespace pgdba::pool {

namespace {

// A stream advances by at most this much in the time that the standbys take to flush.
constexpr uint64_t kMostWithheldBytes = 8U << 20U;
constexpr Micros kKeepaliveInterval = 1s;

// In CopyData, a keepalive has a position and a time, and XLogData two positions and a time.
constexpr char kKeepalive = 'k', kXLogData = 'w';
constexpr size_t kFirstPositionAt = wire::kHeadSize + 1, kPositionSize = 8;

constexpr CloseReason kStreamEnded{.sqlstate = "57P01",
                                   .text = "terminating logical replication because the primary is about to stop"};

uint64_t load_position(const char* at) {
  return (uint64_t{wire::load_u32(at)} << 32U) | wire::load_u32(at + 4);
}

void write_position(wire::MessageWriter& writer, uint64_t value) {
  writer.u32(static_cast<uint32_t>(value >> 32U)).u32(static_cast<uint32_t>(value));
}

bool is_stream_message(std::string_view message, char kind, size_t fields) {
  return message.size() >= kFirstPositionAt + fields * kPositionSize && message[0] == wire::backend::copy_data &&
         message[wire::kHeadSize] == kind;
}

bool is_asynchronous(char type) {
  return type == wire::backend::notice_response || type == wire::backend::parameter_status ||
         type == wire::backend::notification_response;
}

// The server may be released after a ReadyForQuery, so the relay must see the messages that belong to no request.
bool needs_clearance(const WithheldChanges& changes, char type) {
  return type != wire::backend::error_response && type != wire::backend::ready_for_query &&
         type != wire::backend::copy_both_response && !(changes.after_ready && is_asynchronous(type));
}

// `message` may be incomplete.
void note_passed(WithheldChanges& changes, std::string_view message) {
  const char type = message[0];
  if (!is_asynchronous(type)) changes.after_ready = type == wire::backend::ready_for_query;
  if (type == wire::backend::copy_both_response) changes.streaming = true;
  if (type == wire::backend::copy_done || changes.after_ready) changes.streaming = false;
  if (is_stream_message(message, kKeepalive, 1))
    changes.keepalive_position = {load_position(message.data() + kFirstPositionAt)};
}

}  // namespace

std::string_view ChangeGate::cleared_part(Server& server, std::string_view in) {
  if (!is_postgresql(*server.pool) || !settings_.rules.replicated_changes) return in;
  if (!server.standby_watch.is_linked()) {
    server.changes = std::make_unique<WithheldChanges>();
    use<StandbyWatch>().follow(server);
  }
  WithheldChanges& changes = *server.changes;
  const uint64_t begin = server.received - in.size();
  const bool waited = std::exchange(changes.waiting, false);
  // The rest of a message is as safe as its beginning.
  changes.passed = std::max(changes.passed, begin + server.pass);
  while (changes.passed + wire::kHeadSize <= server.received) {
    const std::string_view rest = in.substr(changes.passed - begin);
    if (changes.passed >= changes.cleared && needs_clearance(changes, rest[0])) {
      changes.waiting = true;
      break;
    }
    const size_t size = size_t{std::max(wire::load_u32(rest.data() + 1), wire::kMinLength)} + 1;
    note_passed(changes, rest.substr(0, size));
    changes.passed += size;
    changes.keepalive_at = now();
  }
  if (changes.waiting && !waited) changes.waits_since = changes.known_at = changes.keepalive_at = now();
  return in.substr(0, changes.passed - begin);
}

void ChangeGate::limit_input(Server& server) {
  if (!server.standby_watch.is_linked() || !server.changes->waiting) return;
  if (server.received - server.changes->passed > kMostWithheldBytes) server.want_input(false);
}

void ChangeGate::progress() {
  for (Server& server : use<StandbyWatch>().consumers()) {
    if (server.closing() || server.client == nullptr || !server.changes->streaming) continue;
    const RouteState& state = route(server.pool->database->route);
    if (!state.open && (state.why == kSwitchover || state.upgrade_until != 0))
      server.client->close(kStreamEnded);
    else if (server.changes->waiting && over(server.changes->keepalive_at, now(), kKeepaliveInterval))
      send_keepalive(server);
  }
}

// It requests a reply, so that neither end of the stream times out. The time is derived from the next message's.
void ChangeGate::send_keepalive(Server& server) {
  WithheldChanges& changes = *server.changes;
  const std::string_view next = server.held;
  const size_t fields = is_stream_message(next, kKeepalive, 2) ? 2 : is_stream_message(next, kXLogData, 3) ? 3 : 0;
  if (fields == 0 || server.received - next.size() != changes.passed || server.client->backlog) return;
  const uint64_t sent_at = load_position(next.data() + kFirstPositionAt + (fields - 1) * kPositionSize);
  std::string keepalive;
  wire::MessageWriter writer(keepalive, wire::backend::copy_data);
  write_position(writer.u8(kKeepalive), changes.keepalive_position.bytes);
  write_position(writer, sent_at + static_cast<uint64_t>(now() - changes.waits_since));
  writer.u8(1).finish();
  server.client->send(keepalive);
  changes.keepalive_at = now();
}

}  // namespace pgdba::pool
