// Opens TLS connections to one etcd endpoint. Handshakes are expensive for etcd, so abandoned ones keep a slow etcd
// slow.
//
// Invariant: at most one handshake is in progress. It outlives the request that started it, and the next request gets
// the connection. Each handshake that times out doubles the time allowed for the next one.
#pragma once

#include <functional>
#include <memory>

#include "net/http_client.h"
#include "net/loop.h"

namespace pgdba::dcs {

class Handshake {
 public:
  using Connection = std::unique_ptr<net::HttpConnection>;

  // `create` returns a connection that is not connected yet.
  Handshake(net::Loop& loop, std::function<Connection()> create);
  Task<Result<Connection>> connection(BootTime limit);

 private:
  struct State;
  static Task<void> perform(net::Loop& loop, Connection connection, std::shared_ptr<State> state);

  net::Loop& loop_;
  std::function<Connection()> create_;
  std::shared_ptr<State> state_;
  net::Job job_;
};

}  // namespace pgdba::dcs
