#include "pool/login/unix_socket.h"

#include <utility>

#include "pool/closer.h"
#include "pool/login/server_verifier.h"
#include "pool/relay/internal_queries.h"

namespace pgdba::pool {

namespace {

constexpr TimePoint kStayWithTcp = 60'000'000;  // microseconds

}  // namespace

bool UnixSocketSwitch::try_switch(Server& server) {
  Pool& pool = *server.pool;
  if (now() < pool.times.tcp_until || server.arrival.witness_port != 0) return false;
  server.arrival.witness_port = host_.connect_unix_socket(server);
  if (server.arrival.witness_port == 0) return false;
  server.arrival.witness_pid = server.key.pid;
  ++pool.connecting;
  move_to(server, ServerState::connecting, pool.arriving);
  return true;
}

void UnixSocketSwitch::query_witness(Server& server) {
  use<InternalQueries>().start(server, InternalQuery::verify,
                               std::string(kReadCommitted) +
                                   "SELECT client_port FROM pg_catalog.pg_stat_get_activity(" +
                                   std::to_string(server.arrival.witness_pid) + ")");
}

void UnixSocketSwitch::witness_answered(Server& server) {
  const auto row = std::exchange(server.arrival.row, {});
  if (row.size() != 1 || row[0] != std::to_string(server.arrival.witness_port)) {
    return fall_back_to_tcp(server, "the server there does not show the session that was opened over TCP");
  }
  host_.end_witness(server);
  use<ServerVerifier>().accepted(server);
}

void UnixSocketSwitch::fall_back_to_tcp(Server& server, const std::string& why) {
  server.pool->times.tcp_until = now() + kStayWithTcp;
  server.pool->times.crowded_at = now();  // both backends count against connection limits until they have exited
  server.close("its unix socket is not used for a minute: " + why);
}

}  // namespace pgdba::pool
