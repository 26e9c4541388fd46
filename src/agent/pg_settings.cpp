#include "agent/pg_settings.h"

#include <algorithm>

#include "agent/methods.h"
#include "base/text.h"

namespace pgdba::agent {

namespace {

pg::Login login(const conf::Login& from) {
  pg::Login to;
  to.user = from.username;
  to.password = from.password;
  to.options = from.options;
  return to;
}

std::string first_socket_directory(const conf::AgentSettings& settings) {
  auto directories = settings.postgresql.parameters.find("unix_socket_directories");
  if (directories == settings.postgresql.parameters.end()) return {};
  return std::string(trim(std::string_view(directories->second).substr(0, directories->second.find(','))));
}

}  // namespace

pg::Settings pg_settings(const conf::AgentSettings& from) {
  pg::Settings to;
  to.name = from.name;
  to.cluster_name = from.scope;
  to.layout = pg::Layout::beside(from.postgresql.data_dir, first_socket_directory(from));
  to.bin_dir = from.postgresql.bin_dir;
  to.config_dir = from.postgresql.config_dir;
  // In the agent's log directory, if there is one, so that both logs are rotated and collected together.
  to.log_file = from.log.dir.empty() ? to.layout.in_state("postgresql.log") : from.log.dir + "/postgresql.log";
  to.database = from.postgresql.database;
  to.pgpass = from.postgresql.pgpass;
  to.superuser = login(from.postgresql.superuser);
  to.replication = login(from.postgresql.replication);
  to.rewind = login(from.postgresql.rewind);
  to.create_tablespace = from.postgresql.create_tablespace;
  to.initdb_options = from.bootstrap.initdb;
  to.bootstrap_method = bootstrap_method(from);
  to.basebackup_options = from.postgresql.basebackup;
  to.rewind_options = from.postgresql.rewind_options;
  to.post_bootstrap = from.bootstrap.post_bootstrap;
  to.start_timeout = std::max<Duration>(from.postgresql.pg_ctl_timeout, 1s);  // 0 would let nothing start
  return to;
}

}  // namespace pgdba::agent
