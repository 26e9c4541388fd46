// Login lookups that the primary cannot answer. After a change of leader they are repeated. While etcd is unavailable
// and no primary is confirmed, or while the primary is unreachable, they are sent to all members, and the first result
// counts.
//
// Invariant: a login continues exactly once, however many members were queried.
#include <fmt/format.h>

#include <algorithm>

#include "pool/login/client_login.h"
#include "pooler/auth/directory.h"

namespace pgdba::pooler {

bool ClientDirectory::uses_any_member(const pool::Database& database) const {
  const pool::Core& core = worker_->core();
  if (database.route != pool::Route::primary || core.is_open(database.route)) return false;
  if (news_.trouble.empty() && !news_.unreachable) return false;
  // The entries of member_databases_ are permanent, so clients must not choose their names.
  if (database.automatic && database.name != loaded_->config.settings.auth_dbname) return false;
  return !core.paused(database.name) && !news_.members.empty();
}

// Each member has a pool of its own, so that a silent member does not block the connections to the others.
void ClientDirectory::query_all_members(pool::Client& client, const pool::Database& database, const std::string& user,
                                        std::string_view sql, const Question& question) {
  for (const ClusterMember& member : news_.members) {
    pool::Database copy = database;
    copy.name = fmt::format("{}{}/{}", kMemberDatabasePrefix, member.name, database.name);
    copy.route = pool::Route::any;
    copy.pool_size = 2;
    copy.min_pool_size = 0;
    MemberDatabase& entry = member_databases_[copy.name];
    entry = {std::move(copy), member.name};
    ask(client, entry.database, user, sql, question);
  }
}

// `own` is null if it is already closed.
void ClientDirectory::repeat_lookup(pool::Client* own, uint64_t client_id) {
  worker_->after_own(own, client_id, [this](pool::Client& client) {
    Lookup found = secret_of(client, client.login->database, client.user_name);
    if (!found.pending) worker_->core().secret_found(client, std::move(found.secret));
  });
}

// Logins whose question was on its way when the primary went away: who is known need not wait for the next one.
void ClientDirectory::answer_from_memory() {
  std::vector<pool::Client*> known;
  for (const auto& [own, question] : questions_) {
    if (own->pool->database->route == pool::Route::primary && was_answered_before(question)) known.push_back(own);
  }
  for (pool::Client* own : known) answered(*own, false, std::nullopt, "the cluster currently has no leader");
}

void ClientDirectory::redirect_lookups() {
  std::erase_if(questions_, [this](const auto& entry) {
    if (!uses_any_member(*entry.first->pool->database)) return false;
    repeat_lookup(entry.first, entry.second.waiting);
    return true;
  });
}

// A host that missed a password rotation receives the new password within seconds of its return.
bool ClientDirectory::awaits_rotated_password(const pool::Pool& pool) {
  if (!loaded_->profile.server_list || !pool.failure || pool.failure->sqlstate != "28P01") return false;
  const pool::TimePoint now = worker_->core().now();
  if (rejected_.credentials != pool.failure->credentials) rejected_ = {pool.failure->credentials, now};
  return !pool::over(rejected_.since, now, std::chrono::seconds(10));
}

// Whether the outcome of `question` decides its login. If not, this function disposes of `own`.
bool ClientDirectory::decides_login(pool::Client& own, bool closed, const Question& question, bool failed) {
  const pool::Database& database = *own.pool->database;
  if (closed && database.route == pool::Route::primary && question.leadership != news_.leadership() &&
      !was_answered_before(question)) {
    repeat_lookup(nullptr, question.waiting);
    return false;
  }
  if (closed && database.route == pool::Route::primary && !was_answered_before(question) &&
      awaits_rotated_password(*own.pool)) {
    deferred_logins_.push_back(question.waiting);
    return false;
  }
  if (!member_databases_.contains(database.name)) return true;
  const auto same_login = [&](const auto& other) { return other.second.waiting == question.waiting; };
  if (question.waiting == 0 || (failed && std::ranges::any_of(questions_, same_login))) {
    worker_->after_own(closed ? nullptr : &own, 0, [](pool::Client&) {});
    return false;
  }
  // The other queries may finish, because canceling them would close their connections.
  for (auto& other : questions_) {
    if (same_login(other)) other.second.waiting = 0;
  }
  return true;
}

}  // namespace pgdba::pooler
