// What nobody uses any more: empty pools, and databases that "*" made.
#include <algorithm>
#include <fmt/format.h>

#include "net/log.h"
#include "pooler/auth/directory.h"

namespace pgdba::pooler {

namespace {

constexpr pool::TimePoint kSweep = 1'000'000;
constexpr size_t kMostUnused = 1000;  // "*" makes a database of any name, also for who does not get in

}  // namespace

void ClientDirectory::drop_unused(pool::TimePoint now) {
  if (now - swept_at_ < kSweep) return;
  swept_at_ = now;
  const conf::PoolerSettings& settings = loaded_->config.settings;
  pool::Core& core = worker_->core();
  std::vector<std::pair<pool::Pool*, std::string>> late;  // and what the log says when it has gone
  std::unordered_map<const pool::Database*, bool> used;
  for (const auto& pool : core.pools()) {
    if (pool->clients != 0 || pool->servers != 0) {
      empty_since_.erase(pool.get());
      used[pool->database] = true;
      continue;
    }
    const pool::TimePoint since = empty_since_.try_emplace(pool.get(), now).first->second;
    if (settings.pool_idle_timeout.count() == 0 || now - since <= settings.pool_idle_timeout.count()) continue;
    late.emplace_back(pool.get(), fmt::format("cleaning up idle pool for user {} on db {} because: pool idle timeout (age= {}s)", pool->user,
                                              pool->database->name, (now - since) / 1'000'000));
  }
  std::vector<std::string> gone;
  std::vector<std::pair<pool::TimePoint, std::string>> unused;
  for (auto& [name, entry] : databases_) {
    if (!entry->database.automatic) continue;
    if (used.contains(&entry->database)) {
      entry->used_at = now;
    } else if (settings.autodb_idle_timeout.count() > 0 && now - entry->used_at > settings.autodb_idle_timeout.count()) {
      log::warning("pooler", "dropping database '{}' as it does not exist anymore or inactive auto-database: not used for {} s", name,
                   settings.autodb_idle_timeout.count() / 1'000'000);
      gone.push_back(name);
    } else if (databases_.size() > kMostUnused) {
      unused.emplace_back(entry->used_at, name);
    }
  }
  if (unused.size() > kMostUnused) {
    std::ranges::sort(unused);
    unused.resize(unused.size() - kMostUnused);
    log::warning("pooler", "too many unused auto-databases, dropping {}; the last one: db = {}", unused.size(), unused.back().second);
    for (auto& [since, name] : unused) gone.push_back(std::move(name));
  }
  for (const std::string& name : gone) {
    for (const auto& pool : core.pools()) {
      const bool known = std::ranges::any_of(late, [&](const auto& each) { return each.first == pool.get(); });
      if (pool->database->entry() == name && !known) late.emplace_back(pool.get(), "");
    }
  }
  for (const auto& [pool, line] : late) {
    if (!core.drop_pool(*pool)) continue;
    empty_since_.erase(pool);
    if (!line.empty()) log::info("pooler", "{}", line);
  }
  for (const std::string& name : gone) {
    auto found = databases_.find(name);
    bool has_pool = false;
    for (const auto& pool : core.pools()) has_pool = has_pool || pool->database->entry() == name;
    if (has_pool) continue;
    std::erase_if(member_databases_, [&](const auto& each) { return each.second.database.home == name; });
    databases_.erase(found);
  }
}

pool::Pool* ClientDirectory::pool_of(const std::string& name, const std::string& user) {
  pool::Core& core = worker_->core();
  if (pool::Pool* known = core.find_pool(name, user)) return known;
  pool::Database* made = database(name);
  return made == nullptr ? nullptr : &core.pool_for(*made, user, settings_of(user));
}

const conf::DatabaseEntry* ClientDirectory::entry_in_use(const std::string& name) const {
  const auto found = databases_.find(name);
  return found == databases_.end() ? nullptr : found->second->conf;
}

bool ClientDirectory::is_current(const pool::Server& server, const pool::Pool& pool) const {
  if (member_databases_.contains(pool.database->name)) return server.config == loaded_->number;
  auto found = databases_.find(pool.database->name);
  return found != databases_.end() && server.config >= found->second->changed_in;
}

}  // namespace pgdba::pooler
