// --generate-config and --generate-sample-config. This calls libpq directly, because net::PgConnection ignores the
// connection strings, variables and password files that a user expects to work here.
#include <fmt/format.h>
#include <libpq-fe.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <random>

#include "agent/config_commands.h"
#include "agent/startup.h"
#include "base/host_port.h"
#include "base/text.h"
#include "conf/effective.h"
#include "net/pq.h"
#include "os/durable.h"
#include "os/process.h"
#include "pg/config/start_settings.h"
#include "pg/server/processes.h"
#include "wire/json_value.h"

namespace pgdba::agent {

namespace {

using wire::JsonValue;
using SourceConnection = std::unique_ptr<PGconn, decltype(&PQfinish)>;

constexpr std::string_view kGeneratedConfigHeader =
    "# Review name, etcd3, the addresses and pg_hba, then start the agent: pgdba agent FILE\n"
    "# All members need the same scope, etcd3 and passwords.\n";

// reset_val, because current_setting() shows an inactive archive_command as "(disabled)".
constexpr const char* kSourceSettingsQuery = R"(SET statement_timeout = '30s';
SELECT json_build_object(
  'values', json_object_agg(lower(name), CASE vartype WHEN 'string' THEN reset_val ELSE current_setting(name) END),
  'configured', json_object_agg(lower(name), source IN ('configuration file', 'command line')),
  'superuser', current_setting('is_superuser')::bool,
  'managed', current_setting('pgdba.config_generation', true) <> '',
  'has_replicator', to_regrole('replicator') IS NOT NULL)
FROM pg_settings WHERE context <> 'internal')";

// They can contain secrets or differ between members, so they are not stored in etcd.
constexpr std::string_view kMemberParameters[] = {
    "archive_command",          "restore_command",        "archive_cleanup_command", "recovery_end_command",
    "recovery_min_apply_delay", "ssl_passphrase_command", "unix_socket_directories"};

struct ConfigDraft {
  std::string scope = "postgres";
  std::string listen = "127.0.0.1";
  uint16_t port = 5432;
  std::string replication_user = "replicator";
  std::string hba_method = "scram-sha-256";
  JsonValue superuser, postgresql, pg_hba, dcs, bootstrap;
  JsonValue cluster_parameters = JsonValue::object();
};

JsonValue login_with_new_password(const std::string& user) {
  std::random_device random;
  return JsonValue()
      .set("username", user)
      .set("password", fmt::format("{:08x}{:08x}{:08x}{:08x}", random(), random(), random(), random()));
}

Result<SourceConnection> connect_to_source(const std::string& dsn) {
  const char* password = nullptr;
  for (;;) {
    const char* keys[] = {"connect_timeout", "dbname", "client_encoding", "password", nullptr};
    const char* values[] = {"10", dsn.c_str(), "UTF8", password, nullptr};
    SourceConnection connection(PQconnectdbParams(keys, values, 1), PQfinish);
    if (PQstatus(connection.get()) == CONNECTION_OK) return connection;
    const bool prompt =
        password == nullptr && PQconnectionNeedsPassword(connection.get()) != 0 && ::isatty(STDIN_FILENO) != 0;
    password = prompt ? ::getpass("Password: ") : nullptr;
    if (password == nullptr) {
      return fail(Errc::unavailable,
                  fmt::format("{}\nSpecify the server with --dsn 'host=HOST port=PORT user=SUPERUSER' and PGPASSWORD.",
                              trim(PQerrorMessage(connection.get()))));
    }
  }
}

JsonValue login_of_connection(PGconn* connection) {
  JsonValue login;
  login.set("username", PQuser(connection));
  if (const char* password = PQpass(connection); password != nullptr && *password != '\0')
    login.set("password", password);
  constexpr std::string_view kOptions[] = {"sslmode",     "sslcert", "sslkey",    "sslpassword",
                                           "sslrootcert", "sslcrl",  "sslcrldir", "channel_binding"};
  PQconninfoOption* options = PQconninfo(connection);
  for (const PQconninfoOption* option = options; option != nullptr && option->keyword != nullptr; ++option) {
    if (option->val != nullptr && std::ranges::count(kOptions, option->keyword) > 0)
      login.set(option->keyword, option->val);
  }
  PQconninfoFree(options);
  return login;
}

// The lines of pg_hba.conf or pg_ident.conf, without comment lines and with continuations joined.
Result<JsonValue> read_rule_lines(const std::string& path, const std::string& data_dir) {
  const auto text = os::read_file(path);
  if (!text && text.error().code != Errc::not_found) return std::unexpected(text.error());
  JsonValue lines;
  std::string line;
  for (const std::string& part : split(text.value_or("") + "\n", '\n')) {
    line += part;
    if (line.ends_with('\r')) line.pop_back();
    if (line.ends_with('\\')) {
      line.pop_back();
      continue;
    }
    std::ranges::replace(line, '\t', ' ');
    const std::string rule(trim(std::exchange(line, "")));
    if (rule.empty() || rule.starts_with('#')) continue;
    lines.add(rule);
    const bool names_file =
        rule.starts_with("include") || rule.find(" @") != std::string::npos || rule.find(",@") != std::string::npos;
    if (names_file && os::folder_of(path) != data_dir)
      fmt::print(stderr, "pgdba agent: warning: use an absolute file name in this rule of {}: {}\n", path, rule);
  }
  return lines;
}

Result<void> describe_source_files(const JsonValue& values, ConfigDraft& draft) {
  const std::string data_dir = values.text("data_directory");
  const auto postmaster = pg::read_postmaster_pid(pg::Layout::beside(data_dir));
  const std::filesystem::path program = postmaster ? os::executable_of(postmaster->pid) : "";
  if (program.empty() || std::to_string(postmaster->port) != values.text("port")) {
    return fail(Errc::not_found, fmt::format("could not find the server process of {}; run this command on the "
                                             "server's host as the owner of that directory",
                                             data_dir));
  }
  draft.port = postmaster->port;
  draft.postgresql.set("data_dir", data_dir).set("bin_dir", program.parent_path().string());
  if (program.filename() != "postgres")
    draft.postgresql.set("bin_name", JsonValue().set("postgres", program.filename().string()));
  const std::filesystem::path config = values.text("config_file");
  if (config.parent_path() != data_dir) draft.postgresql.set("config_dir", config.parent_path().string());
  const auto hba = read_rule_lines(values.text("hba_file"), data_dir),
             ident = read_rule_lines(values.text("ident_file"), data_dir);
  if (!hba || !ident) return std::unexpected((hba ? ident : hba).error());
  draft.pg_hba = *hba;
  if (!ident->is_null()) draft.postgresql.set("pg_ident", *ident);
  return {};
}

void describe_source_parameters(const JsonValue& source, ConfigDraft& draft) {
  const JsonValue& values = source["values"];
  JsonValue local = JsonValue::object();
  for (const auto& [name, value] : *values.as_object()) {
    const bool must_match = pg::is_bounded_by_primary(name) || name == "max_replication_slots";
    if (conf::is_set_by_agent(name) || !(source["configured"].boolean(name) || must_match)) continue;
    (std::ranges::count(kMemberParameters, name) > 0 ? local : draft.cluster_parameters).set(name, value);
  }
  local.set("unix_socket_directories", values["unix_socket_directories"]);  // also the default, for local clients
  draft.postgresql.set("parameters", local);
  if (!values.text("cluster_name").empty()) draft.scope = values.text("cluster_name");
  std::ranges::replace(draft.scope, '/', '-');  // Debian's "15/main"
  if (!values.text("listen_addresses").empty()) draft.listen = values.text("listen_addresses");
  std::erase(draft.listen, ' ');
  draft.hba_method = values.text("password_encryption");
  if (source.boolean("has_replicator")) draft.replication_user = "pgdba_replicator";  // its password is unknown
  if (!values.text("synchronous_standby_names").empty()) {
    draft.dcs.set("synchronous_mode", true);
    fmt::print(stderr,
               "pgdba agent: warning: synchronous_mode replaces synchronous_standby_names; only members can be "
               "synchronous standbys\n");
  }
}

JsonValue complete_draft(ConfigDraft draft) {
  char hostname[256] = {};
  ::gethostname(hostname, sizeof hostname - 1);
  std::vector<std::string> hosts = split(draft.listen, ',');
  const auto external = std::ranges::find_if(
      hosts, [](const std::string& host) { return host != "localhost" && host != "::1" && !host.starts_with("127."); });
  const std::string listen = external != hosts.end() ? *external : hosts.front();
  const std::string host = listen == "*" || listen == "0.0.0.0" || listen == "::" ? hostname : listen;
  for (std::string& each : hosts) each = url_host(each);
  if (const char* user = std::getenv("PATRONI_REPLICATION_USERNAME")) draft.replication_user = user;
  draft.pg_hba.add(
      fmt::format("host replication {} samenet {}", net::quote_identifier(draft.replication_user), draft.hba_method));
  JsonValue out, restapi, logins;
  restapi.set("listen", conf::format_address({listen, 8008}))
      .set("connect_address", conf::format_address({host, 8008}));
  draft.postgresql.set("listen", fmt::format("{}:{}", join(hosts, ","), draft.port));
  draft.postgresql.set("connect_address", conf::format_address({host, draft.port}));
  // The agent derives the connect address from a listen address that a variable replaces.
  if (std::getenv("PATRONI_RESTAPI_LISTEN") != nullptr) restapi.set("connect_address", nullptr);
  if (std::getenv("PATRONI_POSTGRESQL_LISTEN") != nullptr) draft.postgresql.set("connect_address", nullptr);
  out.set("scope", draft.scope).set("name", std::string(hostname));
  out.set("restapi", restapi.set("authentication", login_with_new_password("admin")));
  draft.dcs.set("ttl", 30).set("loop_wait", 10).set("retry_timeout", 10);
  draft.dcs.set(
      "postgresql",
      JsonValue().set("use_pg_rewind", true).set("use_slots", true).set("parameters", draft.cluster_parameters));
  logins.set("superuser", draft.superuser).set("replication", login_with_new_password(draft.replication_user));
  out.set("bootstrap", draft.bootstrap.set("dcs", draft.dcs));
  return out.set("postgresql", draft.postgresql.set("authentication", logins).set("pg_hba", draft.pg_hba));
}

Result<void> write_generated_config(const std::string& file, const ConfigDraft& draft) {
  JsonValue document = complete_draft(draft);
  const auto environment = take_environment();
  const auto read = [&] { return conf::read_agent_settings({{"", wire::format_yaml_value(document)}}, environment); };
  if (const conf::EtcdSettings etcd = read().settings.etcd; etcd.endpoints.empty() && etcd.srv.empty())
    document.set("etcd3", JsonValue().set("hosts", "127.0.0.1:2379"));
  const conf::SettingsReading reading = read();
  for (const std::string& warning : reading.warnings) fmt::print(stderr, "pgdba agent: warning: {}\n", warning);
  if (!reading.ok()) return fail(Errc::invalid, join(reading.errors, "\n"));
  const std::string text = std::string(kGeneratedConfigHeader) + local_settings_yaml(reading.settings);
  if (file.empty()) {
    if (std::fputs(text.c_str(), stdout) < 0 || std::fflush(stdout) != 0)
      return os::fail_errno(Errc::unavailable, "standard output");
    return {};
  }
  struct stat info{};
  if (::lstat(file.c_str(), &info) == 0 && (!S_ISREG(info.st_mode) || info.st_size > 0))
    return fail(Errc::conflict, file + " already exists; specify another file, or none for standard output");
  std::error_code reported_by_write;
  std::filesystem::create_directories(os::folder_of(os::absolute(file)), reported_by_write);
  return os::write_atomic(os::absolute(file), text);
}

}  // namespace

Result<void> generate_config(const std::string& file, const std::string& dsn) {
  const auto connection = connect_to_source(dsn);
  if (!connection) return std::unexpected(connection.error());
  const std::unique_ptr<PGresult, decltype(&PQclear)> rows(PQexec(connection->get(), kSourceSettingsQuery), PQclear);
  if (PQresultStatus(rows.get()) != PGRES_TUPLES_OK)
    return fail(Errc::unavailable,
                fmt::format("could not read pg_settings: {}", trim(PQerrorMessage(connection->get()))));
  const auto source = wire::parse_json_value(PQgetvalue(rows.get(), 0, 0));
  if (!source) return std::unexpected(source.error());
  if (!source->boolean("superuser"))
    return fail(Errc::denied,
                fmt::format("{} is not a superuser; specify one with --dsn user=NAME", PQuser(connection->get())));
  if (source->boolean("managed"))
    return fail(
        Errc::conflict,
        "pgdba already manages this server; show its settings with `pgdba agent FILE --validate-config --print`");
  ConfigDraft draft;
  draft.superuser = login_of_connection(connection->get());
  if (auto described = describe_source_files((*source)["values"], draft); !described) return described;
  describe_source_parameters(*source, draft);
  return write_generated_config(file, draft);
}

Result<void> generate_sample_config(const std::string& file) {
  ConfigDraft draft;
  draft.superuser = login_with_new_password("postgres");
  draft.postgresql.set("data_dir", "/var/lib/postgresql/pgdba/data");
  draft.pg_hba.add("local all all peer").add("host all all samenet scram-sha-256");
  draft.cluster_parameters.set("password_encryption", "scram-sha-256").set("max_connections", 100);
  draft.bootstrap.set("initdb", JsonValue().add(JsonValue().set("encoding", "UTF8")).add("data-checksums"));
  return write_generated_config(file, draft);
}

}  // namespace pgdba::agent
