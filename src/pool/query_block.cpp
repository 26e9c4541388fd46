#include "pool/query_block.h"

#include <utility>

#include "pool/core.h"
#include "pool/recovery.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

void defer_query(Server& server, std::string_view sql) {
  wire::append_query(server.guard.deferred, sql);
  server.requests.push(Request::query);
}

}  // namespace

void QueryBlock::open(Client& client, Walk& walk, Effect effect, bool read_only) {
  Server& server = *client.server;
  GuardedTransaction& guard = server.guard;
  if (effect.access == Access::write && !read_only) {
    core_.guard_.run_hidden(server, walk, {"BEGIN", kAssignId});
  } else {
    core_.guard_.run_hidden(server, walk, {read_only ? "BEGIN READ ONLY" : "BEGIN"});
    if (!read_only && !effect.copies) defer_query(server, CommitGuard::id_query(server));
  }
  guard.id_checked = read_only;
  guard.block_step = BlockStep::statement;
  guard.barrier = Barrier::closed;
  guard.query_prefixed = guard.complex = true;
  guard.withholds = !client.recovery && !effect.copies;
  guard.last_tag.clear();
}

void QueryBlock::send_deferred(Server& server) {
  if (server.client->pass != 0) return;
  core_.send(server, server.guard.deferred);
  server.guard.deferred.clear();
}

void QueryBlock::send_tag(Server& server, Walk& walk) {
  if (server.guard.last_tag.empty()) return;
  core_.pass_before(walk);
  core_.batch_.own(server.guard.last_tag);
  server.guard.last_tag.clear();
  if (core_.batch_.full()) core_.send_batch(*server.client);
}

Step QueryBlock::response(Server& server, Walk& walk) {
  GuardedTransaction& guard = server.guard;
  const char type = *walk.at;
  const BlockStep step = guard.block_step;
  const bool is_report = type == wire::backend::error_response || type == wire::backend::notice_response;
  if (is_report && core_.ends_server(server, walk)) return Step::lost;
  if (server.requests.hides_next() || type == wire::backend::parameter_status) return Step::passed;
  const bool is_tag = type == wire::backend::command_complete && walk.size <= Batch::kMaxOwn;
  if (step == BlockStep::statement && !is_tag && type != wire::backend::ready_for_query) {
    send_tag(server, walk);
    return Step::passed;
  }
  if (!walk.whole()) return Step::incomplete;
  if (type == wire::backend::ready_for_query) return ready(server, walk);
  if (type == wire::backend::error_response) {
    const auto fields = wire::parse_error_response(walk.body());
    if (!fields || fields->severity != "ERROR") return Step::passed;
    guard.last_tag.clear();
    return guard.batch_failed ? Step::taken : Step::passed;
  }
  if (step == BlockStep::id) {
    if (type == wire::backend::data_row) guard.id_checked = CommitGuard::read_id(server, walk.body());
    return Step::taken;
  }
  if (!is_tag) return Step::passed;
  send_tag(server, walk);
  if (step == BlockStep::end) {
    guard.commit = CommitState::ended;
    return Step::taken;
  }
  core_.on_complete_tag(server, walk.body());
  server.copying = false;
  guard.last_tag = walk.seen();
  return Step::taken;
}

Step QueryBlock::ready(Server& server, Walk& walk) {
  GuardedTransaction& guard = server.guard;
  Client& client = *server.client;
  if (walk.body() != "T" && walk.body() != "E") {
    guard.block_step = BlockStep::none;
    return Step::passed;
  }
  server.requests.ready();
  guard.block_step = BlockStep::id;
  if (!server.requests.empty()) return Step::taken;
  bool commits = walk.body() == "T";
  if (commits && guard.id == 0 && !guard.id_checked) {
    defer_query(server, CommitGuard::id_query(server));
  } else {
    if (commits && client.recovery) {
      core_.pass_before(walk);
      core_.send_batch(client);
      commits = client.recovery->allows_commit();
    }
    if (commits) guard.commit = CommitState::sent;
    guard.block_step = BlockStep::end;
    defer_query(server, commits ? "COMMIT" : "ROLLBACK");
  }
  send_deferred(server);
  return Step::taken;
}

}  // namespace pgdba::pool
