#include "pool/pools/login_failures.h"

#include <algorithm>

namespace pgdba::pool {

bool is_from_hba(const Failure& failure) {  // NOLOGIN has the same code
  return failure.sqlstate == "28000" && failure.text.find("pg_hba.conf") != std::string::npos;
}

bool may_be_failover(const Pool& pool, const Failure& failure) {
  return pool.database->route != Route::fixed &&
         (!failure.from_server || failure.of_replica || failure.sqlstate.starts_with("57P") || is_from_hba(failure));
}

bool delays_retry(const Pool& pool) {
  if (!pool.failure) return false;
  const bool soon = pool.database->route != Route::fixed || pool.failure->transient;
  Micros retry = soon ? pool.context->settings.cluster_login_retry : pool.context->settings.server_login_retry;
  if (pool.failure->sqlstate == "53300")
    retry = std::min<Micros>(retry, 1s);  // another pool's server may be idle by then
  return pool.context->now - pool.failure->at < retry.count();
}

bool fails_fast(const Pool& pool) {
  return pool.failure && pool.failure->from_server && !is_member_pool(pool) && !may_be_failover(pool, *pool.failure) &&
         pool.failure->sqlstate != "57P03" && pool.failure->sqlstate != "53300" && pool.servers == pool.connecting &&
         pool.context->now - pool.failure->at < pool.context->settings.server_login_retry.count();
}

void fail_fast(Client& client) {
  const std::string text =
      "server login has been failing, cached error: " + client.pool->failure->text + " (server_login_retry)";
  client.close({.text = text});
}

size_t credentials_hash(const Pool& pool, Directory& directory) {
  const Credentials shown = directory.credentials(pool);
  return std::hash<std::string>{}(shown.secret.reveal() + (shown.keys ? shown.keys->challenge.salt : "")) | 1;
}

void forget_outdated_failure(Pool& pool, Directory& directory) {
  if (pool.failure && pool.failure->credentials != 0 && pool.failure->credentials != credentials_hash(pool, directory))
    pool.failure.reset();
}

}  // namespace pgdba::pool
