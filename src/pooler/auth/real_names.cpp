// A database that exists under its own name wins over a "*_suffix" entry: clients of a real sales_ro must not read
// sales.
//
// Each login under such a name asks the server first, as auth_user in auth_dbname. Where no server answers, the last
// answer holds. Invariant: a client stays with the database that it has logged in to, or is told that its name has
// another meaning now.
#include "net/log.h"
#include "pooler/auth/directory.h"

namespace pgdba::pooler {

// True: the login waits for name_answered().
bool ClientDirectory::ask_whether_real(pool::Client& client, std::string_view name) {
  // Two columns, so that the answer reads like that of auth_query.
  constexpr std::string_view kQuestion =
      "SELECT datname, '' FROM pg_catalog.pg_database WHERE datname OPERATOR(pg_catalog.=) $1";
  const Found rule = by_suffix(name);
  if (rule.conf == nullptr || rule.conf->dbname || name.size() > conf::kMaxDatabaseName) return false;
  if (conf::find_database(loaded_->config, name) != nullptr) return false;
  const conf::PoolRules rules = conf::pool_rules(loaded_->config, *rule.conf, name, client.user_name);
  if (rules.auth_user.empty() || rules.auth_dbname.empty()) return false;
  const pool::Core& core = worker_->core();
  // While nobody leads, the servers that the suffix leads to know it as well.
  for (const std::string& where : {rules.auth_dbname, rules.auth_dbname + rule.conf->name.substr(1)}) {
    pool::Database* asked = database(where);
    if (asked == nullptr || core.disabled(asked->name) || core.paused(asked->name)) continue;
    if (!core.is_open(asked->route) && !uses_any_member(*asked)) continue;
    ask(client, *asked, rules.auth_user, kQuestion, {.database = std::string(name)});
    return true;
  }
  return false;
}

// `real` is empty where no server has answered.
void ClientDirectory::name_answered(pool::Client* own, const Question& question, std::optional<bool> real) {
  worker_->after_own(own, question.waiting, [this, name = question.database, real](pool::Client& client) {
    if (real) note_real(name, *real);
    Lookup found = find_secret(client, name, client.user_name);
    if (!found.pending) worker_->core().secret_found(client, std::move(found.secret));
  });
}

void ClientDirectory::note_real(const std::string& name, bool real) {
  if (real == is_real(name)) return;
  if (real)
    real_names_.insert(name);
  else
    real_names_.erase(name);
  const std::string why =
      "database configuration changed: a database \"" + name + (real ? "\" exists now" : "\" no longer exists");
  const auto known = databases_.find(name);
  if (known == databases_.end()) return;
  log::info("pooler", "{}", why);
  Entry& entry = *known->second;
  worker_->core().close_clients(entry.database, {.sqlstate = "57P01", .text = why + "; connect again"});
  const Found found = find_entry(name);
  entry.conf = found.conf;
  if (found.conf != nullptr) entry.database = make_database(found, name);
  for (const auto& pool : worker_->core().pools()) {
    if (pool->database == &entry.database)
      pool->welcome.known = false;  // what a standby has said at login is wrong for a primary
  }
  settle_servers(entry);
}

}  // namespace pgdba::pooler
