#include "deploy/connections.h"

#include <fmt/format.h>

#include "base/text.h"
#include "deploy/server/node_file.h"

namespace pgdba::deploy {

namespace {

std::string address_list(const std::vector<net::PgTarget>& targets) {
  std::vector<std::string> addresses;
  for (const net::PgTarget& target : targets) addresses.push_back(node::host_port(target.host, target.port));
  return join(addresses, ",");
}

}  // namespace

Urls Connections::urls() const {
  Urls out;
  if (members.empty()) return out;
  const net::PgTarget& first = members.front();
  const std::string tls =
      first.sslrootcert.empty() ? "" : fmt::format("&sslmode={}&sslrootcert={}", first.sslmode, first.sslrootcert);
  out.passfile = first.passfile;
  out.libpq = fmt::format("postgresql://postgres@{}/postgres?target_session_attrs=read-write&connect_timeout=3{}",
                          address_list(members), tls);
  out.jdbc = fmt::format("jdbc:postgresql://{}/postgres?user=postgres&targetServerType=primary&connectTimeout=3{}",
                         address_list(members), tls);
  out.psql = fmt::format("psql '{}'", out.libpq);
  if (poolers.empty()) return out;
  const std::string base = fmt::format("postgresql://postgres@{}/postgres", address_list(poolers));
  out.pooler.libpq = tls.empty() ? base : base + "?" + tls.substr(1);
  out.pooler.jdbc = fmt::format("jdbc:postgresql://{}/postgres?user=postgres{}", address_list(poolers), tls);
  out.pooler.psql =
      fmt::format("PGPASSFILE={} psql {}", out.passfile, tls.empty() ? base : "'" + out.pooler.libpq + "'");
  out.pooler_ro = base + "_ro?target_session_attrs=any" + tls;
  return out;
}

Variables Connections::libpq_variables() const {
  std::vector<std::string> hosts, ports;
  for (const net::PgTarget& member : members) {
    hosts.push_back(member.host);
    ports.push_back(std::to_string(member.port));
  }
  Variables out = {{"PGHOST", join(hosts, ",")}, {"PGPORT", join(ports, ",")}};
  const net::PgTarget& first = members.front();
  if (!first.passfile.empty()) out.emplace_back("PGPASSFILE", first.passfile);
  if (!first.sslrootcert.empty())
    out.insert(out.end(), {{"PGSSLMODE", first.sslmode}, {"PGSSLROOTCERT", first.sslrootcert}});
  return out;
}

}  // namespace pgdba::deploy
