// A server on the pooler's own host changes from TCP to its Unix socket, which costs less.
//
// Invariant: the socket gives nothing that TCP would not. Its `local` lines in pg_hba.conf may be wider, and a closed
// gate lets the superuser in there. So each server logs in and is verified over TCP first. That session stays as a
// witness, and the second one counts only if it finds the witness in pg_stat_activity: it is the same PostgreSQL then,
// and nobody has ended the sessions in between. Whatever goes wrong with the socket, no client hears of it: the pool
// stays with TCP for a while.
#include "pool/core.h"
#include "pool/login/server_login.h"

namespace pgdba::pool {

namespace {

constexpr Moment kStayWithTcp = 60'000'000;  // microseconds

}  // namespace

// True: it logs in a second time.
bool Core::go_nearby(Server& server) {
  Pool& pool = *server.pool;
  if (now_ < pool.times.tcp_until || server.arrival.witness_port != 0) return false;
  server.arrival.witness_port = host_.connect_nearby(server);
  if (server.arrival.witness_port == 0) return false;
  server.arrival.witness_pid = server.key.pid;
  ++pool.connecting;
  move(server, ServerState::connecting, pool.arriving);
  return true;
}

void Core::ask_for_witness(Server& server) {
  start_chore(
      server, Chore::verify,
      "SELECT client_port FROM pg_catalog.pg_stat_get_activity(" + std::to_string(server.arrival.witness_pid) + ")");
}

void Core::witness_answered(Server& server) {
  const auto row = std::exchange(server.arrival.row, {});
  if (row.size() != 1 || row[0] != std::to_string(server.arrival.witness_port)) {
    return stay_with_tcp(server, "the server there does not show the session that was opened over TCP");
  }
  host_.end_witness(server);
  accepted(server);
}

void Core::stay_with_tcp(Server& server, const std::string& why) {
  server.pool->times.tcp_until = now_ + kStayWithTcp;
  server.pool->times.crowded_at = now_;  // both backends count against connection limits until they have exited
  close_server(server, "its unix socket is not used for a minute: " + why);
}

}  // namespace pgdba::pool
