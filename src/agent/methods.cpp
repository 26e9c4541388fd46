#include "agent/methods.h"

#include <algorithm>
#include <cstdlib>

#include "pg/datadir/method_command.h"

namespace pgdba::agent {

namespace {

// A method without a section runs the program of its name.
conf::ReplicaMethod find_replica_method(const conf::PostgresqlSettings& settings, const std::string& name) {
  const auto found = settings.replica_methods.find(name);
  return found != settings.replica_methods.end() ? found->second : conf::ReplicaMethod{name, {}};
}

net::ProcessSpec replica_method_process(const conf::ReplicaMethod& method, const pg::Server& server,
                                        const std::string& conn_url) {
  const pg::Settings& settings = server.settings();
  net::ProcessSpec spec = pg::method_process(method.command, method.arguments);
  std::string conninfo;
  if (const auto source = pg::parse_conn_url(conn_url)) {
    // Under the member's own name, the connection could acknowledge commits (W9).
    conninfo = pg::conninfo_for(*source, settings.replication, "", "pgdba_clone_" + settings.name,
                                {{"dbname", settings.database}});
    spec.env.emplace_back("PGPASSWORD", settings.replication.password.reveal());
    spec.env.emplace_back("PGOPTIONS", pg::unlimited_session_options(server.install().major()));
  }
  if (!method.no_params) {
    spec.argv.insert(spec.argv.end(), {"--scope=" + settings.cluster_name, "--role=replica",
                                       "--datadir=" + settings.layout.data_dir, "--connstring=" + conninfo});
  }
  return spec;
}

}  // namespace

std::optional<pg::BootstrapMethod> bootstrap_method(const conf::AgentSettings& settings) {
  if (!settings.bootstrap.custom) return std::nullopt;
  const conf::CustomBootstrap& custom = *settings.bootstrap.custom;
  pg::BootstrapMethod out{settings.bootstrap.method, custom.command, custom.arguments, custom.recovery_conf,
                          custom.keep_existing_recovery_conf};
  if (!custom.no_params) {
    out.arguments.insert(out.arguments.begin(),
                         {"--scope=" + settings.scope, "--datadir=" + settings.postgresql.data_dir});
  }
  return out;
}

pg::ClonePlan configured_clone_plan(const rest::Node& node, const pg::Server& server, const ha::Clone& action) {
  const conf::PostgresqlSettings& settings = node.settings().postgresql;
  const bool remote = action.from == model::kRemotePrimary;
  const bool without_leader = !remote && action.conn_url.empty();
  pg::ClonePlan plan;
  plan.own_host = settings.connect_address.host;
  plan.replay_archive = without_leader;
  if (const model::ClusterView* cluster = node.cluster(); cluster != nullptr && cluster->initialize)
    plan.system_id = std::strtoull(cluster->initialize->value.c_str(), nullptr, 10);
  const auto& names = remote ? server.inputs().standby_cluster.create_replica_methods : settings.create_replica_methods;
  for (const std::string& name : names) {
    const conf::ReplicaMethod method = find_replica_method(settings, name);
    if (name == "basebackup") {
      plan.methods.emplace_back();
    } else if (method.no_leader || !without_leader) {
      plan.methods.push_back({name, replica_method_process(method, server, action.conn_url), true, method.keep_data});
    }
  }
  return plan;
}

bool has_no_leader_method(const conf::PostgresqlSettings& settings) {
  return std::ranges::any_of(settings.create_replica_methods,
                             [&](const std::string& name) { return find_replica_method(settings, name).no_leader; });
}

}  // namespace pgdba::agent
