// Makes pg_cancel_backend() and pg_terminate_backend() work with the process ID that a client received at login.
//
// That number belongs to no backend. Before the call is sent, the target client is pinned to a server, and the number
// is replaced by that server's, so PostgreSQL checks the caller's privileges. Invariant: that server is not assigned to
// another client before the caller's transaction has ended and the server has answered a query since. A number that is
// not replaced reaches PostgreSQL, which returns false for it.
#pragma once

#include <list>

#include "pool/pools/registry.h"

namespace pgdba::pool {

class BackendSignals : Component<Registry> {
 public:
  using Component::Component;
  // `text` and `values`, the end of a Bind, with the real process IDs. Nothing: the caller waits, and is resumed.
  struct Translated {
    std::string text, values;
  };
  std::optional<Translated> translate(Client& caller, std::string_view text, std::string_view values);

  [[nodiscard]] bool idle() const { return calls_.empty() && holds_.empty(); }
  void progress();  // after each round of events
  void client_closed(const Client& client);

 private:
  struct Target {
    size_t worker = 0;
    std::optional<uint32_t> backend;  // 0: it has none on the caller's PostgreSQL
  };
  // On the caller's worker.
  struct Call {
    uint64_t id = 0;
    Client* caller = nullptr;
    std::map<uint32_t, Target> targets;
    bool waits = false;
  };
  // On the target's worker.
  struct Hold {
    uint64_t call = 0;
    size_t caller_worker = 0;
    uint32_t pid = 0;
    std::string address;
    Client* target = nullptr;
    TimePoint since = 0;
    bool answered = false;
  };

  uint32_t backend_of(Client& caller, uint64_t number);
  void replace_in_text(Client& caller, std::string& text, size_t begin, size_t end);
  void replace_in_values(Client& caller, std::string& values);
  Call& call_of(Client& caller);
  void end_call(const Call& call, bool abandoned);
  void hold(Hold hold);
  void answer(Hold& hold, uint32_t backend);
  void answered(uint64_t call, uint32_t pid, uint32_t backend);
  void release(uint64_t call, bool abandoned);
  void let_go(Client& target, bool abandoned);

  std::list<Call> calls_;
  std::list<Hold> holds_;
  bool incomplete_ = false;  // of the running translate()
};

}  // namespace pgdba::pool
