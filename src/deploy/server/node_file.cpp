#include "deploy/server/node_file.h"

#include <fmt/format.h>

#include <algorithm>

#include "os/files.h"
#include "pg/server/programs.h"

namespace pgdba::deploy {

using wire::JsonValue;

JsonValue json_of(const Server& server) {
  JsonValue out;
  if (!server.has_data()) out.set("role", role_name(server.role));
  if (!server.dns_name.empty()) out.set("dns_name", server.dns_name);
  return out.set("name", server.name)
      .set("address", server.address)
      .set("etcd", server.etcd)
      .set("authority", server.authority)
      .set("certificate_ends", server.certificate_ends);
}

Server server_of(const JsonValue& value) {
  return {
      value.text("name"),         value.text("address"),          value.boolean("etcd"),
      value.boolean("authority"), value.text("certificate_ends"), parse_role(value.text("role")).value_or(Role::data),
      value.text("dns_name")};
}

JsonValue json_of(const std::vector<Server>& servers) {
  JsonValue out = JsonValue::list();
  for (const Server& server : servers) out.add(json_of(server));
  return out;
}

std::vector<Server> servers_of(const JsonValue& list) {
  std::vector<Server> out;
  if (const auto* servers = list.as_list()) {
    for (const JsonValue& server : *servers) out.push_back(server_of(server));
  }
  return out;
}

std::string https(const std::string& address, uint16_t port) {
  return "https://" + host_port(address, port);
}

std::string NodeFile::directory() const {
  return fmt::format("{}/{}", kSettingsRoot, cluster);
}
std::string NodeFile::state() const {
  return fmt::format("{}/{}", kStateRoot, cluster);
}

std::vector<std::string> NodeFile::etcd_urls() const {
  std::vector<std::string> out;
  if (self.etcd) out.push_back(https(self.address, kEtcdPort));
  for (const Server& server : servers) {
    if (server.etcd && server.name != self.name) out.push_back(https(server.address, kEtcdPort));
  }
  return out;
}

std::map<std::string, std::string> NodeFile::dns_names() const {
  std::map<std::string, std::string> out;
  for (const Server& server : servers) {
    if (!server.dns_name.empty()) out[server.address] = server.dns_name;
  }
  return out;
}

std::string format_node_file(const NodeFile& node) {
  JsonValue out;
  out.set("format", kNodeFileFormat)
      .set("cluster", node.cluster)
      .set("self", json_of(node.self))
      .set("servers", json_of(node.servers))
      .set("bin_dir", node.bin_dir)
      .set("pg_major", node.pg_major)
      .set("etcd_program", node.etcd_program);
  if (!node.poolers.empty()) out.set("poolers", json_of(node.poolers));
  if (!node.data_dir.empty()) out.set("data_dir", node.data_dir);
  if (node.retry_transactions) out.set("retry_transactions", true);
  if (node.current_reads) out.set("current_reads", true);
  return wire::format_json_value(out) + "\n";
}

Result<NodeFile> parse_node_file(std::string_view text, const std::string& path) {
  auto value = wire::parse_json_value(text);
  if (!value) return std::unexpected(std::move(value.error()).context(path));
  if (value->integer("format", 1) > kNodeFileFormat) {
    return fail(Errc::invalid,
                fmt::format("{} has format {}, and this pgdba supports format {}: use the newer pgdba that wrote it",
                            path, value->integer("format"), kNodeFileFormat));
  }
  NodeFile out;
  out.cluster = value->text("cluster");
  out.self = server_of((*value)["self"]);
  out.servers = servers_of((*value)["servers"]);
  out.poolers = servers_of((*value)["poolers"]);
  out.bin_dir = value->text("bin_dir");
  out.pg_major = static_cast<int>(value->integer("pg_major"));
  out.etcd_program = value->text("etcd_program");
  out.data_dir = value->text("data_dir");
  out.retry_transactions = value->boolean("retry_transactions");
  out.current_reads = value->boolean("current_reads");
  if (out.cluster.empty() || out.self.name.empty() || out.self.address.empty())
    return fail(Errc::invalid, path + " is missing the cluster name, server name or address");
  return out;
}

Result<NodeFile> read_node_file(const std::string& cluster) {
  const std::string path = fmt::format("{}/{}/node.json", kSettingsRoot, cluster);
  auto text = os::read_file(path);
  if (!text) return std::unexpected(text.error());
  return parse_node_file(*text, path);
}

bool follow_upgrade(NodeFile& node) {
  const auto selected = pg::selected_programs(pg::Layout::beside(node.data()));
  if (!selected || selected->major == node.pg_major) return false;
  node.pg_major = selected->major;
  node.bin_dir = selected->bin_dir;
  return true;
}

Result<void> write_node_file(const NodeFile& node) {
  return os::write_atomic(node.in_directory("node.json"), format_node_file(node), 0644);
}

std::vector<std::string> clusters_here() {
  std::vector<std::string> out = os::list_folder(kSettingsRoot);
  std::erase_if(
      out, [](const std::string& name) { return !os::exists(fmt::format("{}/{}/node.json", kSettingsRoot, name)); });
  return out;
}

std::string format_server(const Server& server) {
  return wire::format_json_value(json_of(server), JsonStyle::compact);
}

Result<Server> parse_server(std::string_view text) {
  auto value = wire::parse_json_value(text);
  if (!value) return std::unexpected(value.error());
  return server_of(*value);
}

}  // namespace pgdba::deploy
