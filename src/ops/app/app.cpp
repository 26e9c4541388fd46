#include "ops/app/app.h"

#include <fmt/format.h>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "net/libpq_version.h"
#include "net/password.h"
#include "ops/action.h"
#include "ops/app/app_login.h"
#include "ops/app/password_file.h"
#include "ops/app/superuser_access.h"
#include "ops/standby_cluster.h"

namespace pgdba::ops {

namespace {

void replace_parameter(std::string& url, std::string_view from, std::string_view to) {
  if (const size_t at = url.find(from); at != std::string::npos) url.replace(at, from.size(), to);
}

// One command's connection to the primary, and the state of its application.
class AppCommand {
 public:
  AppCommand(Context& context, const AppOptions& options)
      : context_(context),
        options_(options),
        session_(context.loop, from_seconds(options.timeout_s)),
        owner_password_(options.password) {}

  Outcome<AppAccess> create();
  Outcome<AppAccess> rotate();
  Outcome<AppAccess> url(bool lock);
  Outcome<std::vector<AppSummary>> list();

 private:
  Outcome<void> connect();
  Outcome<void> load(bool lock);
  Outcome<void> read_password();
  Outcome<void> choose_locale();
  [[nodiscard]] Outcome<void> check_conflicts() const;
  [[nodiscard]] Outcome<void> check_not_locked() const;
  [[nodiscard]] AppRoleState state_of(bool read_only) const { return read_only ? app_.reader : app_.owner; }
  [[nodiscard]] const Secret& given_password(bool read_only) const {
    return read_only ? options_.reader_password : owner_password_;
  }
  [[nodiscard]] AppLogin login_of(bool read_only) const;
  [[nodiscard]] std::string command(const char* verb, bool read_only) const;
  Result<void> connect_to_database(deploy::AdminSession& database, const AppState& app) const;
  [[nodiscard]] const char* judge(const AppState& app) const;
  Result<void> create_objects(const AppLogin& login);
  Result<std::vector<std::string>> grant_missing(const AppLogin& login);
  Result<std::string> repair(const AppLogin& login);
  Result<void> set_password(AppLogin& login);
  void verify(AppAccess& access);

  Context& context_;
  const AppOptions& options_;
  std::unique_ptr<ClusterAction> action_;
  deploy::AdminSession session_;
  SuperuserAccess superuser_;
  DatabaseLocale locale_;
  Secret owner_password_;  // empty: generate one
  AppState app_;
};

std::string AppCommand::command(const char* verb, bool read_only) const {
  return fmt::format("pgdba app {} {}{}", verb, options_.name, read_only ? " --read-only" : "");
}

Outcome<void> AppCommand::connect() {
  auto begun = ClusterAction::begin(context_, options_.target);
  if (!begun) return std::unexpected(begun.error());
  action_ = std::move(*begun);
  auto found = find_superuser_access(*action_);
  if (!found) return std::unexpected(found.error());
  superuser_ = std::move(*found);
  return session_.connect(superuser_.primary).transform_error([&](Error error) {
    return superuser_login_failure(*action_, std::move(error));
  });
}

// The lock also waits for a statement that a killed command left running.
Outcome<void> AppCommand::load(bool lock) {
  if (auto ready = check_app_name(options_.name).and_then([&] { return connect(); }); !ready) return ready;
  if (auto primary = require_primary(*action_, "change applications"); lock && !primary) return primary;
  if (lock && !context_.progress.dry_run()) {
    auto locked = session_.execute(
        fmt::format("SELECT pg_advisory_lock(hashtext('pgdba app'), hashtext({}))", net::quote_literal(options_.name)));
    if (!locked)
      return std::unexpected(as_failure(std::move(locked.error()).context("could not lock the application"),
                                        "the same command, after other commands for it have finished"));
  }
  auto app = read_app(session_, options_.name);
  if (!app) return std::unexpected(as_failure(app.error(), action_->status_command()));
  app_ = std::move(*app);
  return {};
}

Outcome<void> AppCommand::read_password() {
  if (options_.password_file.empty()) return {};
  return read_password_file(options_.password_file).transform([&](Secret found) {
    owner_password_ = std::move(found);
  });
}

Outcome<void> AppCommand::choose_locale() {
  if (options_.locale.empty() && options_.icu_locale.empty()) return {};
  locale_ = app_locale(options_.locale, options_.icu_locale);
  if (app_.database_owner.empty()) return check_locale(context_.loop, superuser_.members, locale_);
  const auto equal = database_has_locale(session_, app_.name, locale_);
  if (!equal) return std::unexpected(as_failure(equal.error(), action_->status_command()));
  if (*equal) return {};
  return give_up(Exit::refused,
                 fmt::format("database {} already exists with another locale, which cannot be changed", app_.name),
                 "the same command with another name");
}

Outcome<void> AppCommand::check_conflicts() const {
  const auto taken = [](const std::string& text) {
    return give_up(Exit::refused, text, "the same command with another name");
  };
  if (app_.owner == AppRoleState::unrelated)
    return taken(fmt::format("role {} already exists and does not belong to an application", app_.name));
  if (options_.read_only && app_.reader == AppRoleState::unrelated)
    return taken(fmt::format("role {} already exists and does not belong to this application", app_.reader_name()));
  if (!app_.database_owner.empty() && app_.database_owner != app_.name)
    return taken(fmt::format("database {} already exists and is owned by {}", app_.name, app_.database_owner));
  if (app_.alias_is_taken && app_.owner != AppRoleState::complete)
    return taken(fmt::format("database {} already exists, so that name cannot connect to a replica of {}",
                             app_.reader_name(), app_.name));
  // Their old passwords must not give access to a new database.
  for (const bool read_only : {false, true}) {
    if (!app_.database_owner.empty() || state_of(read_only) != AppRoleState::complete) continue;
    const std::string role = login_of(read_only).role;
    return give_up(Exit::refused,
                   fmt::format("database {} was dropped or renamed, but role {} still exists", app_.name, role),
                   fmt::format("pgdba psql -- -c 'DROP ROLE {}'", net::quote_identifier(role)));
  }
  return check_not_locked();
}

// Locking an application out is the operator's decision, which a repeated `create` must not reverse.
Outcome<void> AppCommand::check_not_locked() const {
  const auto locked = [](const std::string& text, const std::string& statement) {
    return give_up(Exit::refused, text, fmt::format("pgdba psql -- -c '{}'", statement));
  };
  for (const bool read_only : {false, true}) {
    if (state_of(read_only) != AppRoleState::complete || !(read_only ? app_.reader_is_locked : app_.owner_is_locked))
      continue;
    const std::string role = login_of(read_only).role;
    return locked(fmt::format("role {} is not permitted to log in", role),
                  fmt::format("ALTER ROLE {} LOGIN", net::quote_identifier(role)));
  }
  if (app_.owner == AppRoleState::complete && app_.database_is_locked)
    return locked(fmt::format("database {} has a connection limit of 0", app_.name), open_app_database_sql(app_));
  return {};
}

AppLogin AppCommand::login_of(bool read_only) const {
  const std::string role = read_only ? app_.reader_name() : app_.name;
  const deploy::Urls urls = superuser_.connections.urls(role, app_.name);
  deploy::Url url = superuser_.connections.poolers.empty() ? urls : urls.pooler;
  if (read_only && superuser_.connections.poolers.empty()) {
    // The sessions of this role are read-only on the primary too. PgJDBC cannot tell them from those on a standby.
    // Nor can libpq 13, with which the URL is tested if this system has no newer one.
    const bool selects_primary = pg_has(net::libpq_major(), PgFeature::session_attrs_primary_standby);
    replace_parameter(url.libpq, "target_session_attrs=read-write",
                      selects_primary ? "target_session_attrs=primary" : "target_session_attrs=any");
    replace_parameter(url.jdbc, "targetServerType=primary", "targetServerType=any");
  }
  return {role, read_only, url.libpq, url.jdbc, app_.alias_is_taken ? "" : urls.pooler_ro, {}};
}

Result<void> AppCommand::create_objects(const AppLogin& login) {
  if (state_of(login.read_only) == AppRoleState::absent) {
    if (auto done = session_.execute(create_app_role_sql(login.role, login.read_only)); !done) return done;
    context_.progress.phase("created role " + login.role);
  }
  if (!login.read_only && app_.database_owner.empty()) {
    if (auto done = session_.execute(create_app_database_sql(app_.name, locale_)); !done) return done;
    context_.progress.phase("created database " + app_.name);
  }
  if (auto granted = grant_missing(login); !granted) return std::unexpected(granted.error());
  return login.read_only ? Result<void>() : session_.execute(open_app_database_sql(app_));
}

Result<void> AppCommand::connect_to_database(deploy::AdminSession& database, const AppState& app) const {
  net::PgTarget target = superuser_.primary;
  target.dbname = app.name;
  return database.connect(target);
}

// Returns the statements, which a dry run does not execute.
Result<std::vector<std::string>> AppCommand::grant_missing(const AppLogin& login) {
  deploy::AdminSession database(context_.loop, from_seconds(options_.timeout_s));
  auto repair = connect_to_database(database, app_).and_then([&] {
    return missing_app_privileges(database, app_, login.read_only);
  });
  if (!repair) return std::unexpected(repair.error());
  // With default privileges in place, an object can lack a privilege only because it was revoked deliberately.
  const bool new_reader = login.read_only && app_.reader != AppRoleState::complete;
  const std::string_view kinds = new_reader ? kAllObjectKinds : repair->kinds_without_defaults;
  const auto find_objects = [&] { return missing_object_privileges(database, app_, kinds); };
  const auto execute = [&](const std::vector<std::string>& statements) {
    return statements.empty() ? Result<void>() : database.execute(join(statements, ";"));
  };
  const auto objects = find_objects();
  if (!objects) return objects;
  std::vector<std::string>& statements = repair->statements;
  statements.append_range(*objects);
  if (context_.progress.dry_run()) return statements;
  // The second round covers the tables that were created before the default privileges were committed.
  return execute(statements).and_then(find_objects).and_then(execute).transform([&] { return statements; });
}

// Returns the statements as the plan of a dry run.
Result<std::string> AppCommand::repair(const AppLogin& login) {
  const auto statements = grant_missing(login);
  if (!statements) return std::unexpected(statements.error());
  std::string plan;
  for (const std::string& statement : *statements) {
    plan += fmt::format("would run {}\n", statement);
    if (!context_.progress.dry_run()) context_.progress.phase("ran " + statement);
  }
  return plan;
}

Result<void> AppCommand::set_password(AppLogin& login) {
  const Secret& given = given_password(login.read_only);
  auto password = given.empty() ? deploy::generate_secret() : given;
  if (!password) return std::unexpected(password.error());
  login.password = std::move(*password);
  const auto verifier = net::scram_verifier(login.password, login.role);
  if (!verifier) return std::unexpected(verifier.error());
  auto done = session_.execute(
      fmt::format("ALTER ROLE {} PASSWORD {}", net::quote_identifier(login.role), net::quote_literal(*verifier)));
  if (done) context_.progress.phase("set the password of " + login.role);
  return done;
}

void AppCommand::verify(AppAccess& access) {
  // A pooler delays further attempts after a replica has rejected a login, so the replicas get time to catch up.
  const auto position = session_.query("SELECT pg_current_wal_flush_lsn() AS lsn");
  for (const Wait wait(context_.loop.after(3s), 25ms); position && !wait.expired(); wait.sleep()) {
    const auto behind = session_.query("SELECT 1 FROM pg_stat_replication WHERE replay_lsn < " +
                                       net::quote_literal(position->text(0, "lsn").value_or("0/0")));
    if (!behind || behind->empty()) break;
  }
  for (const AppLogin& login : access.logins) {
    if (login.password.empty()) continue;
    const auto verified =
        verify_app_login(context_, superuser_.connections.poolers, superuser_.primary, options_, login);
    if (verified) continue;
    if (access.unverified) context_.progress.failure(*access.unverified);
    access.unverified = verified.error();
    const auto expired = session_.query("SELECT 1 FROM pg_roles WHERE rolvaliduntil < now() AND rolname = " +
                                        net::quote_literal(login.role));
    if (expired && !expired->empty())
      access.unverified->next = fmt::format("ALTER ROLE {} VALID UNTIL 'infinity'   (its password has expired)",
                                            net::quote_identifier(login.role));
  }
}

Outcome<AppAccess> AppCommand::create() {
  const auto ready =
      read_password().and_then([&] { return load(true); }).and_then([&] { return check_conflicts(); }).and_then([&] {
        return choose_locale();
      });
  if (!ready) return std::unexpected(ready.error());
  const auto failure = [&](const Error& error) {
    return std::unexpected(as_failure(error, command("create", options_.read_only)));
  };
  AppAccess access{{login_of(false)}, superuser_.primary.sslrootcert, {}};
  if (options_.read_only || app_.reader == AppRoleState::complete) access.logins.push_back(login_of(true));
  std::string plan = app_.database_owner.empty() ? fmt::format("would create database {}\n", app_.name) : "";
  std::string completion;
  for (AppLogin& login : access.logins) {
    if (state_of(login.read_only) == AppRoleState::complete) {
      context_.progress.say(fmt::format("role {} already exists; for a new password, run: {}", login.role,
                                        command("rotate", login.read_only)));
      if (!login.read_only && !owner_password_.empty())
        context_.progress.warn("--password-file has no effect on an existing role");
      const auto repaired = repair(login);
      if (!repaired) return failure(repaired.error());
      plan += *repaired;
    } else if (context_.progress.dry_run()) {
      plan += fmt::format("would set up the {} role {} with a new password\n", login.read_only ? "read-only" : "owner",
                          login.role);
    } else {
      if (auto done = create_objects(login).and_then([&] { return set_password(login); }); !done)
        return failure(done.error());
      completion += complete_app_role_sql(login.role, login.read_only);
    }
  }
  for (const std::string& statement : app_option_statements(app_, options_.createdb || app_.owner_creates_databases,
                                                            options_.route_reads || app_.routes_reads)) {
    plan += fmt::format("would run {}\n", statement);
    completion += statement;
  }
  if (context_.progress.dry_run()) {
    context_.progress.plan(plan.empty() ? "would change nothing\n" : plan);
    return AppAccess();
  }
  access.changed = !plan.empty() || !completion.empty();
  if (completion.empty()) return access;
  verify(access);
  if (auto done = session_.execute(completion); !done) return failure(done.error());
  for (AppLogin& login : access.logins) {
    if (!given_password(login.read_only).empty()) login.password = {};  // the caller has it, and logs must not
  }
  return access;
}

Outcome<AppAccess> AppCommand::url(bool lock) {
  if (auto ready = load(lock); !ready) return std::unexpected(ready.error());
  if (app_.owner == AppRoleState::absent || app_.owner == AppRoleState::unrelated)
    return give_up(Exit::usage, fmt::format("application {} does not exist", app_.name), "pgdba app list");
  const AppLogin login = login_of(options_.read_only);
  if (app_.database_owner.empty() || state_of(options_.read_only) != AppRoleState::complete)
    return give_up(Exit::refused,
                   (app_.database_owner.empty() ? "database " + app_.name : "role " + login.role) + " is not set up",
                   command("create", options_.read_only));
  return AppAccess{{login}, superuser_.primary.sslrootcert, {}};
}

Outcome<AppAccess> AppCommand::rotate() {
  auto access = url(true);
  if (!access) return access;
  AppLogin& login = access->logins.front();
  if (context_.progress.dry_run()) {
    context_.progress.plan(fmt::format("would replace the password of {}\n", login.role));
    return AppAccess();
  }
  const auto confirmed = context_.progress.confirm(
      fmt::format("The current password of {} will stop working immediately. Continue?", login.role));
  if (!confirmed) return std::unexpected(confirmed.error());
  if (auto done = set_password(login); !done)
    return std::unexpected(as_failure(
        std::move(done.error()).context("could not confirm the change, so the old password may no longer work"),
        command("rotate", options_.read_only)));
  access->changed = true;
  verify(*access);
  return access;
}

const char* AppCommand::judge(const AppState& app) const {
  if (app.owner == AppRoleState::incomplete || app.reader == AppRoleState::incomplete) return "incomplete";
  if (app.database_owner != app.name) return "no database";
  deploy::AdminSession database(context_.loop, from_seconds(options_.timeout_s));
  const auto repair = connect_to_database(database, app).and_then([&] { return privilege_repairs(database, app); });
  if (!repair) {
    context_.progress.warn(fmt::format("could not check database {}: {}", app.name, repair.error().text));
    return "unknown";
  }
  if (repair->empty()) return "ready";
  context_.progress.warn(
      fmt::format("{0} does not have the standard privileges; to compare: pgdba app create {0} --dry-run", app.name));
  return "privileges differ";
}

Outcome<std::vector<AppSummary>> AppCommand::list() {
  if (auto ready = connect(); !ready) return std::unexpected(ready.error());
  const auto apps = read_apps(session_);
  if (!apps) return std::unexpected(as_failure(apps.error(), action_->status_command()));
  std::vector<AppSummary> out;
  for (const AppState& app : *apps)
    out.push_back({app.name, app.reader == AppRoleState::complete ? app.reader_name() : "", judge(app)});
  return out;
}

}  // namespace

Outcome<AppAccess> app_create(Context& context, const AppOptions& options) {
  return AppCommand(context, options).create();
}

Outcome<AppAccess> app_rotate(Context& context, const AppOptions& options) {
  return AppCommand(context, options).rotate();
}

Outcome<AppAccess> app_url(Context& context, const AppOptions& options) {
  return AppCommand(context, options).url(false);
}

Outcome<std::vector<AppSummary>> app_list(Context& context, const AppOptions& options) {
  return AppCommand(context, options).list();
}

}  // namespace pgdba::ops
