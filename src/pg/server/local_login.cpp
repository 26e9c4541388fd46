#include "pg/server/local_login.h"

#include "pg/config/ident.h"
#include "pg/config/site_trust.h"
#include "pg/server/server.h"

namespace pgdba::pg {

namespace {

// The database does not exist, or does not accept connections.
bool database_unusable(const net::PgConnection& db) {
  return db.sqlstate() == "3D000" || db.sqlstate() == "55000";
}

}  // namespace

bool is_access_refusal(const Error& error) {
  const auto says = [&](std::string_view text) { return error.text.find(text) != std::string::npos; };
  return error.code == Errc::denied || error.code == Errc::not_found ||
         says("is not currently accepting connections") || says("too many clients") ||
         says("connection slots are reserved");
}

Task<Result<void>> Server::connect(net::PgConnection& db, net::PgTarget target, BootTime deadline) {
  target.dbname = settings_.database;
  const Result<void> first = co_await db.connect(target, deadline);
  Result<void> open = first;
  if (!open && open.error().code == Errc::denied && (needs_agent_role_ || target.user == kAgentRole)) {
    target.user = target.user == kAgentRole ? settings_.superuser.user : std::string(kAgentRole);
    open = co_await db.connect(target, deadline);
  }
  std::vector<std::string> others = known_databases_;
  std::erase(others, "template1");
  others.insert(others.begin(), "template1");
  for (const std::string& name : others) {
    if (open || !database_unusable(db)) break;
    if (name == settings_.database) continue;
    target.dbname = name;
    open = co_await db.connect(target, deadline);
  }
  if (!open) co_return first;
  uses_agent_role_ = target.user == kAgentRole && target.user != settings_.superuser.user;
  other_database_ = target.dbname == settings_.database ? std::string() : target.dbname;
  co_return open;
}

bool Server::set_passwords(const Settings& from) {
  bool changed = false;
  const auto take = [&changed](auto& login, const auto& fresh) {
    if (login.user != fresh.user || login.password == fresh.password) return;
    login.password = fresh.password;
    changed = true;
  };
  take(settings_.superuser, from.superuser);
  take(settings_.replication, from.replication);
  take(settings_.rewind, from.rewind);
  take(settings_.pooler, from.pooler);
  const auto trusted = std::pair(settings_.replication.options, settings_.rewind.options);
  use_site_trust(settings_);
  changed = changed || trusted != std::pair(settings_.replication.options, settings_.rewind.options);
  return changed;
}

}  // namespace pgdba::pg
