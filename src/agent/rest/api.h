// The REST API: Patroni's routes, codes and texts on top of the pure functions of wire/.
//
// Invariant: nothing here runs a query or waits for PostgreSQL; what a GET answers is in memory. Waiting (a switchover's
// effect, a restart, a replica that is about to accept clients) holds one connection of the server and nothing else.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "agent/rest/node.h"
#include "net/http.h"
#include "net/http_server.h"
#include "net/loop.h"

namespace pgdba::agent::rest {

// How the access differs from Patroni's.
struct ApiAccess {
  bool generated = false;        // pgdba wrote this member's patroni.yml, so pgdba_access applies
  bool container = false;        // GET /config needs the password regardless of pgdba_access
  bool open_switchover = false;  // POST /switchover needs none
};

class Api {
 public:
  Api(net::Loop& loop, Node& node, ApiAccess access = {}) : loop_(loop), node_(node), access_(access) {}
  Api(const Api&) = delete;
  Api& operator=(const Api&) = delete;

  // The handler of net::HttpServer. The request outlives the task.
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);
  // Who may not write is told so before the body is read.
  std::optional<net::Response> refuse_early(const net::Request& head, const net::PeerAddress& peer) const;

 private:
  struct Call {
    const net::Request& request;
    wire::RestTarget target;
    bool json = false;  // the client sent JSON: it gets {"message": …} in place of plain text
    std::optional<std::string_view> body;
    std::string caller{};  // "admin at 10.0.0.7"
  };

  [[nodiscard]] bool config_needs_login() const;
  [[nodiscard]] std::optional<net::Response> refuse_change(const net::Request& request, const net::PeerAddress& peer, wire::Route route) const;
  net::Response read(const Call& call, wire::Route route) const;
  net::Response health(const Call& call) const;
  [[nodiscard]] int health_code(const Call& call, const wire::NodeStatus& status, bool gate_open) const;
  [[nodiscard]] bool passes_once_unblocked(const Call& call, const wire::NodeStatus& status) const;
  Task<void> await_unblocking(const Call& call);
  net::Response metrics() const;
  Task<wire::RestAnswer> change(const Call& call, wire::Route route, std::string& json_body);

  // config_routes.cpp; a filled `json_body` is sent in place of the text.
  Task<wire::RestAnswer> patch_config(const Call& call, std::string& json_body);
  Task<wire::RestAnswer> put_config(const Call& call, std::string& json_body);
  // switchover_routes.cpp
  Task<wire::RestAnswer> switchover(const Call& call, bool is_switchover);
  Task<wire::RestAnswer> delete_switchover();
  // operate_routes.cpp
  Task<wire::RestAnswer> restart(const Call& call);
  wire::RestAnswer delete_restart();
  Task<wire::RestAnswer> reinitialize(const Call& call);

  net::Loop& loop_;
  Node& node_;
  ApiAccess access_;
  std::optional<WallTime> awaited_postmaster_;  // by its start time
  BootTime unblocking_deadline_{};
};

std::optional<std::string_view> body_of(const net::Request& request);  // nullopt: there is no Content-Length
net::Response json_response(std::string body, int status = 200);
bool leader_stays_stopped(const model::ClusterView& view);  // its PostgreSQL, because of a pause
wire::RestAnswer coded(model::Code code, int status, std::string text);
net::Response render(const wire::RestAnswer& answer, bool json);

}  // namespace pgdba::agent::rest
