#include "conf/postgresql_yaml.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "conf/address.h"
#include "conf/effective.h"
#include "conf/methods_yaml.h"
#include "conf/patroni_keys.h"
#include "conf/program_options.h"
#include "model/postgres_settings.h"

namespace pgdba::conf {

namespace {

using Kind = YamlNode::Kind;

Login read_login(Section& parent, std::string_view name) {
  Section s = parent.section(name);
  Login login;
  login.username = s.text_or("username", "");
  login.password = s.secret("password");
  login.sslpassword = s.secret("sslpassword");
  for (const char* option : {"sslmode", "sslcert", "sslkey", "sslrootcert", "sslcrl", "sslcrldir", "gssencmode",
                             "channel_binding", "sslnegotiation"}) {
    if (auto text = s.text(option)) login.options[option] = *text;
  }
  s.finish();
  return login;
}

void read_authentication(Section& postgresql, PostgresqlSettings& out) {
  Section s = postgresql.section("authentication");
  out.superuser = read_login(s, "superuser");
  out.replication = read_login(s, "replication");
  bool own_rewind = s.has("rewind");
  out.rewind = read_login(s, "rewind");
  s.finish();
  if (out.superuser.username.empty()) out.superuser.username = "postgres";
  if (out.replication.username.empty()) {
    s.missing("replication.username", "the database user for streaming replication");
  }
  if (!own_rewind) {
    out.rewind = out.superuser;
  } else if (out.rewind.username.empty()) {
    s.missing("rewind.username", "the database user for pg_rewind");
  }
  if (const auto service = postgresql.text("krbsrvname")) {
    for (Login* login : {&out.superuser, &out.replication, &out.rewind}) login->options["krbsrvname"] = *service;
  }
}

void read_file_names(Section& s, PostgresqlSettings& out) {
  Section programs = s.section("bin_name");
  for (const char* program : {"pg_ctl", "initdb", "pg_controldata", "pg_basebackup", "postgres", "pg_isready", "pg_rewind"}) {
    if (std::string name = programs.text_or(program, ""); !name.empty()) out.bin_name[program] = std::move(name);
  }
  programs.finish();
  out.custom_conf = s.text_or("custom_conf", "");
  if (!out.custom_conf.empty() && !out.custom_conf.starts_with('/') && !out.config_dir.empty())
    out.custom_conf = out.config_dir + "/" + out.custom_conf;
  const std::string name = s.text_or("config_base_name", "");
  const bool reserved = name == "pg_hba" || name == "pg_ident" || name == "recovery" || name.ends_with(".base") || name.ends_with(".auto");
  if (reserved || name.find('/') != std::string::npos) s.error("config_base_name", "expected a file name without \".conf\" that PostgreSQL does not use otherwise");
  if (name != "postgresql") out.config_base_name = name;
}

void read_addresses(Section& s, PostgresqlSettings& out) {
  if (auto listen = s.address_text("listen")) {
    if (auto parsed = parse_listen(*listen, 5432)) {
      out.listen_addresses = parsed->hosts;
      out.port = parsed->port;
    } else {
      s.error("listen", "expected \"host:port\", for example \"127.0.0.1:5432\" or \"*:5432\"");
    }
  } else if (!s.has("listen")) {
    s.missing("listen", "the listen address of PostgreSQL, for example \"127.0.0.1:5432\"");
  }
  if (auto proxy = s.address_text("proxy_address"); proxy && !proxy->empty()) {
    out.proxy_address = parse_address(*proxy, 5432);
    if (!out.proxy_address) s.warn("proxy_address", "ignored: expected \"host:port\" of this member's connection pooler");
  }
  if (auto connect = s.address_text("connect_address")) {
    if (auto address = parse_address(*connect, out.port == 0 ? 5432 : out.port)) {
      out.connect_address = *address;
    } else {
      s.error("connect_address", "expected \"host:port\" by which other members reach this PostgreSQL");
    }
  } else if (!s.has("connect_address") && !out.listen_addresses.empty()) {
    auto usable = std::ranges::find_if_not(out.listen_addresses, is_wildcard);
    out.connect_address = {usable == out.listen_addresses.end() ? "localhost" : *usable, out.port};
    if (usable == out.listen_addresses.end()) {
      s.warn("connect_address", "missing; \"localhost\" is published, so no other host can reach this PostgreSQL");
    }
  }
}

// As PostgreSQL reads it. YAML's own spellings of whole numbers (010, 1_000, 1:30) mean nothing to it.
std::string setting_text(const std::string& setting, const YamlNode& value) {
  if (value.kind == Kind::boolean) return model::boolean_setting_text(setting, value.boolean);
  if (value.kind == Kind::integer) return fmt::format("{}", value.integer);
  return value.text;
}

void read_parameters(Section& s, const std::string& key, std::map<std::string, std::string>& out) {
  const YamlNode* node = s.get(key);
  if (!node) return;
  if (node->kind != Kind::map) {
    s.wrong(key, "a map");
    return;
  }
  for (const auto& [name, value] : node->map) {
    if (value.is_null()) continue;
    if (!value.is_scalar()) {
      s.error(key,
              fmt::format("the value of {} must be a string, a number or a boolean, not {}", name, describe(value)));
      continue;
    }
    if (is_controlled(lower(name))) {
      s.warn(key, fmt::format("{} has no effect in {}; all members must agree on it: "
                                       "`pgdba cluster config set postgresql.parameters.{}=…`",
                                       name, key == "parameters" ? "a member's own file" : "the settings of a role", lower(name)));
    }
    const std::string problem = is_controlled(lower(name)) ? "" : parameter_problem(name);
    if (!problem.empty()) s.warn(key, fmt::format("{}: {}", name, problem));
    out[lower(name)] = setting_text(lower(name), value);
  }
}

void read_roles(Section& s, PostgresqlSettings& out) {
  for (const std::string role : {"primary", "replica", "standby_leader"}) {
    RoleSettings own;
    read_parameters(s, "parameters_" + role, own.parameters);
    own.pg_hba = s.texts("pg_hba_" + role, "a list of lines of pg_hba.conf").value_or(own.pg_hba);
    own.pg_ident = s.texts("pg_ident_" + role, "a list of lines of pg_ident.conf").value_or(own.pg_ident);
    if (own != RoleSettings{}) out.roles[role] = std::move(own);
  }
}

}  // namespace

void read_postgresql(Section& top, AgentSettings& settings) {
  Section s = top.section("postgresql");
  PostgresqlSettings& out = settings.postgresql;
  read_addresses(s, out);
  auto data_dir = s.text("data_dir");
  out.data_dir = data_dir.value_or("");
  if (data_dir ? data_dir->empty() : !s.has("data_dir")) {
    s.missing("data_dir", "the data directory, for example /var/lib/postgresql/15/main");
  }
  // Read only: what holds at rest must lie where a plain `pg_ctl start -D` finds it, so pgdba's own files are in data_dir.
  out.config_dir = s.text_or("config_dir", "");
  out.bin_dir = s.text_or("bin_dir", "");
  out.database = s.text_or("database", "postgres");
  out.pgpass = s.text_or("pgpass", "");
  if (!out.pgpass.empty() && !out.pgpass.starts_with('/')) {
    s.warn("pgpass", "not used: it must be an absolute path, since agent and PostgreSQL run in different directories");
    out.pgpass.clear();
  }
  read_authentication(s, out);
  read_file_names(s, out);
  read_parameters(s, "parameters", out.parameters);
  read_roles(s, out);
  out.pg_hba = s.texts("pg_hba", "a list of lines of pg_hba.conf");
  out.pg_ident = s.texts("pg_ident", "a list of lines of pg_ident.conf");
  out.basebackup = read_program_options(s, "basebackup", kBasebackupOptions);
  out.rewind_options = read_program_options(s, "rewind", kRewindOptions);
  out.use_pg_rewind = s.boolean("use_pg_rewind");
  out.remove_data_directory_on_rewind_failure = s.boolean("remove_data_directory_on_rewind_failure").value_or(false);
  out.remove_data_directory_on_diverged_timelines =
      s.boolean("remove_data_directory_on_diverged_timelines").value_or(false);
  out.scripts = read_scripts(s);
  out.create_tablespace = s.boolean("create_tablespace").value_or(true);
  out.use_unix_socket = s.boolean("use_unix_socket").value_or(false);
  out.use_unix_socket_repl = s.boolean("use_unix_socket_repl").value_or(false);
  out.pg_ctl_timeout = s.seconds("pg_ctl_timeout", 60s);
  read_recovery_conf(s, out);
  read_replica_methods(top, s, out);
  s.finish();
}

}  // namespace pgdba::conf
