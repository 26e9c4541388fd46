// Asks the leader's agent how long it is certain to remain the leader: continuously under the replica lease, and
// otherwise only while etcd does not respond. Runs on the thread of LeaderWatch.
//
// Invariant: requests overlap, so neither a lost packet nor a silent former leader delays the next confirmation.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "net/http_client.h"
#include "net/loop.h"
#include "pool/servers/leader_confirmation.h"

namespace pgdba::pooler {

class LeaderQuery {
 public:
  struct Target {
    std::string api_url;  // empty: there is no leader
    uint64_t term = 0;
    bool patroni = false;
    Duration ttl = 30s;
    Duration failure_timeout{};  // in force, or else configured
    BootTime etcd_as_of{};
    bool standby = false;
  };

  LeaderQuery(net::Loop& loop, std::shared_ptr<net::TlsContext> tls, std::function<void()> confirmed);

  Task<void> run();
  void follow(Target target);
  [[nodiscard]] const pool::LeaderConfirmation& confirmation() const { return confirmation_; }
  // False after ttl/2 without a reply. The leader then turns the replica lease off, so that this pooler can serve.
  [[nodiscard]] bool reaches_leader() const { return reaches_leader_; }

 private:
  Task<void> ask(Target target);
  void note_failure(const Target& target, const std::string& reason);
  [[nodiscard]] bool confirmed_now() const;

  net::Loop& loop_;
  net::HttpClient client_;
  std::function<void()> confirmed_;
  net::Event ask_now_;
  Target target_;
  pool::LeaderConfirmation confirmation_;
  int in_flight_ = 0;  // for the current term
  std::optional<BootTime> failing_since_;
  bool reaches_leader_ = true;
};

}  // namespace pgdba::pooler
