// Where the servers are: hosts in turn, or the members of the cluster by their role.
#include "pooler/auth/directory.h"

#include <algorithm>
#include <chrono>

#include "conf/pooler_rules.h"
#include "net/log.h"
#include "pool/servers/cluster_state.h"

namespace pgdba::pooler {

Result<Target> ClientDirectory::target_of(const pool::Pool& pool, bool advances) {
  if (const auto lookup = member_databases_.find(pool.database->name); lookup != member_databases_.end()) return candidate_target(lookup->second.member);
  auto found = databases_.find(pool.database->name);
  if (found == databases_.end() || found->second->conf == nullptr) return fail(Errc::not_found, "database removed: \"" + pool.database->name + "\" is no longer configured");
  Entry& entry = *found->second;
  const auto& former = entry.former_users;
  if (entry.conf->user && pool.user != *entry.conf->user && std::find(former.begin(), former.end(), pool.user) != former.end()) {
    return fail(Errc::not_found, "the user of database \"" + pool.database->name + "\" has changed: connect again");
  }
  if (pool.database->route != pool::Route::fixed) return cluster_target(pool, entry, advances);
  const auto& hosts = entry.conf->hosts;
  if (hosts.empty()) return Target{.host = "/var/run/postgresql", .port = entry.conf->port, .member = {}, .term = 0};
  if (entry.conf->load_balance_hosts == conf::LoadBalanceHosts::disable) {
    // One host for all, until it fails.
    if (pool.failure && pool.failure->at > entry.failed_at) {
      entry.failed_at = pool.failure->at;
      ++entry.next_host;
    }
    return Target{.host = hosts[entry.next_host % hosts.size()], .port = entry.conf->port, .member = {}, .term = 0};
  }
  return Target{.host = hosts[(advances ? entry.next_host++ : entry.next_host) % hosts.size()], .port = entry.conf->port, .member = {}, .term = 0};
}

std::string ClientDirectory::next_address(const pool::Pool& pool, const std::string& member) {
  const Result<Target> target = member.empty() ? target_of(pool, false) : candidate_target(member);
  return target ? target->address() : std::string();
}

std::vector<const ClusterMember*> ClientDirectory::members_for(pool::Route route, const Entry& entry, int slack) const {
  std::vector<const ClusterMember*> out;
  const ClusterMember* leader = nullptr;
  for (const ClusterMember& member : news_.members) {
    if (member.host.empty()) continue;
    if (member.leader) leader = &member;
    else if (route != pool::Route::primary && member.running &&
             (!entry.conf->max_lag || (member.lag_bytes >= 0 && member.lag_bytes <= *entry.conf->max_lag * slack))) out.push_back(&member);
  }
  // Without a replica that is near enough, reads go to the primary: stale answers would be worse.
  if (leader != nullptr && (route != pool::Route::replica || (out.empty() && entry.database.primary_fallback))) out.push_back(leader);
  return out;
}

// Connections for reads stay where they are for an hour; the replica at their other end may lead by now, or be far behind. A
// member says where it is about once a second, so a busy primary makes it look behind: there is twice the lag's room before
// what works is given up.
void ClientDirectory::retire_readers() {
  for (const pool::Route route : {pool::Route::replica, pool::Route::any}) {
    std::map<std::string_view, std::vector<const ClusterMember*>> by_database;
    auto keep = [&](const pool::Server& server) {
      const std::string& database = server.pool->database->name;
      auto found = databases_.find(database);
      if (found == databases_.end() || found->second->conf == nullptr) return true;
      auto [at, is_new] = by_database.try_emplace(database);
      if (is_new) at->second = members_for(route, *found->second, 2);
      if (server.member == news_.leader && found->second->database.primary_fallback && server.pool->readers.uses_leader_until > worker_->core().now()) return true;
      if (at->second.empty()) return true;
      return std::ranges::any_of(at->second, [&](const ClusterMember* member) { return member->name == server.member; });
    };
    worker_->core().retire(route, keep, "the cluster has changed");
  }
}

// A silent member closes no connection, so its readers would wait for a TCP timeout. A client to which recovery does not apply keeps its
// server, which may still work.
void ClientDirectory::abandon_lost_members() {
  pool::Core& core = worker_->core();
  if (news_.leader.empty() || !news_.trouble.empty() || core.now() >= news_.fresh_until_us) return;
  const auto is_lost = [&](const std::string& name) {
    const auto member = std::ranges::find(news_.members, name, &ClusterMember::name);
    // A replaced primary is fenced before its key expires.
    return member == news_.members.end() || (member->role == "primary" && !member->running);
  };
  std::vector<pool::Server*> lost;
  for (const auto& pool : core.pools()) {
    if (pool->database->route != pool::Route::replica && pool->database->route != pool::Route::any) continue;
    for (pool::ServerList* list : {&pool->arriving, &pool->busy, &pool->assigned}) {
      for (pool::Server& server : *list) {
        if (!server.member.empty() && server.member != news_.leader && is_lost(server.member)) lost.push_back(&server);
      }
    }
  }
  constexpr std::string_view kReason = "its member has left the cluster";
  for (pool::Server* server : lost) {
    if (server->closing()) continue;
    // During these internal queries the client's request has not been sent, and returns to the queue.
    const bool unused = server->client == nullptr || server->internal_query == pool::InternalQuery::login || server->internal_query == pool::InternalQuery::position;
    if (unused) core.close_server(*server, kReason);
    else core.interrupt(*server, kReason);
  }
}

pool::ReadMembers ClientDirectory::read_members(const pool::Pool& pool) {
  pool::ReadMembers members;
  if (pool.database->route == pool::Route::primary) return {.preferred = replicas_for_routing(), .tolerated = {}, .leader = news_.leader};
  const auto found = databases_.find(pool.database->name);
  if (found == databases_.end() || found->second->conf == nullptr) return members;
  for (const ClusterMember* member : members_for(pool.database->route, *found->second, 1)) members.preferred.push_back(member->name);
  for (const ClusterMember* member : members_for(pool.database->route, *found->second, 2)) members.tolerated.push_back(member->name);
  // The primary stands in while replicas are between the two limits.
  members.tolerated.insert(members.tolerated.end(), members.preferred.begin(), members.preferred.end());
  for (const ClusterMember& member : news_.members) {
    if (member.leader && !member.host.empty() && !news_.unreachable && pool.database->primary_fallback) members.leader = member.name;
  }
  return members;
}

// Where a database with a role leads just now.
Result<Target> ClientDirectory::cluster_target(const pool::Pool& pool, const Entry& entry, bool advances) {
  const pool::Route route = pool.database->route;
  const std::vector<const ClusterMember*> members = members_for(route, entry, 1);
  if (members.empty()) return fail(Errc::unavailable, "no known cluster member matches the role of this database");
  const ClusterMember* chosen = route == pool::Route::primary ? members.back() : members[(advances ? next_replica_++ : next_replica_) % members.size()];
  // A replica does not publish whether it blocks clients, so the leader decides on a login that pg_hba.conf has rejected.
  if (pool.failure && (pool.failure->sqlstate == "28000" || pool.failure->of_replica) && admits_clients(news_.leader) != false) {
    if (const auto leader = members_for(pool::Route::primary, entry, 1); !leader.empty()) chosen = leader.back();
  }
  return Target{.host = chosen->host, .port = chosen->port, .member = chosen->name,
                .term = route == pool::Route::primary ? news_.leadership() : 0};
}

Result<Target> ClientDirectory::candidate_target(const std::string& name) const {
  const auto member = std::ranges::find(news_.members, name, &ClusterMember::name);
  if (member == news_.members.end() || member->host.empty()) return fail(Errc::unavailable, "no address of " + name + " is known");
  return Target{.host = member->host, .port = member->port, .member = name, .term = news_.leadership()};
}

std::optional<bool> ClientDirectory::admits_clients(const std::string& name) {
  const auto member = std::ranges::find(news_.members, name, &ClusterMember::name);
  if (member == news_.members.end() || !member->leader || !member->running) return false;
  return member->admits_clients;
}

void ClientDirectory::apply(const ClusterNews& news) {
  const bool moved = news.leadership() != news_.leadership();
  news_ = news;
  crashes_.update(news.members);
  if (news.access != nullptr) resume_logins();
  bool leader_known = false;
  for (const ClusterMember& member : news.members) leader_known = leader_known || (member.leader && !member.host.empty());
  const pool::ClusterState state{.known = news.known, .leader_reachable = leader_known, .any_member = !news.members.empty(),
                                 .switching = news.switching, .number = news.leadership(), .fresh_until = news.fresh_until_us,
                                 .leader = news.leader, .candidate = news.candidate, .upgrade_until = news.upgrade_until_us,
                                 .standby = news.standby, .superseded = news.superseded, .unreachable = news.unreachable};
  const pool::RouteState readers = pool::reader_route(state);
  pool::Core& core = worker_->core();
  if (moved) log::info("pooler", "the {} is {} term={}", news.standby ? "standby leader" : "primary", news.leader.empty() ? "not known" : news.leader, news.term);
  const pool::RouteState before = core.route(pool::Route::primary);
  core.set_route(pool::Route::primary, pool::primary_route(state, settings_.rules));
  note_change(before, moved);
  core.set_route(pool::Route::replica, readers);
  core.set_route(pool::Route::any, readers);
  retire_readers();
  abandon_lost_members();
  redirect_lookups();
  if (!questions_.empty() && !core.is_open(pool::Route::primary)) answer_from_memory();
}

void ClientDirectory::note_change(const pool::RouteState& before, bool moved) {
  pool::Core& core = worker_->core();
  const bool open = core.is_open(pool::Route::primary);
  const bool stale = before.open && before.fresh_until != 0 && core.now() > before.fresh_until;
  if (closed_since_ == 0 && stale) closed_since_ = before.fresh_until;
  if (closed_since_ == 0 && !open) closed_since_ = core.now();
  if (!open) return;
  if (moved || closed_since_ != 0) {
    change_.at = std::chrono::duration_cast<std::chrono::microseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
    change_.held_us = closed_since_ == 0 ? 0 : core.now() - closed_since_;
  }
  if (closed_since_ != 0) closed_before_ += core.now() - closed_since_;
  closed_since_ = 0;
}

int64_t ClientDirectory::closed_us() const {
  pool::Core& core = worker_->core();
  const pool::RouteState& now = core.route(pool::Route::primary);
  const bool stale = now.open && now.fresh_until != 0 && core.now() > now.fresh_until;
  const int64_t since = closed_since_ == 0 && stale ? now.fresh_until : closed_since_;
  return closed_before_ + (since == 0 ? 0 : core.now() - since);
}

std::string ClientDirectory::verify_query(const pool::Pool& pool) {
  // A fixed host can be the primary of a cluster, whose transaction ID boundaries recovery needs.
  const bool recovers = pool.database->transaction_recovery.value_or(settings_.transaction_recovery) != pool::RecoveryMode::off;
  if (pool.database->route == pool::Route::fixed && !recovers) return {};
  return std::string(pool::verify_sql());
}

std::string ClientDirectory::verify_result(const pool::Server& server, const std::vector<std::optional<std::string>>& row) {
  if (server.pool->database->route == pool::Route::fixed) return {};
  return pool::verify_server(server, row, {.system_identifier = news_.system_identifier, .number = news_.leadership(), .term = news_.term,
                                    .own_term = news_.own_term, .standby = news_.standby});
}

}  // namespace pgdba::pooler
