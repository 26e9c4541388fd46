#include "ops/diagnosis/session_facts.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <set>

#include "base/text.h"
#include "doctor/checks.h"
#include "doctor/tables.h"
#include "ops/diagnosis/collation_facts.h"

namespace pgdba::ops {

namespace {

// Each setting of a role or database, then the server's. `own`: it can apply to the sessions of doctor's user.
constexpr const char* kSessionDefaults = R"(
SELECT lower(split_part(item, '=', 1)) AS name, substr(item, strpos(item, '=') + 1) AS value, NULL AS sourcefile,
  coalesce(rolname = session_user, true) AS own,
  coalesce(nullif(concat_ws(' in ', 'role ' || rolname, 'database ' || datname), ''), 'all roles') AS scope,
  CASE WHEN rolname IS NULL AND datname IS NOT NULL THEN 'alter database ' || quote_ident(datname)
    ELSE 'alter role ' || coalesce(quote_ident(rolname), 'all') || coalesce(' in database ' || quote_ident(datname), '')
  END AS target
FROM pg_db_role_setting CROSS JOIN unnest(setconfig) AS item LEFT JOIN pg_roles r ON r.oid = setrole
  LEFT JOIN pg_database d ON d.oid = setdatabase
UNION ALL (SELECT DISTINCT ON (lower(name)) lower(name), setting, sourcefile, true, NULL, NULL FROM pg_file_settings
  ORDER BY lower(name), seqno DESC))";

// Defaults that can make a remedy fail, each with the value that cannot.
constexpr auto kHarmlessValues = std::to_array<std::pair<std::string_view, std::string_view>>({
    {"default_transaction_isolation", "read\\ committed"},  // a standby rejects "serializable"
    {"default_transaction_read_only", "off"},
    {"role", "none"},
    {"statement_timeout", "0"},
    {"transaction_timeout", "0"},
});

using SessionOptions = std::map<std::string, std::string>;

bool is_preload_setting(std::string_view name) {
  return std::ranges::contains(kSessionPreloadSettings, name);
}

class SessionDefaults {
 public:
  SessionDefaults(net::Loop& loop, const Commands& commands, Duration timeout, Examination& seen)
      : loop_(loop), commands_(commands), timeout_(timeout), seen_(seen) {}

  // The agent's report does not depend on a login.
  void read_report(const MemberSight& member) {
    const auto& status = member.status;
    if (!status || !status->pgdba) return;
    if (const auto& bad = status->pgdba->bad_setting; bad && is_preload_setting(bad->name)) {
      reported_.emplace(member.name, bad->name);
      skip_libraries(member.name);
    }
  }

  void read_rows(const deploy::ConnectionInfo& member, const Told& result) {
    if (!result.library_error.empty()) skip_libraries(member.member);
    if (!result.answers[1]) return seen_.unknown.push_back({member.member, "session defaults: " + result.problem});
    const net::Rows& rows = *result.answers[1];
    bool explained = false;
    for (size_t row = 0; row < rows.size(); ++row) {
      const std::string name = text_at(rows, row, "name"), value = text_at(rows, row, "value");
      const bool own = rows.boolean(row, "own") == true;
      for (const auto& [setting, harmless] : kHarmlessValues) {
        if (own && name == setting && value != harmless) options_[member.member][name] = harmless;
      }
      if (!is_preload_setting(name) || value.empty()) continue;
      const std::string error = load_error(member, name, value);
      if (error.empty()) continue;
      explained = explained || own;
      if (own) skip_libraries(member.member);
      add_library_fact(member.member, rows, row, error);
    }
    // For example, the configuration files were corrected but not reloaded.
    if (!result.library_error.empty() && !explained) {
      doctor::Fact fact = commands_.row(member.member);
      fact.set("text", result.library_error).set("refused", "t").set("remedy", fact.text("logs"));
      seen_.facts[doctor::kUnchecked].push_back(std::move(fact));
    }
  }

  void adapt_commands() {
    for (auto& [table, rows] : seen_.facts) {
      for (doctor::Fact& row : rows) {
        const std::string plain = row.text("psql");
        if (plain.empty() || !options_.contains(row.member)) continue;
        const std::string adapted = with_options(plain, options_.at(row.member));
        row.set("psql", adapted);
        if (row.find("remedy") == nullptr) continue;
        std::string remedy = row.text("remedy");
        for (size_t at = remedy.find(plain); at != std::string::npos; at = remedy.find(plain, at + adapted.size()))
          remedy.replace(at, plain.size(), adapted);
        row.set("remedy", remedy);
      }
    }
  }

 private:
  void skip_libraries(const std::string& member) {
    for (const std::string_view setting : kSessionPreloadSettings) options_[member][std::string(setting)] = "";
  }

  // Only PostgreSQL knows whether it can load a library, so a session is opened with the value.
  std::string load_error(deploy::ConnectionInfo member, const std::string& name, const std::string& value) {
    const auto [known, is_new] = errors_.try_emplace({member.member, name, value});
    if (!is_new) return known->second;
    for (const std::string_view setting : kSessionPreloadSettings)
      member.target.settings.emplace_back(setting, setting == name ? value : "");
    const Told result = query_each(loop_, {member}, {kUntrackedSession}, timeout_).front();
    if (!result.connected) seen_.unknown.push_back({member.member, name + ": " + result.problem});
    return known->second = result.library_error;
  }

  void add_library_fact(const std::string& member, const net::Rows& rows, size_t row, const std::string& error) {
    const std::string name = text_at(rows, row, "name"), scope = text_at(rows, row, "scope");
    if (scope.empty()) {
      if (reported_.contains({member, name})) return;
      doctor::Fact fact = commands_.row(member);
      fact.set("name", name).set("setting", text_at(rows, row, "value")).set("error", error).set("place", member);
      return seen_.facts[doctor::kLibraries].push_back(fact.set("sourcefile", text_at(rows, row, "sourcefile")));
    }
    // The setting is replicated, so the primary removes it for all members.
    const std::string statement = fmt::format("{} reset {}", text_at(rows, row, "target"), name);
    auto& facts = seen_.facts[doctor::kLibraries];
    const auto same = std::ranges::find_if(facts, [&](const auto& fact) { return fact.is("statement", statement); });
    if (same != facts.end()) {
      same->set("place", same->text("place") + ", " + member);
      return;
    }
    const Sight& status = seen_.full.sight;
    doctor::Fact fact = commands_.row(status.leader.value_or(member));
    fact.set("name", name).set("scope", scope).set("error", error).set("place", member).set("statement", statement);
    const bool writable = status.leader && !status.standby_cluster();
    fact.set("remedy", writable ? doctor::fill("{psql} -c {statement:shell}", fact) : "");
    facts.push_back(std::move(fact));
  }

  // sudo passes on only the variables that follow it.
  static std::string with_options(std::string psql, const SessionOptions& options) {
    std::vector<std::string> words;
    for (const auto& [name, value] : options) words.push_back(fmt::format("-c {}={}", name, value));
    const size_t variables = psql.find("PGPASSFILE=");
    return psql.insert(variables == std::string::npos ? 0 : variables,
                       fmt::format("PGOPTIONS='{}' ", join(words, " ")));
  }

  net::Loop& loop_;
  const Commands& commands_;
  Duration timeout_;
  Examination& seen_;
  std::map<std::string, SessionOptions> options_;             // by member
  std::set<std::pair<std::string, std::string>> reported_;    // member and setting
  std::map<std::array<std::string, 3>, std::string> errors_;  // by member, setting and value
};

}  // namespace

void session_facts(net::Loop& loop, const Commands& commands, Duration timeout, Examination& seen) {
  // The members that could not be queried have been reported already.
  std::vector<deploy::ConnectionInfo> members = seen.connections;
  std::erase_if(members, [&](const deploy::ConnectionInfo& member) {
    return std::ranges::contains(seen.unknown, member.member, &Unknown::member);
  });
  SessionDefaults defaults(loop, commands, timeout, seen);
  for (const MemberSight& member : seen.full.sight.members) defaults.read_report(member);
  const auto results = query_each(loop, members, {kUntrackedSession, kSessionDefaults}, timeout);
  for (size_t i = 0; i < members.size(); ++i) defaults.read_rows(members[i], results[i]);
  collation_facts(loop, members, commands, timeout, seen);
  defaults.adapt_commands();
}

}  // namespace pgdba::ops
