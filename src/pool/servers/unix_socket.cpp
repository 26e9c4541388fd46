#include "pool/servers/unix_socket.h"

#include <utility>

namespace pgdba::pool {

namespace {

constexpr TimePoint kStayWithTcp = 60'000'000;  // microseconds

}  // namespace

bool UnixSocketSwitch::try_switch(Server& server) {
  Pool& pool = *server.pool;
  if (now() < pool.times.tcp_until || server.arrival.tcp_port != 0) return false;
  server.arrival.tcp_port = host_.connect_unix_socket(server);
  if (server.arrival.tcp_port == 0) return false;
  server.arrival.tcp_pid = server.key.pid;
  ++pool.connecting;
  server.move_to(ServerState::connecting);
  return true;
}

void UnixSocketSwitch::ask_for_tcp_session(Server& server) {
  server.start_query(InternalQuery::verify, std::string(kReadCommitted) +
                                                "SELECT client_port FROM pg_catalog.pg_stat_get_activity(" +
                                                std::to_string(server.arrival.tcp_pid) + ")");
}

bool UnixSocketSwitch::finds_tcp_session(Server& server) {
  const auto row = std::exchange(server.arrival.row, {});
  if (row.size() != 1 || row[0] != std::to_string(server.arrival.tcp_port)) {
    fall_back_to_tcp(server, "the server there does not show the session that was opened over TCP");
    return false;
  }
  host_.close_tcp_session(server);
  return true;
}

void UnixSocketSwitch::fall_back_to_tcp(Server& server, const std::string& why) {
  server.pool->times.tcp_until = now() + kStayWithTcp;
  server.pool->times.crowded_at = now();  // both backends count against connection limits until they have exited
  server.close("its unix socket is not used for a minute: " + why);
}

}  // namespace pgdba::pool
