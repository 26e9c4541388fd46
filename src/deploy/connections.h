// How clients connect to the PostgreSQL servers and poolers of a cluster.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "net/pq.h"

namespace pgdba::deploy {

using Variables = std::vector<std::pair<std::string, std::string>>;
using DnsNames = std::map<std::string, std::string>;  // by IP address

// The superuser's connection to one member.
struct ConnectionInfo {
  std::string member;
  net::PgTarget target;
  std::string psql;    // the equivalent psql command, without further options
  std::string closed;  // why it need not be tried; empty: try
};

struct Url {
  std::string psql;  // a command to paste
  std::string libpq;
  std::string jdbc;
};

struct Urls : Url {       // lists all nodes in one URL
  Url pooler;             // empty: external
  std::string pooler_ro;  // libpq's, of a replica

  std::string passfile;  // empty: external
};

struct Connections {
  std::vector<net::PgTarget> members, poolers;  // as the superuser; all have the same passfile and TLS settings
  Variables extra_variables{};
  DnsNames dns_names{};  // for what is printed; pgdba itself connects to the addresses

  [[nodiscard]] Connections for_clients() const;  // with the DNS names in place of the addresses
  [[nodiscard]] Urls urls(const std::string& user = "postgres", const std::string& database = "postgres") const;
  [[nodiscard]] Variables libpq_variables() const;  // addresses, passfile and TLS; requires a member
};

// If a host is replaced, all targets with a CA get verify-full, so that a wrong DNS answer cannot redirect a client.
[[nodiscard]] std::vector<net::PgTarget> with_dns_names(std::vector<net::PgTarget> targets, const DnsNames& names);

// A libpq URL with timeouts, and with placeholders for the user and the database. Requires a pooler.
[[nodiscard]] std::string application_url(const std::vector<net::PgTarget>& poolers);

struct PsqlLaunch {
  Connections connections;
  std::string bin_dir{};  // empty: search PATH
  int pg_major = 0;
  std::string warning{};  // for an interactive session
};

}  // namespace pgdba::deploy
