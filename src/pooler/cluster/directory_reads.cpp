// The replicas of routed reads, and the copies of database entries that lead to them.
#include <fmt/format.h>

#include <algorithm>

#include "pooler/auth/directory.h"

namespace pgdba::pooler {

namespace {

pool::Database copy_for_replica(const pool::Database& home, std::string name, const std::string& member) {
  pool::Database copy = home;
  copy.name = std::move(name);
  copy.home = home.name;
  copy.member = member;
  copy.route = pool::Route::replica;
  copy.min_pool_size = 0;
  return copy;
}

}  // namespace

// A commit that a member of the sync set shows is less likely to be discarded by a failover.
std::vector<std::string> ClientDirectory::replicas_for_routing() const {
  const bool has_sync_set = std::ranges::any_of(news_.members, &ClusterMember::synchronous);
  std::vector<std::string> names;
  for (const ClusterMember& member : news_.members) {
    if (!member.leader && member.running && !member.host.empty() && (member.synchronous || !has_sync_set))
      names.push_back(member.name);
  }
  return names;
}

pool::Database& ClientDirectory::member_database(pool::Database& home, const std::string& member) {
  const std::string name = fmt::format("{}{}/{}", kReadsDatabasePrefix, member, home.name);
  MemberDatabase& entry = member_databases_[name];
  entry = {copy_for_replica(home, name, member), member};
  return entry.database;
}

void ClientDirectory::reload_read_databases() {
  for (auto& [name, entry] : member_databases_) {
    if (const auto home = databases_.find(entry.database.home); home != databases_.end())
      entry.database = copy_for_replica(home->second->database, name, entry.member);
  }
}

uint32_t ClientDirectory::timeline_of(const std::string& member) {
  const auto found = std::ranges::find(news_.members, member, &ClusterMember::name);
  return found != news_.members.end() && found->running ? found->timeline : 0;
}

}  // namespace pgdba::pooler
