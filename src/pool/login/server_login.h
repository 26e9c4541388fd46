// A server connection between "connected" and "ready": which answer it gets to which question.
#pragma once

#include <optional>

#include "pool/connections.h"
#include "wire/scram_client.h"

namespace pgdba::pool {

struct ServerLogin {
  std::optional<wire::ScramClient> scram;
  wire::ScramChallenge challenge;
  std::optional<KnownKeys> keys;  // that the answer was made from
  bool authenticated = false;
  bool checked = false, identified = false;  // it has been sent a check, or SELECT 1 (server_kind.h)
  bool reads_date_style = false;  // see LoginChecks::learn_date_style()
  std::vector<std::pair<std::string, std::string>> welcome;
};

}  // namespace pgdba::pool
