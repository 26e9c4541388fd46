#include "pool/session/pin_slots.h"

#include <utility>

namespace pgdba::pool {

std::string_view take_pin_slot(Client& client, Ledger& ledger) {
  switch (client.session.has_pin_slot ? Ledger::PinVerdict::taken : ledger.take_pin(*client.pool)) {
    case Ledger::PinVerdict::last_of_database:
      return "this session needs a dedicated server connection, and max_db_connections would leave none to share";
    case Ledger::PinVerdict::last_of_user:
      return "this session needs a dedicated server connection, and max_user_connections would leave none to share";
    case Ledger::PinVerdict::taken: break;
  }
  client.session.has_pin_slot = true;
  return {};
}

void return_pin_slot(Client& client, Ledger& ledger) {
  if (std::exchange(client.session.has_pin_slot, false)) ledger.give_pin(*client.pool);
}

}  // namespace pgdba::pool
