#include "pooler/console/blockers.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"

namespace pgdba::pooler {

void end_transactions_in_flight(pool::Core& core) {
  std::vector<const pool::Client*> clients;
  (void)core.load(pool::Route::primary, &clients);
  for (const pool::Client* client : clients) {
    if (client->own || client->closing() || client->server == nullptr) continue;
    if (!core.interrupt(*client->server, "forced switchover")) core.kill_client(pool::shown_id(*client));
  }
}

std::string describe_clients(std::vector<ConnFigures> clients) {
  constexpr size_t kMostNamed = 3, kLongestName = 63;
  std::ranges::sort(clients, {}, [](const ConnFigures& client) { return std::pair(client.request_at, client.id); });
  std::vector<std::string> names;
  for (size_t i = 0; i < std::min(kMostNamed, clients.size()); ++i) {
    const ConnFigures& client = clients[i];
    const std::string application = client.application_name.substr(0, kLongestName);
    names.push_back(fmt::format("user {} in database {} from {}:{}{}", client.user.substr(0, kLongestName),
                                client.database.substr(0, kLongestName), client.address, client.port,
                                application.empty() ? "" : fmt::format(" (application {})", application)));
  }
  if (clients.size() > kMostNamed) names.push_back(fmt::format("and {} more", clients.size() - kMostNamed));
  // Clients choose these names, and the text is printed on the operator's terminal.
  std::string text = join(names, ", ");
  std::ranges::replace_if(text, [](char c) { return static_cast<unsigned char>(c) < ' ' || c == 0x7f; }, ' ');
  return text;
}

}  // namespace pgdba::pooler
