#include "agent/client_access.h"

#include <fmt/format.h>

#include <utility>

#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "base/units.h"
#include "os/durable.h"
#include "pg/config/member_files.h"
#include "wire/json_value.h"
#include "wire/keys.h"
#include "wire/rest_cluster.h"

namespace pgdba::agent {

namespace {

void insert_cidr(std::set<std::string>& addresses, const std::string& host) {
  if (const auto ip = conf::parse_ip(host)) addresses.insert(fmt::format("{}/{}", host, ip->size * 8));
}

std::set<std::string> addresses_with_pooler(const wire::JsonValue& hosts) {
  std::set<std::string> out;
  if (const auto* list = hosts.as_list()) {
    for (const wire::JsonValue& host : *list) {
      if (host.text("role") != "witness") insert_cidr(out, host.text("address"));
    }
  }
  return out;
}

}  // namespace

ClientAccess::ClientAccess(net::Loop& loop, rest::Node& node, dcs::Store& store, std::string prefix,
                           const std::string& settings_file)
    : loop_(loop),
      node_(node),
      store_(store),
      prefix_(std::move(prefix)),
      node_file_(os::folder_of(settings_file) + "/node.json"),
      profile_(conf::file_profile(os::read_data_file(settings_file).value_or(""))) {
  if (profile_.server_list) set_hosts(os::read_data_file(node_file_).value_or(""));
}

void ClientAccess::set_hosts(const std::string& node_json) {
  const auto node = wire::parse_json_value(node_json).value_or(wire::JsonValue());
  auto servers = addresses_with_pooler(node["servers"]);
  if (servers.empty()) return;
  servers_ = std::move(servers);
  pooler_hosts_ = addresses_with_pooler(node["poolers"]);
}

bool ClientAccess::update_members(const model::ClusterView& view) {
  if (!profile_.server_list) return false;
  std::set<std::string> addresses;
  for (const auto& [name, member] : view.members) {
    if (const auto url = wire::parse_conn_url(member.value.conn_url)) insert_cidr(addresses, url->host);
  }
  return std::exchange(members_, addresses) != addresses;
}

rest::ApiAccess ClientAccess::api_access() const {
  const bool container = profile_.remote_commands;
  return {generated(), container, container && std::getenv("PGDBA_OPEN_SWITCHOVER") != nullptr};
}

Task<void> ClientAccess::reload_servers() {
  if (!profile_.server_list) co_return;
  const std::function<std::string()> read = [path = node_file_] { return os::read_data_file(path).value_or(""); };
  const std::string text = co_await loop_.offload(read);
  set_hosts(text);
}

std::vector<std::string> ClientAccess::internal_rules(const conf::Hba& hba, wire::RequireTls require_tls) const {
  const conf::PostgresqlSettings& postgres = node_.settings().postgresql;
  const bool servers = profile_.server_list;
  const std::string type = profile_.tls ? "hostssl" : "host", loopback = "127.0.0.1/32";
  const std::string network(profile_.member_network);
  std::set<std::string> poolers = servers_;
  poolers.insert(members_.begin(), members_.end());
  if (!servers) poolers.insert(network);

  std::vector<std::string> out;
  const auto allow = [&](std::string_view database, const std::string& roles, const std::string& address) {
    out.push_back(fmt::format("{} {} {} {} scram-sha-256", type, database, roles, address));
  };
  // Replication and pg_rewind must not depend on an up-to-date list of servers.
  allow("replication", postgres.replication.username, network);
  allow(postgres.database, postgres.rewind.username, network);
  if (servers) allow("all", postgres.superuser.username, loopback);
  for (const std::string& address : poolers) {
    allow("all", postgres.superuser.username, address);
    allow(postgres.database, "pgdba_pooler,pgdba_monitor", address);
    for (std::string& rule : conf::rules_for_pooler(hba, type, address)) out.push_back(std::move(rule));
  }
  for (const std::string& address : pooler_hosts_) {
    allow(postgres.database, "pgdba_pooler", address);
    for (std::string& rule : conf::rules_for_pooler(hba, type, address)) out.push_back(std::move(rule));
  }
  if (profile_.tls && require_tls != wire::RequireTls::none) {
    out.push_back(fmt::format("hostnossl all,replication {} all reject",
                              require_tls == wire::RequireTls::all ? "all" : postgres.superuser.username));
  }
  return out;
}

std::vector<std::string> ClientAccess::apply(std::string_view config_json, pg::FileInputs& inputs) const {
  if (!generated()) return {};
  constexpr const char* kRestOmitted = "; it and all later rules are omitted, which can lock clients out";
  const wire::AccessSettings settings = wire::parse_access_settings(config_json);
  const conf::AccessRules rules = conf::parse_access_rules(settings.pg_hba);
  std::vector<std::string> problems = {settings.problem, rules.problem};
  // A role's list replaces the operator's rules, never those that replication and the poolers need.
  for (auto& [name, role] : inputs.roles) {
    wire::JsonValue config = wire::parse_json_value(config_json).value_or(wire::JsonValue()),
                    postgresql = config["postgresql"];
    if (role.pg_hba != inputs.pg_hba) {
      postgresql.set("pg_hba", wire::JsonValue::List(role.pg_hba.begin(), role.pg_hba.end()));
      config.set(wire::kAccessKey, wire::JsonValue(config[wire::kAccessKey]).set("pg_hba", true));
    }
    pg::FileInputs own = pg::inputs_for_role(inputs, name);
    own.roles.clear();
    for (const std::string& problem : apply(wire::format_json_value(config.set("postgresql", postgresql)), own)) {
      if (role.pg_hba != inputs.pg_hba)
        problems.push_back(fmt::format("in the role {}: {}{}", name, problem,
                                       problem == conf::parse_access_rules(role.pg_hba).problem ? kRestOmitted : ""));
    }
    role.pg_hba = std::move(own.pg_hba);
    role.pg_ident = std::move(own.pg_ident);
  }
  if (settings.owns_pg_ident && inputs.pg_ident.empty()) inputs.pg_ident = {"# postgresql.pg_ident is not set"};
  if (!settings.pg_hba.empty()) inputs.pg_hba = internal_rules(rules.hba, settings.require_tls);
  const bool ssl = inputs.parameters.contains("ssl") && parse_bool(inputs.parameters.at("ssl")).value_or(false);
  for (size_t i = 0; i < rules.lines.size(); ++i) {
    // PostgreSQL reports such a rule as an error, so no reload could be confirmed.
    if (rules.hba.rules[i].type == conf::HbaRule::Type::hostssl && !ssl) {
      problems.push_back(fmt::format("postgresql.pg_hba: '{}' cannot match because ssl is off", rules.lines[i]));
    } else {
      inputs.pg_hba.push_back(rules.lines[i]);
    }
  }
  std::erase(problems, "");
  return problems;
}

Task<net::Response> ClientAccess::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  wire::JsonValue out, poolers = wire::JsonValue::object(), pooler_settings = wire::JsonValue::object();
  out.set("server_list", profile_.server_list);
  out.set("bootstrap", wire::parse_json_value(node_.settings().bootstrap.dcs_json).value_or(wire::JsonValue::object()));
  out.set("generated", generated()).set("has_tls", profile_.tls);
  out.set("has_password", !node_.settings().restapi.username.empty()).set("container", api_access().container);
  const auto range = co_await store_.range_prefix(prefix_, dcs::Read::linearizable, loop_.after(2s));
  if (range) {
    const std::string pooler_prefix = prefix_ + wire::keys::pooler("");
    for (const dcs::KeyValue& entry : range->kvs) {
      if (entry.key == prefix_ + std::string(wire::keys::config)) out.set("config_revision", entry.mod);
      if (!entry.key.starts_with(pooler_prefix)) continue;
      const auto record = wire::parse_json_value(entry.value).value_or(wire::JsonValue());
      poolers.set(entry.key.substr(pooler_prefix.size()), record["config_revision"]);
      pooler_settings.set(entry.key.substr(pooler_prefix.size()), record["settings"]);
    }
    out.set("poolers", std::move(poolers)).set("pooler_settings", std::move(pooler_settings));
  }
  co_return rest::json_response(wire::format_json_value(out, JsonStyle::compact));
}

}  // namespace pgdba::agent
