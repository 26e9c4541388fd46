#include "pool/servers/commit_confirmer.h"

#include <algorithm>
#include <utility>

namespace pgdba::pool {

namespace {

constexpr CloseReason kUnconfirmed{
    .sqlstate = "08007",
    .text = "the commit was canceled, and whether it has reached the synchronous standbys is not known"};

// The rows are synchronous_standby_names, whether the server is in recovery, and those of `pids` that it runs.
std::string backends_query(const std::string& pids) {
  return std::string(kReadCommitted) +
         "SET LOCAL statement_timeout=0;SHOW synchronous_standby_names;SELECT pg_catalog.pg_is_in_recovery();"
         "SELECT pid FROM pg_catalog.pg_stat_get_activity(NULL) WHERE pid OPERATOR(pg_catalog.=) ANY('{" +
         pids + "}'::pg_catalog.int8[])";
}

}  // namespace

void CommitConfirmer::request(Server& server) {
  server.confirmation_wait = {.since = now()};
  waiting_.push_back(server);
}

// A copy, because the steps change the list. Closed servers are freed only after progress().
std::vector<Server*> CommitConfirmer::open_servers_of(List& list) {
  std::vector<Server*> servers;
  for (Server& server : list) {
    if (!server.closing()) servers.push_back(&server);
  }
  return servers;
}

std::vector<Server*> CommitConfirmer::served_by(const Server& helper) {
  std::vector<Server*> servers = open_servers_of(waiting_);
  std::erase_if(servers, [&](const Server* server) { return server->confirmation_wait.helper != helper.id; });
  return servers;
}

bool CommitConfirmer::has_running_helper(const Server& server) {
  return std::ranges::any_of(open_servers_of(helpers_),
                             [&](const Server* helper) { return helper->confirmation && is_beside(*helper, server); });
}

bool CommitConfirmer::is_usable(const Server& helper, const Server& server) const {
  if (server.overlap.confirmed != 0 || !is_beside(helper, server)) return false;
  return helper.beyond_limits || (now() >= server.confirmation_wait.retry_at && !helper.reservation.is_reserved(now()));
}

void CommitConfirmer::back_off(ConfirmationWait& wait) const {
  wait.retry_at = now() + helper_retry_delay(wait.attempts++);
}

void CommitConfirmer::progress() {
  for (Server* server : open_servers_of(waiting_)) {
    if (server->overlap.confirmed == 0) continue;
    server->confirmation_list.unlink();
    server->pace(*server->client);
    server->resume();
  }
  for (Server* server : open_servers_of(waiting_)) {
    if (over(server->confirmation_wait.since, now(), inquiry_limit(settings_))) give_up(*server);
  }
  for (Server* helper : open_servers_of(helpers_)) {
    if (!helper->confirmation || !served_by(*helper).empty()) continue;
    host_.send_cancel(*helper);  // a backend that waits for a standby does not notice a closed connection
    helper->close("no client waits for its confirmation");
  }
  for (Server* server : open_servers_of(waiting_)) {
    if (now() >= server->confirmation_wait.retry_at && !has_running_helper(*server)) find_helper(*server);
  }
}

void CommitConfirmer::find_helper(Server& server) {
  Pool& pool = *server.pool;
  const auto found = std::ranges::find_if(pool.idle, [&](const Server& each) { return is_usable(each, server); });
  if (found != pool.idle.end()) return start(*found);
  if (std::ranges::any_of(open_servers_of(helpers_), [&](const Server* each) { return is_beside(*each, server); }))
    return;
  for (Server& each : waiting_) {
    if (is_beside(each, server)) back_off(each.confirmation_wait);
  }
  Server& helper = use<Connector>().add_server(pool);
  helper.beyond_limits = true;
  helper.member = server.member;
  helpers_.push_back(helper);
  host_.connect(helper);
}

bool CommitConfirmer::takes(Server& server) {
  const bool needed =
      std::ranges::any_of(open_servers_of(waiting_), [&](const Server* each) { return is_usable(server, *each); });
  if (needed && !has_running_helper(server)) {
    start(server);
    return true;
  }
  if (server.beyond_limits) server.close("it was opened to confirm a canceled commit");
  return server.beyond_limits;
}

void CommitConfirmer::start(Server& helper) {
  std::string pids;
  for (Server* server : open_servers_of(waiting_)) {
    if (!is_beside(helper, *server) || server->overlap.confirmed != 0) continue;
    ConfirmationWait& wait = server->confirmation_wait;
    wait.helper = helper.id;
    wait.covered = server->held.size();
    back_off(wait);
    pids += (pids.empty() ? "" : ",") + std::to_string(server->key.pid);
  }
  helper.confirmation = std::make_unique<ConfirmationQuery>();
  if (!helper.confirmation_list.is_linked()) helpers_.push_back(helper);
  helper.start_query(InternalQuery::confirmation, backends_query(pids));
}

void CommitConfirmer::read(Server& helper, const wire::Message& message) {
  ConfirmationQuery& query = *helper.confirmation;
  if (is_error_or_warning(message)) query.failed = true;
  if (message.type != wire::backend::data_row) return;
  const auto row = wire::parse_data_row(message.body);
  if (row && row->size() == 1 && (*row)[0])
    query.values.emplace_back(*(*row)[0]);
  else
    query.failed = true;
}

bool CommitConfirmer::answered(Server& helper) {
  const ConfirmationQuery query = std::exchange(*helper.confirmation, {.commits = true, .values = {}});
  if (query.failed || query.values.size() < (query.commits ? 1U : 2U)) {
    helper.close("could not confirm a canceled commit");
    return false;
  }
  if (!query.commits && match_backends(helper, query.values)) {
    helper.start_query(InternalQuery::confirmation, kSynchronousCommit);
    return false;
  }
  for (Server* server : served_by(helper)) {
    server->overlap.confirmed = server->confirmation_wait.covered;
    server->confirmation_wait.helper = 0;
  }
  helper.confirmation.reset();
  if (!helper.beyond_limits) helper.confirmation_list.unlink();
  return true;
}

// Drops the servers whose backends are not on the helper's PostgreSQL. True: the others need a synchronous commit.
bool CommitConfirmer::match_backends(Server& helper, const std::vector<std::string>& values) {
  const bool waits_for_standby = !values[0].empty() && values[1] != "t";
  for (Server* server : served_by(helper)) {
    if (std::find(values.begin() + 2, values.end(), std::to_string(server->key.pid)) != values.end()) continue;
    if (server->key.pid > kLastBackendPid) {  // behind another pooler, whose primary can change unseen
      if (waits_for_standby) give_up(*server);
      continue;
    }
    server->confirmation_wait.helper = 0;
    helper.close_later("it did not find the backend of a canceled commit");
  }
  return waits_for_standby && !served_by(helper).empty();
}

void CommitConfirmer::give_up(Server& server) {
  server.confirmation_list.unlink();
  server.client->close(kUnconfirmed);
}

}  // namespace pgdba::pool
