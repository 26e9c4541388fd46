#include "local/pooler_files.h"

#include <fmt/format.h>

#include <vector>

#include "base/text.h"
#include "os/files.h"

namespace pgdba::local {

std::string pooler_ini_text(const ClusterFile& cluster) {
  std::vector<std::string> etcd;
  for (const auto& member : cluster.etcd) etcd.push_back(fmt::format("127.0.0.1:{}", member.client_port));
  return fmt::format(
      R"(; Written by `pgdba up`, and again at each `up`: put your changes in {2}/{6}.
; PgBouncer settings. "role", "max_lag" and settings that begin with "cluster" or "failover" are pgdba extensions.
[databases]
; Routes every database to the current primary. Transactions wait while there is no primary.
* = role=primary
; NAME_ro routes to database NAME on a replica within max_lag, or on the primary if there is no such replica.
; A database whose real name ends in _ro matches the entry above.
*_ro = role=replica max_lag=16MB

[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {0}
unix_socket_dir =
pool_mode = transaction
default_pool_size = 20
max_client_conn = 1000
max_prepared_statements = 200
query_wait_timeout = 120
; Sent by libpq's multi-host programs and by JDBC
ignore_startup_parameters = extra_float_digits

; Clients log in with their PostgreSQL passwords. {1} looks them up, which requires a database that always exists.
auth_type = scram-sha-256
auth_file = {2}/userlist.txt
; Created at the first start. Gives nonexistent users salts that stay constant, like real salts.
auth_seed_file = {2}/salt.seed
auth_user = {1}
auth_dbname = postgres
auth_query = SELECT uname, phash FROM pgdba.user_lookup($1)
admin_users = {3}

cluster_dcs = etcd://{4}
cluster_scope = {5}
cluster_namespace = /service/
{7}
%include {2}/{6}
)",
      cluster.pooler_port, kPoolerUser, cluster.pooler_folder(), kSuperuser, join(etcd, ","), cluster.name, kOwnIni,
      cluster.monitoring ? fmt::format("\n; For Prometheus\nhttp_listen = 127.0.0.1:{}\n", cluster.monitoring->pooler_port) : "");
}

std::string own_ini_text(const std::vector<std::string>& databases) {
  std::string out =
      R"(; Your settings. They override pooler.ini, and `pgdba up` never overwrites this file.
; Changes take effect when the pooler starts: `pgdba stop pooler`, then `pgdba start pooler`.

; Settings, before the first section header:
; default_pool_size = 50

[databases]
; reports = dbname=sales role=replica pool_size=5
)";
  for (const std::string& line : databases) out += line + "\n";
  return out;
}

std::vector<std::string> added_databases(std::string_view ini) {
  std::vector<std::string> out;
  bool databases = false;
  for (const std::string& line : split(ini, '\n')) {
    const std::string_view text = trim(line);
    if (text.starts_with('[')) databases = text == "[databases]";
    const bool ours = text.starts_with("* =") || text.starts_with("*_ro =");
    if (databases && !ours && !text.empty() && text.find_first_of("[;#") != 0) out.emplace_back(text);
  }
  return out;
}

std::string userlist_text(const Secrets& secrets) {
  const auto line = [](const char* user, const Secret& password) {
    return fmt::format("\"{}\" \"{}\"\n", user, join(split(password.reveal(), '"'), "\"\""));
  };
  return line(kPoolerUser, secrets.pooler) + line(kSuperuser, secrets.superuser);
}

Spec pooler_spec(const ClusterFile& cluster) {
  Spec spec;
  spec.name = kPooler;
  spec.argv = {"self", "pooler", cluster.pooler_ini()};
  spec.folder = cluster.pooler_folder();
  spec.log = cluster.root + "/log/pooler.log";
  return spec;
}

Result<void> write_pooler_files(const ClusterFile& cluster, const Secrets& secrets) {
  if (cluster.pooler_port == 0) return {};
  if (auto done = os::make_private_folder(cluster.pooler_folder()); !done) return done;
  if (auto done = os::write_atomic(cluster.pooler_folder() + "/userlist.txt", userlist_text(secrets)); !done) return done;
  const std::string own = cluster.pooler_folder() + "/" + std::string(kOwnIni);
  if (!os::exists(own)) {
    // Earlier versions had no such file, and said to add lines to the one that is written anew now.
    const auto before = os::read_file(cluster.pooler_ini());
    if (auto done = os::write_atomic(own, own_ini_text(before ? added_databases(*before) : std::vector<std::string>{})); !done) return done;
  }
  return os::write_atomic(cluster.pooler_ini(), pooler_ini_text(cluster));
}

}  // namespace pgdba::local
