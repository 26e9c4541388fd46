// Distributes the state of a password rotation to the hosts that store passwords.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "net/pq.h"
#include "wire/password_rotation.h"

namespace pgdba::deploy {

struct PasswordHost {
  enum class State {
    up,
    down,
    unsupported,  // its services run, but it does not fetch passwords
  };
  std::string name;
  State state = State::up;
  std::string step;                     // that it has stored and that its pooler, if running, has loaded
  std::optional<net::PgTarget> pooler;  // if it is reachable
};

class PasswordHosts {
 public:
  virtual ~PasswordHosts() = default;

  virtual Result<std::vector<PasswordHost>> survey() = 0;
  // conflict: the stored state is no longer at `previous_step`.
  virtual Result<void> publish(const wire::PasswordRotation& rotation, const std::string& previous_step) = 0;
};

}  // namespace pgdba::deploy
