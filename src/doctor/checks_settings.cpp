// Settings that give up durability, prevent writes or have no effect.
#include <array>

#include "base/text.h"
#include "doctor/checks.h"
#include "doctor/tables.h"

namespace pgdba::doctor {

namespace {

// A setting of doctor's own role or database would hide the server's value, which is then read from the files.
constexpr std::string_view kDurability =
    "SELECT s.name, CASE WHEN s.source IN ('user', 'database', 'database user', 'global', 'client') "
    "THEN coalesce(f.setting, s.boot_val) ELSE s.setting END AS setting, f.sourcefile "
    "FROM pg_settings s LEFT JOIN LATERAL (SELECT setting, sourcefile FROM pg_file_settings "
    "WHERE lower(name) = s.name ORDER BY seqno DESC LIMIT 1) f ON true "
    "WHERE s.name IN ('synchronous_commit', 'fsync', 'full_page_writes')";

// From the files, because doctor's own session is read-only.
constexpr std::string_view kReadOnlyDefault =
    "SELECT lower(name) AS name, setting, sourcefile FROM pg_file_settings "
    "WHERE lower(name) = 'default_transaction_read_only' ORDER BY seqno DESC LIMIT 1";

constexpr std::string_view kCommitOverrides =
    "SELECT split_part(item, '=', 2) AS setting, "
    "coalesce(nullif(concat_ws(' in ', 'role ' || rolname, 'database ' || datname), ''), 'all roles') AS scope, "
    "CASE WHEN rolname IS NULL AND datname IS NOT NULL THEN 'alter database ' || quote_ident(datname) "
    "ELSE 'alter role ' || coalesce(quote_ident(rolname), 'all') || coalesce(' in database ' || quote_ident(datname), "
    "'') END || ' reset synchronous_commit' AS statement "
    "FROM pg_db_role_setting CROSS JOIN unnest(setconfig) AS item LEFT JOIN pg_roles r ON r.oid = setrole "
    "LEFT JOIN pg_database d ON d.oid = setdatabase WHERE item ILIKE 'synchronous_commit=%' ORDER BY 2";

bool is_switched_off(const Fact& fact) {
  const std::string value = lower(fact.text("setting"));
  return value == "off" || value == "false" || value == "no" || value == "0";
}

// Without synchronous replication, `local` and `remote_write` mean the same as `on`.
bool weakens_commits(const Fact& fact) {
  const std::string value = lower(fact.text("setting"));
  return is_switched_off(fact) || (!fact.is("mode", "off") && (value == "local" || value == "remote_write"));
}

constexpr std::array kSettingsChecks = {
    Check{.name = "durability",
          .from = From::members,
          .asks = kDurability,
          .urgent =
              [](const Fact& fact) {
                return fact.is("name", "synchronous_commit") && weakens_commits(fact) ? std::optional(Urgency::now)
                                                                                      : std::nullopt;
              },
          .says = "synchronous_commit is {setting} {origin}: a crash or failover can lose acknowledged commits",
          .fix = "{reset}"},
    Check{.name = "durability",
          .from = From::members,
          .asks = kDurability,
          .urgent =
              [](const Fact& fact) {
                return !fact.is("name", "synchronous_commit") && is_switched_off(fact) ? std::optional(Urgency::now)
                                                                                       : std::nullopt;
              },
          .says = "{name} is off {origin}: a power failure can corrupt the data",
          .fix = "{reset}"},
    Check{
        .name = "commit override",
        .from = From::primary,
        .asks = kCommitOverrides,
        .urgent = [](const Fact& fact) { return weakens_commits(fact) ? std::optional(Urgency::soon) : std::nullopt; },
        .says = "synchronous_commit is {setting} for {scope}: a crash or failover can lose those commits",
        .fix = "{psql} -c {statement:shell}"},
    Check{.name = "read-only",
          .from = From::members,
          .asks = kReadOnlyDefault,
          .urgent = [](const Fact& fact) { return is_switched_off(fact) ? std::nullopt : std::optional(Urgency::now); },
          .says = "{name} is on {origin}: a primary with this setting rejects writes by default",
          .fix = "{reset}",
          .subject = "name"},
    Check{.name = "no effect",
          .asks = kIneffective,
          .urgent =
              [](const Fact& fact) { return std::optional(fact.is("mistake", "t") ? Urgency::soon : Urgency::advice); },
          .says = "{text}",
          .fix = "pgdba cluster config set {removal:shell}{flag}",
          .code_if_soon = model::Code("setting_ineffective")},
    Check{.name = "access rules",
          .asks = kAccess,
          .urgent =
              [](const Fact& fact) {
                return fact.is("inactive_rules", "") ? std::nullopt : std::optional(Urgency::soon);
              },
          .says = "the stored postgresql.pg_hba has no effect until it is set again; review its rules first",
          .fix = "pgdba cluster config set {inactive_rules:shell}{flag}",
          .code_if_soon = model::Code("access_rules_inactive")},
    Check{
        .name = "client TLS",
        .asks = kAccess,
        .urgent =
            [](const Fact& fact) { return fact.is("tls_unset", "t") ? std::optional(Urgency::advice) : std::nullopt; },
        .says = "the cluster does not require TLS when the superuser connects to a pooler from another machine",
        .fix = "pgdba cluster config set pgdba_access.require_tls=superuser{flag}"},
    Check{.name = "configuration access",
          .asks = kAccess,
          .urgent =
              [](const Fact& fact) {
                return fact.is("config_open", "t") ? std::optional(Urgency::advice) : std::nullopt;
              },
          .says = "GET /config needs no login, so any client of the REST API can read secrets in the configuration",
          .fix = "pgdba cluster config set pgdba_access.config_login=true{flag}"},
};

}  // namespace

std::span<const Check> settings_checks() {
  return kSettingsChecks;
}

}  // namespace pgdba::doctor
