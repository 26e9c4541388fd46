// Serves poolers that have no access to etcd (wire/pooler_relay.h).
//
// Invariant: a request changes only a pooler key whose name ends with the sender's address. Lease IDs are neither sent
// nor accepted, so a pooler cannot renew or revoke the lease of a member.
#pragma once

#include <string>
#include <utility>

#include "dcs/cluster_watch.h"
#include "net/http_server.h"
#include "pg/settings.h"
#include "wire/pooler_relay.h"

namespace pgdba::agent {

class PoolerRelay {
 public:
  PoolerRelay(net::Loop& loop, dcs::Store& store, const dcs::ClusterWatch& watch, std::string prefix,
              const pg::Settings& settings)
      : loop_(loop), store_(store), watch_(watch), prefix_(std::move(prefix)), settings_(settings), changed_(loop) {}

  static bool takes(const net::Request& request) {
    return request.method == "POST" && request.target.starts_with(wire::kRelayPath);
  }
  [[nodiscard]] std::optional<net::Response> refuse(const net::Request& request) const;
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);  // once etcd has been read
  void cluster_changed();
  void set_rotating_passwords(std::vector<Secret> passwords) { rotating_passwords_ = std::move(passwords); }

 private:
  Task<std::string> state(const wire::JsonValue& request);
  Task<Result<wire::JsonValue>> update(std::string operation, std::string key, const wire::JsonValue& request);
  Task<Result<wire::JsonValue>> write(const dcs::KeyValue& stored, const wire::JsonValue& request, BootTime deadline);

  net::Loop& loop_;
  dcs::Store& store_;
  const dcs::ClusterWatch& watch_;
  std::string prefix_;
  const pg::Settings& settings_;
  net::Event changed_;
  wire::JsonValue keys_;  // null: not computed since the last change
  std::string tag_;
  std::vector<Secret> rotating_passwords_;  // also accepted
};

}  // namespace pgdba::agent
