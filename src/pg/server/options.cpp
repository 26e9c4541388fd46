// The settings of a Server that a reload or the dynamic configuration can change.
#include "pg/server/programs.h"
#include "pg/server/server.h"

namespace pgdba::pg {

void Server::set_options(Settings from) {
  for (auto fixed : {&Settings::name, &Settings::cluster_name, &Settings::bin_dir, &Settings::config_dir,
                     &Settings::log_file, &Settings::database, &Settings::pgpass})
    from.*fixed = settings_.*fixed;
  for (auto login : {&Settings::superuser, &Settings::replication, &Settings::rewind}) from.*login = settings_.*login;
  from.layout = settings_.layout;
  from.pooler = settings_.pooler;
  from.use_peer = settings_.use_peer;
  settings_ = from;  // a move would invalidate views of the fixed strings
}

Result<void> Server::set_start_options(const Settings& from) {
  auto found = find_member_install(settings_.layout, from.bin_dir);
  if (!found) return std::unexpected(found.error());
  install_ = *found;
  settings_.bin_dir = from.bin_dir;
  settings_.database = from.database;
  for (auto login : {&Settings::superuser, &Settings::replication, &Settings::rewind})
    (settings_.*login).options = (from.*login).options;
  return {};
}

}  // namespace pgdba::pg
