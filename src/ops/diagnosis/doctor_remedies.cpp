#include "ops/diagnosis/doctor_remedies.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "conf/effective.h"
#include "conf/patroni_keys.h"
#include "doctor/checks.h"
#include "doctor/tables.h"
#include "wire/config_json.h"

namespace pgdba::ops {

namespace {

// On the servers of `pgdba node`, a member's psql command starts with this.
constexpr std::string_view kAsPostgres = "sudo -u postgres ";

// `row` supplies the member's commands. Without `value`, the setting returns to its default.
std::string command_to_change(doctor::Fact row, const std::string& source, const std::string& name,
                              const std::string& value) {
  if (source == "cluster") {
    row.set("assignment", fmt::format("postgresql.parameters.{}={}", name, value.empty() ? "null" : value));
    return doctor::fill("pgdba cluster config set {assignment:shell}{flag}", row);
  }
  row.set("setting_name", name).set("statement", "alter system reset " + name);
  if (source == "alter_system") return doctor::fill("{psql} -c {statement:shell} -c 'select pg_reload_conf()'", row);
  if (const std::string file = row.text("sourcefile"); !file.empty() && !file.ends_with("/postgresql.conf"))
    return doctor::fill("pgdba cluster reload {member}{flag}   (after correcting {setting_name} in {sourcefile})", row);
  return doctor::fill(
      "pgdba cluster reload {member}{flag}   (after correcting {setting_name} in its patroni.yml or "
      "postgresql.base.conf)",
      row);
}

std::string setting_remedy(const MemberSight& member, const wire::BadSetting& bad, const doctor::Fact& row) {
  if (bad.name.empty()) return row.text("logs");
  if (bad.source == "alter_system" && member.status->state != model::PgState::running)
    return fmt::format("{}sed -i '/^{} *=/d' {}/postgresql.auto.conf   (on {})",
                       row.text("psql").starts_with(kAsPostgres) ? kAsPostgres : "", bad.name,
                       row.find("data_dir") ? doctor::fill("{data_dir:shell}", row) : "DATA_DIRECTORY", member.name);
  return command_to_change(row, bad.source, bad.name, bad.replacement);
}

void ineffective_facts(const Sight& status, const std::string& config, const model::DynamicConfig& parsed,
                       const Commands& commands, doctor::Facts& facts) {
  const auto add = [&](const std::string& path, const std::string& text, bool mistake) {
    facts[doctor::kIneffective].push_back(
        commands.row("").set("text", text).set("removal", path + "=null").set("mistake", mistake ? "t" : "f"));
  };
  const bool patroni = std::ranges::any_of(
      status.members, [](const MemberSight& member) { return !member.status || !member.status->pgdba; });
  const auto settings = wire::diff_config("{}", config);
  for (const wire::ConfigChange& setting : settings.value_or(std::vector<wire::ConfigChange>())) {
    const std::string problem = conf::stored_setting_problem(setting.path, setting.after, patroni);
    const bool unknown =
        !setting.path.starts_with("postgresql.parameters") && !conf::dynamic_key_slip(setting.path).empty();
    if (!problem.empty()) add(setting.path, fmt::format("{}: {}", setting.path, problem), unknown);
  }
  if (patroni) return;
  // Values that the members replace; the version only decides how wal_keep_size is spelled.
  for (const auto& [name, value] : parsed.postgresql.parameters) {
    model::DynamicConfig alone;
    alone.postgresql.parameters.emplace(name, value);
    for (const std::string& warning : conf::effective_parameters({}, alone, kOldestMajor * 10000).warnings)
      add("postgresql.parameters." + lower(name), warning, true);
  }
}

}  // namespace

void add_remedy(const Sight& status, const MemberSight& member, doctor::Fact& problem) {
  if (!member.status) return;
  // The agent runs, so starting the member again would change nothing.
  problem.set("start", status.pause ? "pgdba cluster resume" + problem.text("flag") : problem.text("logs"));
  if (!member.status->pgdba) return;
  const wire::PgdbaStatus& own = *member.status->pgdba;
  const bool failed = !own.failure.empty() && !problem.is("code", model::Code("not_streaming").name());
  if (own.bad_setting && (failed || problem.is("code", model::Code("unusable_setting").name()))) {
    problem.set("remedy", setting_remedy(member, *own.bad_setting, problem));
  } else if (member.kept_back()) {
    problem.set("kept", "t").set("remedy", "pgdba cluster upgrade --finish --dry-run" + problem.text("flag"));
  } else if (!own.job.empty() && own.failure.empty()) {
    problem.set("state", "creating replica");
  } else if (failed) {
    const bool can_clone = own.needs_reinit && status.leader_answers && status.leader != member.name;
    problem.set("remedy",
                can_clone ? doctor::fill("pgdba cluster reinit {member}{flag}", problem) : problem.text("logs"));
  }
}

void ineffective_setting_facts(const Sight& status, const std::string& config, const Commands& commands,
                               doctor::Facts& facts) {
  if (const auto reading = wire::parse_dynamic_config(config))
    ineffective_facts(status, config, reading->config, commands, facts);
}

void setting_facts(const std::string& config, doctor::Facts& facts) {
  const auto reading = wire::parse_dynamic_config(config);
  const model::DynamicConfig parsed = reading ? reading->config : model::DynamicConfig();
  const bool asynchronous = reading && parsed.synchronous_mode == model::SyncMode::off;
  for (auto& [table, rows] : facts) {
    for (doctor::Fact& row : rows) {
      row.set("as_owner", std::string(row.text("psql").starts_with(kAsPostgres) ? kAsPostgres : ""));
      if (row.find("setting") == nullptr) continue;
      row.set("mode", asynchronous ? "off" : "on");
      const std::string name = row.text("name");
      if (name.empty()) continue;
      const bool altered = row.text("sourcefile").ends_with("/postgresql.auto.conf");
      const bool shared = !altered && parsed.postgresql.parameters.contains(name);
      row.set("reset", command_to_change(row, altered ? "alter_system" : shared ? "cluster" : "member", name, ""));
      row.set("origin", shared ? "for the whole cluster" : "on " + row.member + (altered ? " (ALTER SYSTEM)" : ""));
      if (shared) row.member.clear();
    }
  }
}

doctor::Fact unchecked_fact(const deploy::ConnectionInfo& connection, const Told& told, bool has_password,
                            const Commands& commands) {
  const auto reports = [&](const char* part) { return told.problem.find(part) != std::string::npos; };
  const bool full = reports("too many clients") || reports("remaining connection slots");
  const bool login = reports("password") || reports("pg_hba.conf") || reports("role \"") || reports("authentication");
  const bool refused =
      !told.connected && connection.closed.empty() && (full || has_password || (reports("FATAL") && !login));
  // A password file may have no entry for this server, which only libpq's message shows.
  const bool none_given =
      (connection.target.password.empty() && connection.target.passfile.empty()) || reports("no password supplied");
  const bool no_credentials = !has_password && !told.connected && none_given;
  doctor::Fact fact = commands.row(connection.member);
  fact.set("text", told.problem).set("refused", refused ? "t" : "f").set("no_credentials", no_credentials ? "t" : "f");
  if (full) {
    return fact.set("remedy", doctor::fill("pgdba cluster restart {member}{flag}   (disconnects its clients; connect "
                                           "them through the pooler, or raise max_connections)",
                                           fact));
  }
  if (refused || (has_password && connection.closed.empty())) return fact.set("remedy", fact.text("logs"));
  if (connection.psql.starts_with(kAsPostgres))
    return fact.set("remedy",
                    fmt::format("sudo pgdba doctor{}{}", commands.flag(), has_password ? "" : "   (on a data server)"));
  return fact.set("remedy", "PGUSER=SUPERUSER PGPASSWORD=PASSWORD pgdba doctor" + commands.flag());
}

}  // namespace pgdba::ops
