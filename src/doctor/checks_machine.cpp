// Clocks, certificates, versions, and settings that do not fit the machine.
#include <fmt/format.h>

#include <array>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "doctor/checks.h"
#include "doctor/tables.h"

namespace pgdba::doctor {

namespace {

constexpr double kPerConnection = 5.0 * 1024 * 1024;  // of a backend that has read its catalogue

// The limit of a container is that of its control group.
constexpr std::string_view kMachine =
    "SELECT current_setting('shared_buffers') AS shared_buffers, current_setting('work_mem') AS work_mem, "
    "current_setting('max_connections') AS max_connections, "
    "(SELECT sourcefile LIKE '%.base.conf' AND NOT pending_restart FROM pg_settings WHERE name = 'shared_buffers') "
    "AS from_initdb, "
    "pg_size_bytes(current_setting('shared_buffers')) AS buffers, pg_size_bytes(current_setting('work_mem')) AS work, "
    "least((regexp_match(pg_read_file('/proc/meminfo', 0, 4096), 'MemTotal: *([0-9]+)'))[1]::bigint * 1024, "
    "(regexp_match(pg_read_file('/sys/fs/cgroup/memory.max', 0, 64, true), '^([0-9]+)'))[1]::bigint) AS memory, "
    "(regexp_match(pg_read_file('/sys/devices/system/cpu/online', 0, 64, true), '([0-9]+)\\s*$'))[1]::int + 1 AS "
    "processors";

// Members on one machine share its memory.
double share(const Fact& fact) {
  return fact.number("memory").value_or(1e18) / std::max(1.0, fact.number("neighbours").value_or(1));
}

bool too_many_buffers(const Fact& fact) {
  return fact.above("buffers", 0.6 * share(fact));
}
bool too_many_connections(const Fact& fact) {
  const double connections = fact.number("max_connections").value_or(0);
  return fact.number("buffers").value_or(0) + connections * (kPerConnection + fact.number("work").value_or(0)) >
         share(fact);
}

// max_connections is lowered first, but not below PostgreSQL's default. The same limit applies to work_mem.
std::optional<Urgency> advise_lowering(const Fact& fact, bool possible) {
  return possible && !too_many_buffers(fact) && too_many_connections(fact) ? std::optional(Urgency::advice)
                                                                           : std::nullopt;
}

std::string end_of_life_query() {
  std::vector<std::string> rows;
  rows.reserve(kPgReleases.size());
  for (const PgRelease& release : kPgReleases)
    rows.push_back(fmt::format("({}, date '{}')", release.major, release.end_of_life));
  return fmt::format(
      "SELECT major, ends FROM (VALUES {}) AS known(major, ends) "
      "WHERE major = current_setting('server_version_num')::int / 10000 AND ends < current_date",
      join(rows, ", "));
}

const std::string kEndOfLife = end_of_life_query();
const std::string kUnknownVersion = fmt::format(
    "SELECT major, '{}' AS supported FROM (SELECT current_setting('server_version_num')::int / 10000) AS server(major) "
    "WHERE major > {}",
    supported_pg_versions(), kNewestMajor);

const std::array kMachineChecks = {
    Check{.name = "clock",
          .asks = kClocks,
          .urgent =
              [](const Fact& fact) {
                const double off = std::max(fact.number("ahead").value_or(0), -fact.number("ahead").value_or(0));
                return off > 60 ? std::optional(Urgency::now) : off > 2 ? std::optional(Urgency::soon) : std::nullopt;
              },
          .says = "the clock of {member} differs by {ahead:time} from the others: timestamps in logs, rows and "
                  "certificates are wrong",
          .fix = "sudo timedatectl set-ntp true"},
    Check{.name = "certificate",
          .asks = kCertificates,
          .urgent =
              [](const Fact& fact) {
                return !fact.is("whose", "server") ? std::nullopt
                       : fact.below("days", 7)     ? std::optional(Urgency::now)
                       : fact.below("days", 30)    ? std::optional(Urgency::soon)
                                                   : std::nullopt;
              },
          .says = "the certificate of {member} expires in {days:number} days; TLS connections will then fail. It was "
                  "not renewed automatically; see the keeper's log for the reason",
          .fix = "{logs}",
          .code_if_now = model::Code("certificate_almost_expired"),
          .code_if_soon = model::Code("certificate_expiring")},
    Check{.name = "certificate",
          .asks = kCertificates,
          .urgent =
              [](const Fact& fact) {
                return fact.is("whose", "authority") && fact.below("days", 180) ? std::optional(Urgency::soon)
                                                                                : std::nullopt;
              },
          .says = "the cluster's certificate authority expires in {days:number} days; all certificates will then be "
                  "invalid. It was not renewed automatically; see the keeper's log for the reason",
          .fix = "{logs}",
          .code_if_soon = model::Code("authority_expiring")},
    Check{
        .name = "memory",
        .from = From::members,
        .asks = kMachine,
        .urgent = [](const Fact& fact) { return too_many_buffers(fact) ? std::optional(Urgency::soon) : std::nullopt; },
        .says = "shared_buffers = {shared_buffers} is too large for {member}, whose host has {memory:bytes}: the OOM "
                "killer may terminate PostgreSQL",
        .fix = "pgdba cluster config set postgresql.parameters.shared_buffers=VALUE{flag}   (a quarter of the memory)"},
    Check{.name = "memory",
          .from = From::members,
          .asks = kMachine,
          .urgent = [](const Fact& fact) { return advise_lowering(fact, fact.above("max_connections", 100)); },
          .says = "{max_connections} connections with work_mem = {work_mem} may need more than {member}'s share of its "
                  "host's {memory:bytes} of memory; the pooler serves the same clients with fewer connections",
          .fix = "pgdba cluster config set postgresql.parameters.max_connections=100{flag}"},
    Check{.name = "memory",
          .from = From::members,
          .asks = kMachine,
          .urgent =
              [](const Fact& fact) {
                return advise_lowering(fact, !fact.above("max_connections", 100) && fact.above("work", 4 << 20));
              },
          .says = "{max_connections} connections with work_mem = {work_mem} may need more than {member}'s share of its "
                  "host's {memory:bytes} of memory",
          .fix = "pgdba cluster config set postgresql.parameters.work_mem=VALUE{flag}   (less than {work_mem})"},
    Check{.name = "memory",
          .from = From::members,
          .asks = kMachine,
          .urgent =
              [](const Fact& fact) {
                const bool untuned = fact.is("from_initdb", "t") && fact.is("shared_buffers", "128MB");
                return untuned && fact.find("memory") && share(fact) > 3e9 ? std::optional(Urgency::advice)
                                                                           : std::nullopt;
              },
          .says = "shared_buffers on {member} has the default of 128MB, although its host has {memory:bytes} of memory",
          .fix = "pgdba cluster config tune{flag}"},
    Check{.name = "processors",
          .from = From::members,
          .asks = kMachine,
          .urgent =
              [](const Fact& fact) {
                return fact.above("max_connections", std::max(500.0, 100 * fact.number("processors").value_or(1e9)))
                           ? std::optional(Urgency::advice)
                           : std::nullopt;
              },
          .says = "max_connections = {max_connections} is high for the {processors} processors of {member}: that many "
                  "active sessions slow each other down; the pooler queues them instead",
          .fix = "pgdba cluster config set postgresql.parameters.max_connections=200{flag}"},
    Check{.name = "etcd",
          .asks = kEtcd,
          .urgent =
              [](const Fact& fact) {
                return fact.is("code", "etcd_outdated")
                           ? std::nullopt
                           : std::optional(fact.is("code", "etcd_full") ? Urgency::now : Urgency::soon);
              },
          .says = "{text}",
          .fix = ""},
    Check{.name = "etcd",
          .asks = kEtcd,
          .urgent =
              [](const Fact& fact) {
                return fact.is("code", "etcd_outdated") ? std::optional(Urgency::advice) : std::nullopt;
              },
          .says = "{text}",
          .fix = "{find_newer_etcd}   (check for a newer version; see docs/etcd.md)"},
    Check{.name = "etcd",
          .asks = kEtcdAccess,
          .urgent =
              [](const Fact& fact) { return std::optional(fact.is("urgent", "t") ? Urgency::soon : Urgency::advice); },
          .says = "{text}",
          .fix = "{remedy}",
          .code_if_soon = model::Code("etcd_unprotected")},
    Check{.name = "version",
          .asks = kCluster,
          .urgent =
              [](const Fact& fact) {
                return fact.text("programs").empty() ? std::nullopt : std::optional(Urgency::advice);
              },
          .says = "members run different versions of pgdba: {programs}",
          .fix = "pgdba --version   (on each member; see docs/update.md)"},
    Check{.name = "version",
          .asks = kCluster,
          .urgent =
              [](const Fact& fact) {
                return fact.text("servers").empty() ? std::nullopt : std::optional(Urgency::advice);
              },
          .says = "members run different versions of PostgreSQL: {servers}",
          .fix = "{update_postgres}   (replicas first, then pgdba cluster switchover)"},
    // Five years after its release the last fixes of a major version come out.
    Check{.name = "version",
          .from = From::primary,
          .asks = kEndOfLife,
          .urgent = [](const Fact&) { return std::optional(Urgency::advice); },
          .says = "PostgreSQL {major} reached end of life on {ends} and receives no bug or security fixes",
          .fix = "{list_postgres_versions}"},
    Check{.name = "version",
          .from = From::primary,
          .asks = kUnknownVersion,
          .urgent =
              [](const Fact& fact) {
                return fact.above("major", kNewestMajor) ? std::optional(Urgency::soon) : std::nullopt;
              },
          .says = "PostgreSQL {major} is newer than the versions that this pgdba supports ({supported})",
          .fix = "pgdba --version   (update pgdba on each member; see docs/update.md)"},
};

}  // namespace

std::span<const Check> machine_checks() {
  return kMachineChecks;
}

}  // namespace pgdba::doctor
