#include "pool/pools/pins.h"

#include <utility>

namespace pgdba::pool {

namespace {

// Returns the error message if no slot is left. Empty: the client holds one, perhaps from an earlier call.
std::string_view take_pin_slot(Client& client) {
  switch (client.has_pin_slot ? Ledger::PinVerdict::taken : client.pool->ledger->take_pin(*client.pool)) {
    case Ledger::PinVerdict::last_of_database:
      return "this session needs a dedicated server connection, and max_db_connections would leave none to share";
    case Ledger::PinVerdict::last_of_user:
      return "this session needs a dedicated server connection, and max_user_connections would leave none to share";
    case Ledger::PinVerdict::taken: break;
  }
  client.has_pin_slot = true;
  return {};
}

}  // namespace

std::string pins_text(uint32_t pins) {
  static constexpr std::pair<uint32_t, std::string_view> names[] = {
      {trace::temporary, "temporary tables"},
      {trace::channel, "LISTEN"},
      {trace::cursor, "a cursor WITH HOLD"},
      {trace::lock, "advisory locks"},
      {trace::prepared, "PREPARE"},
      {trace::library, "LOAD"},
      {trace::resource, "a dblink connection, replication origin, temporary slot or backup"},
      {trace::signaled, "a pending signal"},
      {trace::seed, "a seed for random()"},
      {trace::settings, "settings that are not known"}};
  std::string text;
  for (const auto& [pin, name] : names) {
    if ((pins & pin) != 0) text += (text.empty() ? "" : ", ") + std::string(name);
  }
  return text;
}

bool refuses_pin(Client& client, const Traces& traces) {
  Server& server = *client.server;
  if (traces.pins == 0 || client.session.pins() != 0 || server.transaction.failed()) return false;
  if (client.context->settings.refuse_pins) {
    server.refusal = {.severity = "ERROR",
                      .sqlstate = "0A000",
                      .message = "this session would need a dedicated server connection, which session_pinning forbids",
                      .hint = "Use a database entry with pool_mode=session."};
    return true;
  }
  const std::string_view full =
      pinned_servers(*client.pool) < max_pinned(*client.pool)
          ? take_pin_slot(client)
          : "this session needs a dedicated server connection, and the pool has reached max_pinned_servers";
  if (full.empty()) return false;
  server.refusal = {.severity = "ERROR",
                    .sqlstate = "53300",
                    .message = full,
                    .hint = "SHOW PINS on the pooler's console lists the pinned clients."};
  return true;
}

void count_pins(Client& client, uint32_t pins) {
  if (pins == 0 && std::exchange(client.has_pin_slot, false)) client.pool->ledger->give_pin(*client.pool);
  if (!client.session.set_pins(pins, client.context->now)) return;
  const int change = pins != 0 ? 1 : -1;
  client.pool->pinned += change;
  if (client.pool->share != nullptr) client.pool->share->pinned += change;
}

void pin(Client& client, uint32_t pins) {
  Pool& pool = *client.pool;
  const uint32_t before = client.session.pins();
  count_pins(client, pins);
  // A function has pinned it, which could not be refused in advance.
  if (const std::string_view full = (pins & kPins) != 0 ? take_pin_slot(client) : ""; !full.empty())
    return client.close({.sqlstate = "53300", .text = full});
  if (before == 0) {
    client.server->session.calls.record_texts();  // the survey can change meanwhile
    const bool allowed = !pool.context->settings.refuse_pins && pinned_servers(pool) <= max_pinned(pool);
    pool.context->host.log(allowed ? LogLevel::info : LogLevel::warning, &client,
                           "pinned to its server: " + pins_text(pins));
    pool.wake();
  }
  client.want_input(true);
  client.resume();
}

}  // namespace pgdba::pool
