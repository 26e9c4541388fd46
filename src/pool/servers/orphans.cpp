#include "pool/servers/orphans.h"

#include <utility>

#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

// PostgreSQL sends a notice at once, and results in blocks of 8 kB. Only its second write to a closed socket fails.
constexpr size_t kUnnoticedOutput = 16384;
constexpr std::string_view kClientLeft = "client disconnect while server was not ready";

}  // namespace

Orphans::~Orphans() {
  servers_.clear_and_dispose([](Server* server) { delete server; });
}

void Orphans::adopt(Server& server, std::string commit) {
  Pool& pool = *server.pool;
  use<Assignment>().take_from_client(server);
  server.orphan = std::make_unique<Orphan>(Orphan{std::move(commit)});
  server.move_to(ServerState::busy);
  server.unlink();
  servers_.push_front(server);
  --pool.servers;
  ++pool.orphans;
  ++ledger_.orphans;
  ledger_.give_server(pool);
  commit_when_answered(server);
  publish(pool);
  pool.wake();
}

bool Orphans::commit_when_answered(Server& server) {
  while (server.requests.due_fake()) continue;
  if (!server.requests.empty() || server.hidden_queries != 0) return true;
  wire::append_terminate(server.orphan->commit);
  server.send(server.orphan->commit);
  server.close("the transaction of a client that has left is being committed");
  return false;
}

bool Orphans::response(Server& server, char type) {
  Orphan& orphan = *server.orphan;
  if (type == wire::backend::notice_response) ++orphan.notices;
  if (type == wire::backend::error_response || type == wire::backend::copy_in_response || orphan.notices > 1 ||
      orphan.output > kUnnoticedOutput) {
    server.close(kClientLeft);
    return false;
  }
  if (server.session.reset.pending()) {
    if (type == wire::backend::command_complete) server.session.reset.command_completed();
  } else if (server.hidden_queries != 0) {
    if (type == wire::backend::ready_for_query) --server.hidden_queries;
  } else if (type == wire::backend::ready_for_query) {
    server.requests.ready();
  } else {
    server.requests.answer(type);
  }
  return commit_when_answered(server);
}

size_t Orphans::responses(Server& server, std::string_view in) {
  size_t done = 0;
  wire::Message message;
  for (;;) {
    const wire::Scan scan = wire::read_message(in.substr(done), message, kUnnoticedOutput);
    if (scan == wire::Scan::incomplete) return done;
    if (scan == wire::Scan::invalid) break;
    done += message.size();
    server.orphan->output += message.size();
    if (!response(server, message.type)) return in.size();
  }
  server.close(kClientLeft);
  return in.size();
}

void Orphans::close(Server& server, std::string_view why) {
  host_.log(LogLevel::info, &server, "closing because: " + std::string(why));
  --server.pool->orphans;
  --ledger_.orphans;
  host_.close(server);
  use<Registry>().free_later(server);
  use<Registry>().notify_server_closed();
}

// The oldest is the last one.
void Orphans::tick() {
  const Settings& settings = settings_;
  const Micros limit = settings.query_timeout.count() != 0 ? settings.query_timeout : Micros(1h);
  while (!servers_.empty() && over(servers_.back().since, now(), limit)) servers_.back().close("query timeout");
}

}  // namespace pgdba::pool
