// The state of a server connection that only reads WAL positions (observers.h).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace pgdba::pool {

struct Server;

class ObserverOwner {
 public:
  virtual ~ObserverOwner() = default;
  virtual void answered(Server& observer) = 0;
  // Also if it has not logged in.
  virtual void closed(const Server& observer, std::string_view why) = 0;
};

struct Observer {
  [[nodiscard]] bool idle() const { return ready && !running; }

  ObserverOwner* owner = nullptr;
  bool of_leader = false;  // it is verified like a server of Route::primary
  bool ready = false;      // it has logged in, and is in no list of its pool
  bool running = false;    // a query
  int queries = 0;         // for its owner to count
  int64_t asked_at = 0, answered_at = 0;
  std::vector<std::vector<std::string>> rows;  // of the last answer; a null value is an empty string
};

}  // namespace pgdba::pool
