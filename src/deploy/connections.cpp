#include "deploy/connections.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/host_port.h"
#include "base/text.h"

namespace pgdba::deploy {

namespace {

// docs/connect.md explains these values.
constexpr const char* kLibpqConnectTimeout = "&connect_timeout=3";
constexpr const char* kLibpqSocketTimeouts = "&tcp_user_timeout=10000&keepalives_idle=2&keepalives_interval=2";
constexpr const char* kJdbcConnectTimeout = "&connectTimeout=3";
constexpr const char* kJdbcSocketTimeout = "&socketTimeout=60";

std::string address_list(const std::vector<net::PgTarget>& targets) {
  std::vector<std::string> addresses;
  for (const net::PgTarget& target : targets) addresses.push_back(host_port(target.host, target.port));
  return join(addresses, ",");
}

// Since 42.7.11, PgJDBC spends all of `connectTimeout` on a silent server. In a fixed order, every retry would too.
const char* jdbc_host_order(const std::vector<net::PgTarget>& targets) {
  const auto elsewhere = [&](const net::PgTarget& target) { return target.host != targets.front().host; };
  return std::ranges::any_of(targets, elsewhere) ? "&loadBalanceHosts=true" : "";
}

std::string tls_parameters(const net::PgTarget& target) {
  return target.sslrootcert.empty() ? ""
                                    : fmt::format("&sslmode={}&sslrootcert={}", target.sslmode, target.sslrootcert);
}

}  // namespace

std::vector<net::PgTarget> with_dns_names(std::vector<net::PgTarget> targets, const DnsNames& names) {
  const auto has_name = [&](const net::PgTarget& target) { return names.contains(target.host); };
  if (std::ranges::none_of(targets, has_name)) return targets;
  for (net::PgTarget& target : targets) {
    if (has_name(target)) target.host = names.at(target.host);
    if (!target.sslrootcert.empty()) target.sslmode = "verify-full";
  }
  return targets;
}

Connections Connections::for_clients() const {
  return {with_dns_names(members, dns_names), with_dns_names(poolers, dns_names), extra_variables};
}

std::string application_url(const std::vector<net::PgTarget>& poolers) {
  const std::string parameters = tls_parameters(poolers.front()) + kLibpqConnectTimeout + kLibpqSocketTimeouts;
  return fmt::format("postgresql://USER@{}/DATABASE?{}", address_list(poolers), parameters.substr(1));
}

Urls Connections::urls(const std::string& user, const std::string& database) const {
  if (!dns_names.empty()) return for_clients().urls(user, database);
  Urls out;
  if (members.empty()) return out;
  std::string libpq = tls_parameters(members.front());
  std::string jdbc = libpq;
  out.passfile = members.front().passfile;
  out.libpq = fmt::format("postgresql://{}@{}/{}?target_session_attrs=read-write{}{}", user, address_list(members),
                          database, libpq, kLibpqConnectTimeout);
  out.jdbc = fmt::format("jdbc:postgresql://{}/{}?user={}&targetServerType=primary{}{}", address_list(members),
                         database, user, jdbc, kJdbcConnectTimeout);
  // A pooler on the loopback address cannot become unreachable, and its plain URL also suits drivers that reject
  // libpq's parameters.
  if (!poolers.empty() && poolers.front().host != "127.0.0.1") {
    out.libpq += kLibpqSocketTimeouts;
    out.jdbc += kJdbcSocketTimeout;
    libpq.append(kLibpqConnectTimeout).append(kLibpqSocketTimeouts);
    jdbc.append(kJdbcConnectTimeout).append(kJdbcSocketTimeout);
  }
  out.jdbc += jdbc_host_order(members);
  out.psql = fmt::format("psql '{}'", out.libpq);
  if (poolers.empty()) return out;
  const std::string base = fmt::format("postgresql://{}@{}/{}", user, address_list(poolers), database);
  out.pooler.libpq = libpq.empty() ? base : base + "?" + libpq.substr(1);
  out.pooler.jdbc = fmt::format("jdbc:postgresql://{}/{}?user={}{}", address_list(poolers), database, user, jdbc);
  out.pooler.jdbc += jdbc_host_order(poolers);
  out.pooler.psql =
      fmt::format("PGPASSFILE={} psql {}", out.passfile, libpq.empty() ? base : "'" + out.pooler.libpq + "'");
  out.pooler_ro = base + "_ro?target_session_attrs=any" + libpq;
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
