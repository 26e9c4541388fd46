// The checks that concern the cluster.
#include <fmt/format.h>

#include <algorithm>

#include "base/base64.h"
#include "base/human.h"
#include "ops/app/app_catalog.h"
#include "ops/import/checks.h"
#include "ops/import/source_address.h"

namespace pgdba::ops::imports {

namespace {

// The collations that objects use or that the database defines.
constexpr std::string_view kUsedCollations = R"(
SELECT collname, collnamespace = 'pg_catalog'::regnamespace AS predefined,
  CASE collprovider WHEN 'c' THEN collcollate END AS collcollate, CASE collprovider WHEN 'c' THEN collctype END AS collctype
FROM pg_collation c WHERE collnamespace <> 'pg_catalog'::regnamespace
  OR oid IN (SELECT refobjid FROM pg_depend WHERE refclassid = c.tableoid AND objid >= 16384))";

Result<std::vector<std::string>> missing_on(Database& server, const std::vector<std::string>& names,
                                            std::string_view available) {
  return server.column(fmt::format("SELECT unnest({}) EXCEPT {} ORDER BY 1", text_array(names), available));
}

Result<std::vector<std::string>> missing_extensions(ImportRun& run) {
  auto names = run.source.column("SELECT extname FROM pg_extension");
  if (!names) return names;
  std::vector<std::string> out;
  for (const deploy::ConnectionInfo& member : run.superuser.members) {
    Database server(run.context.loop, member.member);
    auto missing = server.connect(deploy::with_admin_settings(member.target)).and_then([&] {
      return missing_on(server, *names, "SELECT name FROM pg_available_extensions");
    });
    if (!missing) return missing;
    for (const std::string& name : *missing) out.push_back(fmt::format("{} on {}", name, member.member));
  }
  return out;
}

void check_disks(const ImportRun& run, int64_t bytes, Checklist& checks) {
  const auto needed = static_cast<uint64_t>(bytes + bytes / 5);
  std::vector<std::string> full, unknown;
  for (const MemberSight& member : run.action->before.members) {
    if (!member.status || !member.status->pgdba || member.status->pgdba->disks.empty()) {
      unknown.push_back(member.name);
    } else if (const uint64_t free = member.status->pgdba->disks.front().free; free < needed) {
      full.push_back(fmt::format("{} has {}", member.name, human_bytes(free)));
    }
  }
  if (!unknown.empty() && full.empty()) {
    checks.add("disk space", Severity::warning, "these members do not report their free disk space", unknown,
               fmt::format("ensure that each has {}", human_bytes(needed)));
  } else {
    checks.add("disk space", Severity::refusal,
               fmt::format("each member needs {} of free disk space", human_bytes(needed)), full,
               "enlarge the data disks");
  }
}

// Makes the member run psql as a subscription would connect. COPY TO PROGRAM works on a standby, and the password
// travels on standard input. The query proves that the address means the same server there as on this machine.
Result<void> probe_source_from(ImportRun& run, const deploy::ConnectionInfo& member) {
  Database server(run.context.loop, member.member);
  const auto directory = server.connect(deploy::with_admin_settings(member.target)).and_then([&] {
    return server.value("SELECT setting FROM pg_config WHERE name = 'BINDIR'");
  });
  if (!directory) return std::unexpected(directory.error());
  const std::string program = fmt::format(
      "next() {{ read -r line && printf %s \"$line\" | base64 -d; }}; bin=$(next); address=$(next); "
      "PGPASSWORD=$(next) \"$bin/psql\" -Xw -d \"$address\" -o /dev/null -c \"SELECT 1 / count(*) FROM "
      "pg_catalog.pg_stat_activity WHERE pid = {} AND application_name = 'pgdba_import'\"",
      run.source.backend_pids());
  const std::string address = connection_string(run.source_address) + " replication=database connect_timeout=10";
  return server.execute(fmt::format("COPY (VALUES ('{}'), ('{}'), ('{}')) TO PROGRAM {}", base64_encode(*directory),
                                    base64_encode(address), base64_encode(run.source_address.password.reveal()),
                                    net::quote_literal(program)),
                        30s);
}

bool is_wrong_password(ImportRun& run, const std::string& role, const Secret& password) {
  net::PgTarget login = run.source_address;
  login.user = role;
  login.password = password;
  net::PgConnection connection(run.context.loop);
  const BootTime deadline = run.context.loop.after(10s);
  return !net::run_blocking(run.context.loop, connection.connect(login, deadline), deadline + 100ms) &&
         connection.sqlstate() == "28P01";
}

}  // namespace

Result<void> check_destination(ImportRun& run, int64_t bytes, Checklist& checks) {
  const auto taken = run.cluster.column(
      fmt::format("SELECT 'database ' || datname FROM pg_database WHERE datname IN ({0}, {0} || '_ro') "
                  "UNION ALL SELECT 'role ' || rolname FROM pg_roles WHERE rolname = {0}",
                  net::quote_literal(run.record.app)));
  if (!taken) return std::unexpected(taken.error());
  checks.add("application name", Severity::refusal, "the name is in use in the cluster", *taken,
             "the same command with another name in --app");
  check_disks(run, bytes, checks);
  return {};
}

Result<void> check_compatibility(ImportRun& run, const DatabaseLocale& locale, Checklist& checks) {
  const auto extensions = missing_extensions(run);
  if (!extensions) return std::unexpected(extensions.error());
  checks.add("extensions", Severity::refusal, "these extensions are not installed in the cluster", *extensions,
             "install their packages on every member, or drop them on the source");
  const auto used = run.source.query(std::string(kUsedCollations));
  if (!used) return std::unexpected(used.error());
  std::vector<std::string> locales, predefined;
  for (size_t i = 0; i < used->size(); ++i) {
    locales.insert(locales.end(), {cell(*used, i, "collcollate"), cell(*used, i, "collctype")});
    if (used->boolean(i, "predefined") == true) predefined.push_back(cell(*used, i, "collname"));
  }
  checks.add("locales", check_locale(run.context.loop, run.superuser.members, locale, std::move(locales)));
  const auto collations = missing_on(run.cluster, predefined, "SELECT collname FROM pg_collation");
  if (!collations) return std::unexpected(collations.error());
  checks.add(
      "collations", Severity::refusal, "the cluster lacks these collations", *collations,
      "install their locales on every member, and run pg_import_system_collations('pg_catalog') in the databases "
      "postgres and template0");
  return {};
}

Result<void> check_subscriber(ImportRun& run, size_t tables, Checklist& checks) {
  // CREATE SUBSCRIPTION locks all tables in one transaction.
  const auto settings = run.cluster.column(fmt::format(
      "SELECT format('postgresql.parameters.%s=%s', name, needed) FROM (VALUES ('max_locks_per_transaction', "
      "{} / current_setting('max_connections')::int + 1), ('max_sync_workers_per_subscription', 1), "
      "('max_logical_replication_workers', (SELECT count(*) + 2 FROM pg_subscription WHERE subenabled))) "
      "AS v(name, needed) WHERE current_setting(name)::int < needed",
      tables));
  if (!settings) return std::unexpected(settings.error());
  checks.add("cluster settings", Severity::refusal, "the subscription needs higher settings in the cluster", *settings,
             "pgdba cluster config set with these settings, then: pgdba cluster restart --pending");
  std::vector<std::string> failed;
  for (const deploy::ConnectionInfo& member : run.superuser.members) {
    if (!probe_source_from(run, member)) failed.push_back(member.member);
  }
  checks.add("access from the members", Severity::refusal,
             "these members could not open a replication connection to the source", failed,
             "allow their addresses in the source's firewall and pg_hba.conf; the reason is in: pgdba logs");
  return {};
}

void check_roles(ImportRun& run, const RolePlan& plan, Checklist& checks) {
  checks.add("role names", Severity::refusal, "the cluster already has unrelated roles with these names",
             plan.names([](const SourceRole& role) { return role.conflicts; }),
             "rename them in the cluster or on the source");
  std::vector<std::string> unusable, without_password;
  for (const auto& [name, password] : plan.passwords) {
    const auto role = std::ranges::find(plan.roles, name, &SourceRole::name);
    if (role == plan.roles.end() || role->excluded) {
      unusable.push_back(name + " is not imported");
    } else if (is_wrong_password(run, name, password)) {
      unusable.push_back("the source rejects that of " + name);
    }
  }
  checks.add("given passwords", Severity::refusal, "the passwords of these roles cannot be used", unusable,
             "correct the file in --role-passwords");
  for (const SourceRole& role : plan.roles) {
    if (role.can_log_in && !role.excluded && !role.exists && !plan.passwords.contains(role.name))
      without_password.push_back(role.name);
  }
  checks.add("passwords", Severity::warning, "these roles will have no password", without_password,
             "use --role-passwords, or set them with \\password in pgdba psql");
  checks.add("role privileges", Severity::warning,
             "these roles do not keep SUPERUSER, CREATEROLE, REPLICATION or predefined roles",
             plan.names([](const SourceRole& role) { return role.loses_privileges && !role.excluded; }),
             "grant what they need after the cutover");
  checks.add("excluded roles", Severity::warning, "these roles are not imported",
             plan.names([](const SourceRole& role) { return role.excluded; }),
             fmt::format("{} will own their objects, and applications must use another role", run.record.app));
}

}  // namespace pgdba::ops::imports
