#include "deploy/config/pooler_files.h"

#include <fmt/format.h>

#include <vector>

#include "base/text.h"
#include "deploy/config/node_files.h"
#include "os/files.h"

namespace pgdba::deploy {

std::string pooler_ini_text(const ClusterFile& cluster) {
  PoolerIniConfig config;
  config.listen_addr = "127.0.0.1";
  config.listen_port = cluster.pooler_port;
  if (cluster.monitoring) config.http_listen = fmt::format("127.0.0.1:{}", cluster.monitoring->pooler_port);
  config.auth_file = cluster.pooler_folder() + "/userlist.txt";
  config.auth_seed_file = cluster.pooler_folder() + "/salt.seed";
  config.include = fmt::format("{}/{}", cluster.pooler_folder(), kOwnIni);
  if (cluster.retry_transactions) config.transaction_recovery = "retry";
  if (cluster.current_reads) config.max_staleness = "auto";
  return generate_pooler_ini(common_config(cluster), config);
}

std::string own_ini_text(const std::vector<std::string>& databases) {
  std::string out =
      R"(; Your settings. They override pooler.ini, and `pgdba up` never overwrites this file.
; Changes take effect on RELOAD, or when the pooler starts: `pgdba stop pooler`, then `pgdba start pooler`.

; Settings go before the first section header. A [pgbouncer] header would reset those of pooler.ini.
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

}  // namespace pgdba::deploy
