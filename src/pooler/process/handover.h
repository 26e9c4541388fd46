// The online restart: a pooler starts its successor, passes the listening sockets to it, and drains.
//
//   old process                               new process
//   "listener"…, "predecessor"…, "state"  ->  loads the configuration and registers with the cluster
//                                         <-  "ready"
//   closes http_listen, "accept"          ->  opens http_listen and writes the pid file
//                                         <-  "serving"
//   informs the service manager, "done"   ->  accepts clients
//
// Invariants: the listening sockets are never closed, and the old process accepts clients until "done". After a
// failure at any step, the new process exits and the old one continues. Each process has its own registration, so a
// switchover waits for both. A draining process exits when the current one does.
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "os/control_socket.h"
#include "pooler/process/listeners.h"

namespace pgdba::pooler {

inline constexpr const char* kHandoverVariable = "PGDBA_POOLER_HANDOVER";  // the descriptor of the channel
inline constexpr Duration kHandoverTimeout = 15s;

// What a new process receives. `channel` is closed in a process that has no predecessor.
struct Inheritance {
  os::Fd channel;
  std::vector<Listeners::Socket> listeners;
  std::vector<os::Fd> predecessors;
  std::string addresses, unix_path, seed;
};
Result<Inheritance> receive_inheritance();

// The channels to the draining processes. Used on the main thread only.
class Predecessors {
 public:
  using Reply = std::function<void(bool)>;
  void add(os::Fd channel) { links_.push_back({std::move(channel), {}}); }
  // `done` is called when every process has replied or exited, with true if one of them replied "1".
  void ask(std::vector<std::string> words, Reply done);
  void read_replies();
  void release();  // when a successor has the channels
  [[nodiscard]] std::vector<int> descriptors() const;
  [[nodiscard]] bool empty() const { return links_.empty(); }

 private:
  struct Request {
    Reply done;
    bool result = false;
    ~Request() { done(result); }
  };
  struct Link {
    os::Fd channel;
    std::map<std::string, std::shared_ptr<Request>> pending;
  };
  std::vector<Link> links_;
  uint64_t requests_ = 0;
};

}  // namespace pgdba::pooler
