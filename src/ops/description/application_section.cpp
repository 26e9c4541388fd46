#include "ops/description/application_section.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "ops/app/superuser_access.h"

namespace pgdba::ops {

namespace {

constexpr Duration kCatalogTimeout = 30s, kExtensionTimeout = 10min;

// `needed`: another extension requires it, so it is not reported by itself.
constexpr const char* kExtensionsQuery = R"(
SELECT extname AS name, EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_extension'::regclass AND refclassid = classid
  AND refobjid = e.oid) AS needed FROM pg_extension e ORDER BY 1)";

constexpr const char* kOtherObjectsQuery = R"(
SELECT 'databases' AS kind, datname AS name FROM pg_database WHERE NOT datistemplate AND datname <> 'postgres'
UNION ALL SELECT 'roles', rolname FROM pg_roles
WHERE rolname !~ '^(pg_|pgdba_)' AND rolname NOT IN (current_user, 'postgres', 'replicator', 'rewinder') ORDER BY 1, 2)";

// Attributes and grants that `app create` neither gives nor takes away. {0} and {1} are the owner and the reader.
constexpr std::string_view kDeviationsQuery = R"(
SELECT format('%s has %s', rolname, attribute) AS deviation FROM pg_roles, LATERAL (VALUES
  ('SUPERUSER', rolsuper), ('CREATEROLE', rolcreaterole), ('REPLICATION', rolreplication), ('BYPASSRLS', rolbypassrls),
  ('NOLOGIN', NOT rolcanlogin), ('CREATEDB', rolcreatedb AND rolname = {1})) AS attributes(attribute, present)
WHERE present AND rolname IN ({0}, {1})
UNION ALL
SELECT format('%s can write to %s', rolname, min(c.oid::regclass::text)) FROM pg_roles r, pg_class c
WHERE rolname = {1} AND NOT rolsuper AND relkind IN ('r', 'p') AND relpersistence <> 't'
  AND relnamespace <> 'pg_catalog'::regnamespace AND has_table_privilege(r.oid, c.oid, 'INSERT, UPDATE, DELETE, TRUNCATE')
GROUP BY rolname)";

struct AppDatabase {
  DatabaseLocale locale;
  std::map<std::string, bool> extensions;  // true: another one needs it
  std::vector<std::string> privilege_repairs, deviations;
};

// Reads the applications on the primary.
class AppSurvey {
 public:
  explicit AppSurvey(ClusterAction& action) : action_(action), session_(action.context.loop, kCatalogTimeout) {}

  Outcome<wire::JsonValue> describe(std::vector<std::string>& omissions);
  Outcome<std::vector<AppStep>> compare(const std::vector<DescribedApp>& described, DescriptionComparison& out);

 private:
  Outcome<void> connect();
  [[nodiscard]] std::unexpected<Failure> failure(const Error& error) const {
    return std::unexpected(as_failure(error, action_.status_command()));
  }
  Result<DatabaseLocale> locale_of(const std::string& database) {
    return session_.query(database_locale_query(net::quote_literal(database))).transform(database_locale_of);
  }
  Result<AppDatabase> read_database(const AppState& app);
  Result<void> compare_locale(const DescribedApp& app, const DatabaseLocale& found);
  Result<AppStep> compare_app(const DescribedApp& app, DescriptionComparison& out);
  void check_extensions(DescriptionComparison& out);
  Result<void> report_other_objects(const std::vector<DescribedApp>& described, DescriptionComparison& out);

  ClusterAction& action_;
  deploy::AdminSession session_;
  SuperuserAccess superuser_;
  std::map<std::string, std::string> new_extensions_;  // and where the file names them
  std::vector<std::string> mistakes_;
};

Outcome<void> AppSurvey::connect() {
  auto found = find_superuser_access(action_);
  if (!found) return std::unexpected(found.error());
  superuser_ = std::move(*found);
  return session_.connect(superuser_.primary).transform_error([&](Error error) {
    return superuser_login_failure(action_, std::move(error));
  });
}

Result<AppDatabase> AppSurvey::read_database(const AppState& app) {
  deploy::AdminSession database(action_.context.loop, kCatalogTimeout);
  net::PgTarget target = superuser_.primary;
  target.dbname = app.name;
  auto extensions = database.connect(target).and_then([&] { return database.query(kExtensionsQuery); });
  if (!extensions) return std::unexpected(std::move(extensions.error()).context("could not read database " + app.name));
  AppDatabase out;
  for (size_t row = 0; row < extensions->size(); ++row) {
    const std::string name(extensions->text(row, "name").value_or(""));
    out.extensions[name] = name == "plpgsql" || extensions->boolean(row, "needed") == true;
  }
  const auto deviations =
      database.query(fmt::format(kDeviationsQuery, net::quote_literal(app.name),
                                 net::quote_literal(app.reader == AppRoleState::complete ? app.reader_name() : "")));
  if (!deviations) return std::unexpected(deviations.error());
  for (size_t row = 0; row < deviations->size(); ++row)
    out.deviations.emplace_back(deviations->text(row, "deviation").value_or(""));
  return locale_of(app.name)
      .and_then([&](DatabaseLocale locale) {
        out.locale = std::move(locale);
        return privilege_repairs(database, app);
      })
      .transform([&](std::vector<std::string> repairs) {
        out.privilege_repairs = std::move(repairs);
        return out;
      });
}

Outcome<wire::JsonValue> AppSurvey::describe(std::vector<std::string>& omissions) {
  if (auto connected = connect(); !connected) return std::unexpected(connected.error());
  const auto apps = read_apps(session_);
  const auto standard = locale_of("template1");
  if (!apps || !standard) return failure(apps ? standard.error() : apps.error());
  wire::JsonValue out = wire::JsonValue::object();
  for (const AppState& app : *apps) {
    if (app.database_owner != app.name) {
      omissions.push_back(fmt::format("applications.{}, which has no database of its own", app.name));
      continue;
    }
    const auto database = read_database(app);
    if (!database) return failure(database.error());
    const DatabaseLocale& locale = database->locale;
    wire::JsonValue fields = wire::JsonValue::object(), extensions;
    if (locale.encoding != standard->encoding || locale.collate != locale.ctype || locale.provider == "builtin" ||
        !locale.icu_rules.empty()) {
      omissions.push_back(fmt::format("the encoding and locale of {}, which `app create` cannot set", app.name));
    } else if (locale.clauses() != standard->clauses()) {
      if (locale.provider.empty() || locale.collate != standard->collate) fields.set("locale", locale.collate);
      if (!locale.provider.empty()) fields.set("icu_locale", locale.provider_locale);
    }
    for (const auto& [name, needed] : database->extensions) {
      if (name != "plpgsql") extensions.add(name);
    }
    if (!extensions.is_null()) fields.set("extensions", extensions);
    if (app.reader == AppRoleState::complete) fields.set("read_only", true);
    if (app.owner_creates_databases) fields.set("createdb", true);
    if (app.routes_reads) fields.set("route_reads", true);
    if (!database->privilege_repairs.empty() || !database->deviations.empty()) fields.set("standard_privileges", false);
    out.set(app.name, fields);
  }
  return out;
}

Result<void> AppSurvey::compare_locale(const DescribedApp& app, const DatabaseLocale& found) {
  if (app.locale.empty() && app.icu_locale.empty()) return {};
  return database_has_locale(session_, app.name, app_locale(app.locale, app.icu_locale)).transform([&](bool equal) {
    if (equal) return;
    mistakes_.push_back(
        fmt::format("{}{}: the database has the locale {}, which cannot be changed", app.where, app.name,
                    found.provider.empty() ? found.collate : found.provider + " " + found.provider_locale));
  });
}

Result<AppStep> AppSurvey::compare_app(const DescribedApp& app, DescriptionComparison& out) {
  const auto state = read_app(session_, app.name);
  if (!state) return std::unexpected(state.error());
  const bool has_database = state->database_owner == app.name && state->owner == AppRoleState::complete;
  const auto database = has_database ? read_database(*state) : AppDatabase();
  if (auto checked = has_database && database ? compare_locale(app, database->locale) : Result<void>(); !checked)
    return std::unexpected(checked.error());
  if (!database) return std::unexpected(database.error());

  const std::string path = "applications." + app.name;
  const auto change = [&](const std::string& field, wire::JsonValue current, wire::JsonValue wanted) {
    if (current != wanted) out.changes.push_back({path + field, std::move(current), std::move(wanted)});
  };
  AppStep step;
  step.new_owner = state->owner != AppRoleState::complete;
  step.new_reader = app.read_only && state->reader != AppRoleState::complete;
  const bool repairs = !database->privilege_repairs.empty() && (app.standard_privileges || step.new_reader);
  step.runs_create = !has_database || step.new_reader || repairs;
  if (!has_database) {
    change("", {}, "database and owner");
    if (!app.locale.empty()) change(".locale", {}, app.locale);
    if (!app.icu_locale.empty()) change(".icu_locale", {}, app.icu_locale);
  }
  if (step.new_reader) change(".read_only", false, true);
  if (!app.read_only && state->reader == AppRoleState::complete) out.kept.push_back({path + ".read_only", true, true});
  if (repairs)
    out.changes.push_back({path + ".standard_privileges", false, true, join(database->privilege_repairs, "; ")});
  if (app.standard_privileges && !database->deviations.empty())
    out.overrides.push_back({path + ".standard_privileges", false, true, join(database->deviations, "; ")});
  change(".createdb", state->owner_creates_databases, app.createdb);
  change(".route_reads", state->routes_reads, app.route_reads);
  step.statements = app_option_statements(*state, app.createdb, app.route_reads);

  for (const std::string& name : app.extensions) {
    if (database->extensions.contains(name) || name == "plpgsql") continue;
    change(".extensions." + name, false, true);
    new_extensions_.try_emplace(name, app.where);
    step.statements.push_back(fmt::format("CREATE EXTENSION IF NOT EXISTS {} CASCADE;", net::quote_identifier(name)));
  }
  for (const auto& [name, needed] : database->extensions) {
    if (!needed && !std::ranges::contains(app.extensions, name))
      out.kept.push_back({fmt::format("{}.extensions.{}", path, name), true, true});
  }
  step.options.name = app.name;
  step.options.read_only = app.read_only;
  step.options.locale = app.locale;
  step.options.icu_locale = app.icu_locale;
  return step;
}

// After a failover to a member without its files, every query that uses the extension would fail.
void AppSurvey::check_extensions(DescriptionComparison& out) {
  if (new_extensions_.empty()) return;
  for (const deploy::ConnectionInfo& member : superuser_.members) {
    deploy::AdminSession session(action_.context.loop, 10s);
    const auto rows = session.connect(member.target).and_then([&] {
      return session.query("SELECT name FROM pg_available_extensions");
    });
    if (!rows) {
      out.blockers.push_back(fmt::format("could not check the extensions of {}: {}", member.member, rows.error().text));
      continue;
    }
    std::vector<std::string> available;
    for (size_t row = 0; row < rows->size(); ++row) available.emplace_back(rows->text(row, "name").value_or(""));
    for (const auto& [name, where] : new_extensions_) {
      if (std::ranges::contains(available, name)) continue;
      const auto guess = nearest(name, available);
      out.blockers.push_back(fmt::format("{}extension {} is not installed on {}{}", where, name, member.member,
                                         guess ? fmt::format("; did you mean {}?", *guess) : ""));
    }
  }
}

Result<void> AppSurvey::report_other_objects(const std::vector<DescribedApp>& described, DescriptionComparison& out) {
  return session_.query(kOtherObjectsQuery).transform([&](const net::Rows& rows) {
    wire::JsonValue others;
    for (size_t row = 0; row < rows.size(); ++row) {
      const std::string_view kind = rows.text(row, "kind").value_or(""), name = rows.text(row, "name").value_or("");
      const auto is_its_own = [&](const DescribedApp& app) {
        return name == app.name || (kind == "roles" && name == app.name + "_ro");
      };
      if (std::ranges::none_of(described, is_its_own)) others.set(kind, wire::JsonValue(others[kind]).add(name));
    }
    for (const auto& [kind, names] : others.entries()) out.kept.push_back({kind, names, names});
  });
}

Outcome<std::vector<AppStep>> AppSurvey::compare(const std::vector<DescribedApp>& described,
                                                 DescriptionComparison& out) {
  if (auto connected = connect(); !connected) return std::unexpected(connected.error());
  std::vector<AppStep> steps;
  for (const DescribedApp& app : described) {
    auto step = compare_app(app, out);
    if (!step) return failure(step.error());
    if (step->runs_create || !step->statements.empty()) steps.push_back(std::move(*step));
  }
  if (!mistakes_.empty()) return invalid_description(mistakes_);
  check_extensions(out);
  if (auto reported = report_other_objects(described, out); !reported) return failure(reported.error());
  return steps;
}

}  // namespace

Outcome<wire::JsonValue> describe_applications(ClusterAction& action, std::vector<std::string>& omissions) {
  return AppSurvey(action).describe(omissions);
}

Outcome<std::vector<AppStep>> compare_applications(ClusterAction& action, const std::vector<DescribedApp>& described,
                                                   DescriptionComparison& out) {
  return AppSurvey(action).compare(described, out);
}

Outcome<void> AppStep::read_secrets(const DescribedApp& described) {
  const auto owner = new_owner ? described.password.read() : Secret();
  const auto reader = new_reader ? described.read_only_password.read() : Secret();
  if (!owner || !reader) return std::unexpected(owner ? reader.error() : owner.error());
  options.password = *owner;
  options.reader_password = *reader;
  return {};
}

Outcome<void> run_app_statements(Context& context, const AppStep& step) {
  if (step.statements.empty()) return {};
  const auto action = ClusterAction::begin(context, step.options.target);
  if (!action) return std::unexpected(action.error());
  auto superuser = find_superuser_access(**action);
  if (!superuser) return std::unexpected(superuser.error());
  superuser->primary.dbname = step.options.name;
  deploy::AdminSession database(context.loop, kExtensionTimeout);
  // An extension without a schema of its own goes into the first one of the path. pg_catalog is still searched first.
  auto done =
      database.connect(superuser->primary).and_then([&] { return database.execute("SET search_path = public"); });
  for (const std::string& statement : step.statements) {
    if (done) done = database.execute(statement);
    if (done) context.progress.phase(fmt::format("{}: ran {}", step.options.name, statement));
  }
  return done.transform_error([&](Error error) {
    return as_failure(
        std::move(error).context("could not change application " + step.options.name),
        "correct the cause, then run the same command again; add --restart if a library must be preloaded");
  });
}

}  // namespace pgdba::ops
