// Applies a changed configuration file to a running agent.
#include <fmt/format.h>

#include "agent/agent.h"
#include "net/log.h"
#include "net/notify.h"

namespace pgdba::agent {

namespace {

constexpr std::string_view kReloadLog = "agent";

// Reverts the changes in `next` that require a restart of the agent.
void keep_fixed_settings(conf::AgentSettings& next, const conf::AgentSettings& current,
                         std::vector<std::string>& warnings) {
  auto keep = [&warnings](const char* what, auto& fresh, auto& old) {
    if (fresh == old) return;
    warnings.push_back(fmt::format("{} changed: this requires a restart of the agent", what));
    log::warning(kReloadLog, "{}", warnings.back());
    fresh = old;
  };
  keep("name", next.name, current.name);
  keep("scope", next.scope, current.scope);
  keep("namespace", next.name_space, current.name_space);
  keep("postgresql.data_dir", next.postgresql.data_dir, current.postgresql.data_dir);
  // Without use_proxies the agent discovers etcd's members, so their list in the file matters only at the start.
  if (!next.etcd.use_proxies) next.etcd.endpoints = current.etcd.endpoints;
  keep("etcd3", next.etcd, current.etcd);
  for (const auto login : {&conf::PostgresqlSettings::superuser, &conf::PostgresqlSettings::replication,
                           &conf::PostgresqlSettings::rewind}) {
    conf::Login& fresh = next.postgresql.*login;
    const conf::Login& old = current.postgresql.*login;
    if (fresh.username != old.username) keep("a username in postgresql.authentication", fresh, old);
  }
  keep("ctl.cacert", next.ctl.cacert, current.ctl.cacert);
  keep("ctl.certfile", next.ctl.certfile, current.ctl.certfile);
  keep("ctl.keyfile", next.ctl.keyfile, current.ctl.keyfile);
  keep("ctl.keyfile_password", next.ctl.keyfile_password, current.ctl.keyfile_password);
  keep("postgresql.listen", next.postgresql.listen_addresses, current.postgresql.listen_addresses);
  keep("the port of postgresql.listen", next.postgresql.port, current.postgresql.port);
  keep("postgresql.connect_address", next.postgresql.connect_address, current.postgresql.connect_address);
  keep("postgresql.pgpass", next.postgresql.pgpass, current.postgresql.pgpass);
  keep("restapi.listen", next.restapi.listen, current.restapi.listen);
  keep("restapi.connect_address", next.restapi.connect_address, current.restapi.connect_address);
  keep("restapi.http_extra_headers or https_extra_headers", next.restapi.extra_headers, current.restapi.extra_headers);
  keep("restapi.server_tokens", next.restapi.server_tokens, current.restapi.server_tokens);
  if (next.restapi.certfile.empty() != current.restapi.certfile.empty()) {
    keep("whether REST uses TLS (restapi.certfile)", next.restapi.certfile, current.restapi.certfile);
  }
}

}  // namespace

Result<void> Agent::reload() {
  if (!read_settings_) return {};
  const net::ReloadNotice notice;
  auto reading = read_settings_();
  if (!reading) {
    log::error(kReloadLog, "could not reload the settings; the previous settings remain in effect: {}",
               reading.error().text);
    return std::unexpected(reading.error());
  }
  conf::AgentSettings* settings = &reading->settings;
  last_reload_ = {};
  last_reload_.warnings = reading->warnings;
  keep_fixed_settings(*settings, settings_, last_reload_.warnings);
  if (pg_settings(*settings).log_file != local_.settings().log_file) {
    last_reload_.warnings.emplace_back(
        "log.dir changed: postgresql.log moves only after a restart of the agent and of PostgreSQL");
    log::warning(kReloadLog, "{}", last_reload_.warnings.back());
  }
  settings->dynamic_tree = settings_.dynamic_tree;
  settings_ = std::move(*settings);
  merge_dynamic_settings();
  distribute_settings();
  // Rendering also makes PostgreSQL reload the files that pgdba does not write, such as certificates and
  // postgresql.auto.conf.
  if (load_passwords() || (core_ && !upgrade_.suspended())) render_files();
  if (server_ && !settings_.restapi.certfile.empty()) {
    if (auto loaded = server_->reload_tls(*server_options().tls); !loaded) {
      last_reload_.certificate_error = "the REST certificate was not reloaded: " + loaded.error().text;
      log::error(kReloadLog, "{}", last_reload_.certificate_error);
    }
  }
  hooks_.note_reload();
  log::info(kReloadLog, "settings reloaded");
  wake_.notify();
  return {};
}

}  // namespace pgdba::agent
