// The data servers that `pgdba node` has registered for this cluster, whether or not they are running.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "dcs/store.h"
#include "net/loop.h"

namespace pgdba::agent {

class ServerRegistry {
 public:
  ServerRegistry(net::Loop& loop, dcs::Store& store) : loop_(loop), store_(store) {}

  // A failed reading keeps the previous list.
  Task<void> poll(std::string scope, std::string self);
  // nullopt: the registry has not been read, or does not list this member, as in other deployments.
  [[nodiscard]] const std::optional<std::set<std::string>>& data_servers() const { return data_servers_; }

 private:
  net::Loop& loop_;
  dcs::Store& store_;
  std::optional<std::set<std::string>> data_servers_;
};

}  // namespace pgdba::agent
