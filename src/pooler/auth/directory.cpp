#include "pooler/auth/directory.h"

#include <algorithm>
#include <unistd.h>
#include <utility>

#include "conf/pooler_rules.h"
#include "net/log.h"
#include "pool/login/client_login.h"
#include "pooler/auth/auth_answer.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_md5.h"
#include "wire/pg_parse.h"

namespace pgdba::pooler {

namespace {

// So long a login waits for auth_query when an earlier answer is known: longer than a planned switchover mostly takes.
constexpr pool::TimePoint kKnownSecretAfter = 1'000'000;
// For the superuser of a generated auth_file, whose logins must go on while the primary fails.
constexpr pool::TimePoint kListedSecretAfter = 150'000;

void say_dropped(std::string_view name) {
  log::warning("pooler", "dropping database '{}' as it does not exist anymore or inactive auto-database", name);
}

}  // namespace

ClientDirectory::ClientDirectory(std::shared_ptr<const Loaded> loaded, std::string seed, SecretCache& secrets)
    : seed_(std::move(seed)), secrets_(secrets) {
  reload(std::move(loaded));
}

ClientDirectory::~ClientDirectory() = default;

void ClientDirectory::attach(Worker& worker) {
  worker_ = &worker;
  if (worker.number() == 0) derive_stored({});
}

void ClientDirectory::reload(std::shared_ptr<const Loaded> loaded) {
  const std::shared_ptr<const Loaded> before = std::exchange(loaded_, std::move(loaded));  // entries point into it
  if (before != nullptr && before->tls.servers_mark != loaded_->tls.servers_mark) reconnect_servers("database configuration changed: TLS settings changed");
  settings_ = core_settings(loaded_->config.settings);
  settings_.float_digits_optional = loaded_->profile.generated;  // JDBC sends it
  if (auto options = conf::parse_ldap_options(loaded_->config.settings.auth_ldap_options)) {
    ldap_ = std::make_shared<const conf::LdapOptions>(std::move(*options));
  }
  size_t verifiers = 0;
  for (const auto& [name, secret] : loaded_->userlist.users) verifiers += secret.reveal().starts_with("SCRAM-SHA-256$") ? 1 : 0;
  scram_in_file_ = 2 * verifiers > loaded_->userlist.users.size();
  std::vector<const Entry*> moved;
  for (auto& [name, entry] : databases_) {
    const conf::DatabaseEntry* old = entry->conf;
    const Found found = find_entry(name);
    entry->conf = found.conf;
    if (found.conf != nullptr) entry->database = make_database(found, name);
    else if (old != nullptr && worker_ != nullptr && worker_->number() == 0) say_dropped(name);
    if (old != nullptr && entry->conf != nullptr && old->user && entry->conf->user && *old->user != *entry->conf->user) {
      entry->former_users.push_back(*old->user);
    }
    if (old != nullptr && (entry->conf == nullptr || conf::needs_reconnect(*old, *entry->conf))) {
      entry->changed_in = loaded_->number;
      moved.push_back(entry.get());
    }
  }
  for (auto& [name, user] : users_) {
    const conf::UserEntry* found = conf::find_user(loaded_->config, name);
    *user = found != nullptr ? core_user(*found) : pool::User{};
    user->name = name;
  }
  if (worker_ == nullptr) return;
  ++derivation_;
  if (worker_->number() == 0) derive_stored({});
  reload_read_databases();
  for (const Entry* entry : moved) settle_servers(*entry);
  for (const auto& pool : worker_->core().pools()) {
    if (pool->user_settings == nullptr) pool->user_settings = settings_of(pool->user);
    pool->readers.known = false;
    pool::PoolMode mode = pool->database->pool_mode.value_or(settings_.pool_mode);
    if (pool->user_settings != nullptr && pool->user_settings->pool_mode) mode = *pool->user_settings->pool_mode;
    if (mode != pool->mode) worker_->core().set_mode(*pool, mode);
  }
  worker_->core().forget_failures();
}

// Its servers lead to where the entry led before.
void ClientDirectory::settle_servers(const Entry& entry) {
  pool::Core& core = worker_->core();
  std::vector<pool::Server*> servers;
  for (const auto& pool : core.pools()) {
    if (pool->database->entry() != entry.database.name) continue;
    pool->failure.reset();
    for (pool::ServerList* list : {&pool->idle, &pool->assigned, &pool->busy, &pool->arriving}) {
      for (pool::Server& server : *list) servers.push_back(&server);
    }
  }
  for (pool::Server* server : servers) core.retire(*server, entry.conf == nullptr ? "database removed" : "database configuration changed");
}

// Each server goes when it is free.
void ClientDirectory::reconnect_servers(const std::string& why) {
  if (worker_ == nullptr) return;
  for (const auto& pool : worker_->core().pools()) {
    for (pool::ServerList* list : {&pool->idle, &pool->assigned, &pool->busy, &pool->arriving}) {
      for (pool::Server& server : *list) {
        server.close_when_free = true;
        server.close_reason = why;
      }
    }
  }
}

// On a unix socket nobody listens in.
pool::Tls ClientDirectory::tls_policy(const pool::Client& client) {
  const bool local = worker_->peer_of(client).size == 0;
  return loaded_->tls.clients != nullptr && !local ? pool::Tls::accept : pool::Tls::refuse;
}

ClientDirectory::Found ClientDirectory::find_entry(std::string_view name) const {
  if (const auto* own = conf::find_database(loaded_->config, name)) return {own, name};
  if (const Found best = by_suffix(name); best.conf != nullptr && !is_real(name)) return best;
  return {conf::find_template(loaded_->config), name};
}

ClientDirectory::Found ClientDirectory::by_suffix(std::string_view name) const {
  Found best;
  for (const conf::DatabaseEntry& entry : loaded_->config.databases) {
    if (entry.is_template() || !entry.name.starts_with('*')) continue;
    const std::string_view suffix = std::string_view(entry.name).substr(1);
    if (name.size() <= suffix.size() || !name.ends_with(suffix)) continue;
    if (best.conf == nullptr || best.conf->name.size() < entry.name.size()) best = {&entry, name.substr(0, name.size() - suffix.size())};
  }
  return best;
}

bool ClientDirectory::has_database(std::string_view name) const { return name == kConsole || find_entry(name).conf != nullptr; }

bool ClientDirectory::follows_cluster(std::string_view name) const {
  return name != kConsole && has_database(name) && find_entry(name).conf->role.has_value();
}

bool ClientDirectory::leads_to_primary(std::string_view name) const {
  return follows_cluster(name) && find_entry(name).conf->role == conf::Role::primary;
}

pool::Database ClientDirectory::make_database(const Found& found, std::string_view requested) {
  pool::Database made = core_database(*found.conf, std::string(requested));
  if (!found.conf->dbname) made.server_name = found.name;
  made.automatic = made.automatic || found.conf->name.starts_with('*');
  return made;
}

std::string ClientDirectory::may_begin(const pool::Client& client) {
  const bool demanded = loaded_->tls.clients != nullptr && loaded_->tls.clients->mode >= conf::SslMode::require;
  const bool local = worker_->peer_of(client).size == 0;
  return demanded && !local && worker_->tls_of(client) == nullptr ? "SSL required" : "";
}

// The handshake has checked the certificate; whose it is, is its common name.
pool::Method ClientDirectory::by_certificate(const pool::Client& client, std::string_view map, std::string_view user) {
  const TlsStream* tls = worker_->tls_of(client);
  std::string_view why;
  if (tls == nullptr) why = "TLS connection required";
  else if (!tls->peer_has_certificate()) why = "TLS client certificate required";
  else if (const std::string name = tls->common_name(); name.empty() || !conf::ident_allows(loaded_->ident, map, name, user)) {
    why = "TLS certificate name mismatch";
  }
  if (why.empty()) return pool::Method::external;
  worker_->refuse(client, why);
  return pool::Method::reject;
}

pool::Database* ClientDirectory::database(std::string_view name) {
  if (auto found = databases_.find(name); found != databases_.end()) {
    return found->second->conf == nullptr ? nullptr : &found->second->database;
  }
  const Found lookup = find_entry(name);
  if (lookup.conf == nullptr || name.starts_with(kMemberDatabasePrefix) || name.starts_with(kReadsDatabasePrefix)) return nullptr;
  auto entry = std::make_unique<Entry>();
  entry->conf = lookup.conf;
  entry->database = make_database(lookup, name);
  if (entry->database.automatic) {
    if (name.size() > conf::kMaxDatabaseName) return nullptr;
    // The console asks "*" where its users' passwords are; it is no database.
    if (name != kConsole) log::info("pooler", "registered new auto-database: {}", name);
  }
  entry->changed_in = loaded_->number;
  if (worker_ != nullptr) entry->used_at = worker_->core().now();
  pool::Database* made = &entry->database;
  databases_.emplace(std::string(name), std::move(entry));
  return made;
}

const pool::User* ClientDirectory::settings_of(std::string_view user) {
  if (auto found = users_.find(user); found != users_.end()) return found->second.get();
  const conf::UserEntry* conf = conf::find_user(loaded_->config, user);
  if (conf == nullptr) return nullptr;
  return users_.emplace(std::string(user), std::make_unique<pool::User>(core_user(*conf))).first->second.get();
}

const conf::HbaRule* ClientDirectory::rule_for(const pool::Client& client, std::string_view database, std::string_view user) const {
  return conf::match_hba(loaded_->hba, {.address = worker_->peer_of(client), .tls = worker_->tls_of(client) != nullptr,
                                        .physical_replication = client.physical, .database = database, .user = user});
}

pool::Method ClientDirectory::method_for(const pool::Client& client, std::string_view database, std::string_view user) {
  const conf::PoolerSettings& settings = loaded_->config.settings;
  // Who may run the process may also look after it.
  if (database == kConsole && owns_process(client)) return pool::Method::external;
  switch (settings.auth_type) {
    case conf::AuthType::any: return pool::Method::any;
    case conf::AuthType::trust: return pool::Method::trust;
    case conf::AuthType::plain: return pool::Method::password;
    case conf::AuthType::md5: return pool::Method::md5;
    case conf::AuthType::scram_sha_256: return pool::Method::scram;
    case conf::AuthType::cert: return by_certificate(client, {}, user);
    case conf::AuthType::pam:
    case conf::AuthType::ldap: return pool::Method::outside;
    case conf::AuthType::hba: break;
  }
  const conf::HbaRule* rule = rule_for(client, database, user);
  if (rule == nullptr) return pool::Method::none;
  switch (rule->method) {
    case conf::HbaMethod::trust: return pool::Method::trust;
    case conf::HbaMethod::md5: return pool::Method::md5;
    case conf::HbaMethod::password: return pool::Method::password;
    case conf::HbaMethod::scram_sha_256: return pool::Method::scram;
    case conf::HbaMethod::peer: {
      const std::string name = worker_->peer_user(client);
      return !name.empty() && conf::ident_allows(loaded_->ident, rule->map, name, user) ? pool::Method::external : pool::Method::reject;
    }
    case conf::HbaMethod::cert: return by_certificate(client, rule->map, user);
    case conf::HbaMethod::pam:
    case conf::HbaMethod::ldap: return pool::Method::outside;
    case conf::HbaMethod::reject: break;
  }
  return pool::Method::reject;
}

pool::Directory::Lookup ClientDirectory::secret_of(pool::Client& client, std::string_view database, std::string_view user) {
  if (wait_for_policy(client) || ask_whether_real(client, database)) return {.pending = true, .secret = {}};
  return find_secret(client, database, user);
}

// The generated auth_file lists the superuser so that the console is available without a server. Its entry is only a
// fallback: the password that counts is the one in PostgreSQL, which an operator can change at any time.
bool ClientDirectory::follows_server(std::string_view user) const {
  const conf::PoolerSettings& settings = loaded_->config.settings;
  return user == "postgres" && !settings.auth_user.empty() && settings.auth_user != user && !settings.auth_dbname.empty() &&
         settings.auth_query.find("pgdba.user_lookup") != std::string::npos;
}

// For a login while no server answers auth_query.
std::optional<Secret> ClientDirectory::last_secret(std::string_view user) const {
  if (auto cached = secrets_.secret(user)) return cached;
  const Secret* listed = loaded_->userlist.find(user);
  return listed != nullptr ? std::optional(*listed) : std::nullopt;
}

pool::Directory::Lookup ClientDirectory::find_secret(pool::Client& client, std::string_view database, std::string_view user) {
  if (const std::string refusal = policy_refusal(client, database); !refusal.empty()) {
    worker_->refuse(client, refusal);
    return {};
  }
  const Secret no_password{std::string()};
  if (database == kConsole && owns_process(client)) return {.pending = false, .secret = no_password};
  // Users of PAM need not be known to us, as in PgBouncer; those of LDAP do.
  if (client.login->method == pool::Method::outside && judge_of(client).pam) return {.pending = false, .secret = no_password};
  if (const Secret* known = loaded_->userlist.find(user)) {
    if (!follows_server(user)) return {.pending = false, .secret = *known};
    const conf::PoolerSettings& settings = loaded_->config.settings;
    pool::Database* asked = this->database(settings.auth_dbname);
    const pool::Core& core = worker_->core();
    if (asked == nullptr || core.disabled(asked->name) || core.paused(asked->name) || !core.is_open(asked->route)) return {.secret = last_secret(user)};
    ask(client, *asked, settings.auth_user, settings.auth_query, {.user = std::string(user), .console = database == kConsole});
    return {.pending = true, .secret = {}};
  }
  // An entry in [users] is about limits only: it lets nobody in.
  const Found entry = find_entry(database);
  if (entry.conf == nullptr) return {};
  const conf::PoolRules rules = conf::pool_rules(loaded_->config, *entry.conf, database, user);
  if (rules.auth_user.empty()) return {};
  // A database of "*" is made for who is in; before that only when it is the one to ask.
  const bool there = rules.auth_dbname.empty();
  if (rules.auth_dbname == kConsole) {
    worker_->log(pool::LogLevel::error, &client, "cannot use the reserved \"pgbouncer\" database as an auth_dbname");
    worker_->core().close_client(client, {.text = "bouncer config error"});
    return {};
  }
  pool::Database* asked = this->database(there ? database : rules.auth_dbname);
  if (asked == nullptr && there) return {};
  if (asked == nullptr) {
    log::error("pooler", "authentication database \"{}\" is not configured.", rules.auth_dbname);
    worker_->core().close_client(client, {.text = "bouncer config error"});
    return {};
  }
  pool::Core& core = worker_->core();
  if (core.disabled(asked->name)) {
    const std::string why = std::string(there ? "" : "authentication ") + "database \"" + asked->name + "\" is disabled";
    core.close_client(client, {.text = why});
    return {};
  }
  // While nobody can be asked, what was answered last lets its user in: who has logged in before need not wait.
  if (!core.is_open(asked->route) && !uses_any_member(*asked)) {
    if (auto cached = secrets_.secret(user)) return {.secret = *cached};
  }
  ask(client, *asked, rules.auth_user, rules.auth_query, {.user = std::string(user), .there = there});
  return {.pending = true, .secret = {}};
}

void ClientDirectory::ask(pool::Client& client, pool::Database& asked, const std::string& as, std::string_view sql, Question question) {
  if (uses_any_member(asked)) return query_all_members(client, asked, as, sql, question);
  pool::Core& core = worker_->core();
  pool::Client& own = core.open_own(core.pool_for(asked, as, settings_of(as)));
  question.waiting = client.id;
  question.asked_at = core.now();
  question.leadership = news_.leadership();
  const Question& open = questions_[&own] = std::move(question);
  worker_->remember(client);
  std::string request;
  const wire::Value value = open.database.empty() ? open.user : open.database;
  wire::append_parse(request, "", sql, {});
  wire::append_bind(request, "", "", {&value, 1});
  wire::append_describe(request, 'P', "");
  wire::append_execute(request, "");
  wire::append_sync(request);
  // Not from within the core's own call: the answer may be there at once.
  worker_->later(own, std::move(request));
}

void ClientDirectory::own_output(pool::Client& own, std::string_view bytes) {
  auto found = questions_.find(&own);
  if (found == questions_.end()) return;
  std::string& answer = found->second.answer;
  answer.append(bytes);
  AuthAnswer read = read_auth_answer(answer);
  if (read.ready) answered(own, false, std::move(read.secret), read.problem, read.of_config);
}

void ClientDirectory::own_closed(pool::Client& own) { answered(own, true, std::nullopt, "no server was available"); }

void ClientDirectory::answered(pool::Client& own, bool ended, std::optional<Secret> secret, std::string_view problem, bool of_config) {
  auto found = questions_.find(&own);
  if (found == questions_.end()) return;
  Question question = std::move(found->second);
  questions_.erase(found);
  if (!decides_login(own, ended, question, !problem.empty())) return;
  if (!question.database.empty()) {
    return name_answered(ended ? nullptr : &own, question, problem.empty() ? std::optional(secret.has_value()) : std::nullopt);
  }
  if (!problem.empty()) {
    log::warning("pooler", "{} (auth_query for {})", problem, question.user);
    secret = last_secret(question.user);
    // There is no such database, which is said after the login only: to the client it looks like a wrong password.
    const auto& failure = own.pool->failure;
    const bool nowhere = question.there && failure && failure->sqlstate == "3D000";
    if (!secret && !nowhere) {  // says nothing about the user, so it may be said
      worker_->finish_own(ended ? nullptr : &own, question.waiting, std::nullopt,
                          of_config ? "bouncer config error" : "no server was available for the password lookup (auth_query)");
      return;
    }
  } else if (secret) {
    secrets_.remember(question.user, *secret);
  } else {
    secrets_.forget(question.user);
    if (question.console) secret = last_secret(question.user);
  }
  worker_->finish_own(ended ? nullptr : &own, question.waiting, std::move(secret));
}

wire::ScramVerifier ClientDirectory::mock(std::string_view user) {
  const int iterations = loaded_->config.settings.scram_iterations;
  return wire::mock_verifier(user, seed_, iterations > 0 ? static_cast<uint32_t>(iterations) : wire::kDefaultScramIterations);
}

// As most of those are stored whom auth_query has found, else as most in auth_file; PostgreSQL's own default where nothing
// is known yet.
bool ClientDirectory::mostly_scram() {
  if (auto queried = secrets_.mostly_scram()) return *queried;
  const bool asks = !loaded_->config.settings.auth_user.empty();
  return asks || scram_in_file_;
}

std::optional<wire::ScramKeys> ClientDirectory::derived_keys(std::string_view user, const Secret& password, const wire::ScramChallenge& challenge) {
  return secrets_.derived(user, password, challenge);
}

void ClientDirectory::keep_derived(std::string_view user, const Secret& password, const pool::KnownKeys& keys) {
  secrets_.keep_derived(user, password, keys);
}

// Of passwords that auth_file has in clear text, so that their users need not wait for it at login: one after the other,
// from the one after `last`.
void ClientDirectory::derive_stored(const std::string& last) {
  const conf::AuthType type = loaded_->config.settings.auth_type;
  if (type != conf::AuthType::scram_sha_256 && type != conf::AuthType::hba) return;
  const auto& users = loaded_->userlist.users;
  for (auto next = last.empty() ? users.begin() : users.upper_bound(last); next != users.end(); ++next) {
    const auto& [user, secret] = *next;
    const std::string& stored = secret.reveal();
    if (stored.empty() || stored.starts_with("SCRAM-SHA-256$") || wire::is_md5_secret(stored)) continue;
    const wire::ScramChallenge challenge = mock(user).challenge;
    if (secrets_.derived(user, secret, challenge)) continue;
    auto keys = std::make_shared<Result<wire::ScramKeys>>(fail(Errc::cancelled, "not computed"));
    worker_->help([keys, secret = secret, challenge] { *keys = wire::scram_keys(secret.reveal(), challenge); },
                  [this, keys, user = user, secret = secret, challenge, run = derivation_] {
                    if (*keys) secrets_.keep_derived(user, secret, {challenge, **keys});
                    if (run == derivation_) derive_stored(user);  // else a reload has begun anew
                  });
    return;
  }
}

std::string ClientDirectory::certificate_digest(const pool::Client& client) {
  const TlsStream* tls = worker_->tls_of(client);
  return tls == nullptr ? std::string() : tls->context()->digest;
}

void ClientDirectory::remember(std::string_view user, const pool::KnownKeys& keys) {
  secrets_.remember(user, keys);
}

void ClientDirectory::remember_password(std::string_view user, const Secret& password) { secrets_.remember_password(user, password); }

bool ClientDirectory::has_user_idle_timeouts() const {
  return std::ranges::any_of(loaded_->config.users, [](const conf::UserEntry& user) { return user.client_idle_timeout.has_value(); });
}

std::vector<pool::Database*> ClientDirectory::filled() {
  std::vector<pool::Database*> found;
  for (const conf::DatabaseEntry& entry : loaded_->config.databases) {
    const bool wanted = entry.user && !entry.is_template() && entry.min_pool_size.value_or(settings_.min_pool_size) > 0;
    if (pool::Database* made = wanted ? database(entry.name) : nullptr) found.push_back(made);
  }
  return found;
}

bool ClientDirectory::was_answered_before(const Question& question) {
  return question.database.empty() ? last_secret(question.user).has_value() : databases_.contains(question.database);
}

void ClientDirectory::tick(pool::TimePoint now) {
  for (const uint64_t client : std::exchange(deferred_logins_, {})) repeat_lookup(nullptr, client);
  std::vector<pool::Client*> late;
  for (const auto& [own, question] : questions_) {
    const pool::TimePoint longest = follows_server(question.user) ? kListedSecretAfter : kKnownSecretAfter;
    if (now - question.asked_at > longest && (question.waiting == 0 || was_answered_before(question))) late.push_back(own);
  }
  for (pool::Client* own : late) answered(*own, false, std::nullopt, "the server has not answered; using cached credentials");
}

pool::Credentials ClientDirectory::credentials(const pool::Pool& pool) {
  pool::Credentials shown;
  const pool::Database& database = *pool.database;
  if (database.forced_user && *database.forced_user == pool.user && !database.forced_password.empty()) {
    shown.secret = database.forced_password;
  } else if (const pool::Credentials* both = loaded_->rotating.find(pool.user)) {
    return *both;
  } else if (const Secret* known = loaded_->userlist.find(pool.user)) {
    shown.secret = *known;
  } else if (auto queried = secrets_.secret(pool.user)) {
    shown.secret = *queried;
  }
  if (shown.secret.reveal().starts_with("SCRAM-SHA-256$")) shown.secret = Secret();
  if (shown.secret.empty() || wire::is_md5_secret(shown.secret.reveal())) {
    if (auto typed = secrets_.password(pool.user)) shown.secret = *typed;  // can do what a hash cannot
  }
  shown.keys = secrets_.keys(pool.user);
  return shown;
}

void ClientDirectory::each_database(const std::function<void(const pool::Database&, const conf::DatabaseEntry&)>& call) const {
  for (const conf::DatabaseEntry& entry : loaded_->config.databases) {
    if (!entry.is_template()) call(core_database(entry, entry.name), entry);
  }
  for (const auto& [name, entry] : databases_) {
    if (entry->conf != nullptr && entry->conf->is_template()) call(entry->database, *entry->conf);
  }
}

std::string ClientDirectory::admit_client(const pool::Client& client, const pool::Database& database) {
  return worker_->admit(client, database);
}

void ClientDirectory::forget_client(const pool::Client& client, const pool::Database& database) {
  worker_->forget(client, database);
}

}  // namespace pgdba::pooler
