// Copies rotated passwords between keepers. Each data server and pooler host polls all data servers and adopts a newer
// state, so a host can miss any number of rotations. A request also reports the step that its sender has reached.
//
// Invariant: an old password never obtains a new one. The sender must be a listed host and prove that it has that
// host's private key. A pooler host receives only the pooler's password, and a witness receives nothing.
#pragma once

#include <map>

#include "deploy/server/node_file.h"
#include "net/http_client.h"
#include "wire/password_rotation.h"

namespace pgdba::deploy {

// Sends signed requests to keepers. `node` must outlive it.
class PasswordClient {
 public:
  PasswordClient(net::Loop& loop, const NodeFile& node) : loop_(loop), node_(node) {}
  Task<Result<wire::JsonValue>> call(std::string address, wire::JsonValue message, Duration timeout);

 private:
  net::Loop& loop_;
  const NodeFile& node_;
  std::string authority_;  // that http_ trusts
  std::shared_ptr<net::HttpClient> http_;
};

class PasswordSync {
 public:
  PasswordSync(net::Loop& loop, const NodeFile& node) : loop_(loop), node_(node), client_(loop, node) {}

  Task<void> poll();
  Task<void> run();  // polls until cancelled
  // A request from this server's own command returns the reports of all hosts, and can publish a new state.
  Result<wire::JsonValue> answer(const std::string& body, const std::string& peer_address);

 private:
  struct Report {
    std::string step;
    BootTime received{};
  };

  [[nodiscard]] wire::PasswordRotation stored() const;
  [[nodiscard]] std::string loaded_step() const;
  Task<void> fetch(std::string address);
  Result<void> store(const wire::PasswordRotation& rotation, const wire::Passwords& passwords) const;
  Result<wire::JsonValue> answer_command(const wire::JsonValue& message);

  net::Loop& loop_;
  const NodeFile& node_;
  PasswordClient client_;
  std::map<std::string, Report> reports_;      // by host name
  std::map<std::string, std::string> logged_;  // the last problem, by address
};

}  // namespace pgdba::deploy
