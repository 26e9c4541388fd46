// A repeated `pgdba node create` or `join` on a server that is already set up. It changes nothing.
//
// The arguments are compared with the server's present state, so either command accepts a member of its cluster.
#include <fmt/format.h>

#include "base/text.h"
#include "deploy/server/addresses.h"
#include "deploy/server/dns_names.h"
#include "deploy/server/etcd/membership.h"
#include "deploy/server/node_common.h"
#include "deploy/server/node_copy.h"
#include "deploy/server/service_names.h"
#include "os/files.h"
#include "wire/site_json.h"

namespace pgdba::deploy {

namespace {

std::vector<std::string> differing_arguments(const NodeFile& node, const NodeOptions& options) {
  std::vector<std::string> out;
  const auto compare = [&](const char* what, const std::string& actual, const std::string& requested) {
    if (actual != requested) out.push_back(fmt::format("its {} is {}, not {}", what, actual, requested));
  };
  compare("name", node.self.name, requested_server_name(options));
  compare("role", role_name(node.self.role), options.role);
  const std::string address = canonical_dns_name(canonical_address(options.address));
  if (!address.empty() && address != node.self.address && address != node.self.dns_name)
    compare("address", describe_address(node.self.address, node.self.dns_name), address);
  if (!node.self.has_data()) return out;
  if (!options.data_dir.empty()) compare("data directory", os::real_path(node.data()), os::real_path(options.data_dir));
  if (!options.pg_bin_dir.empty())
    compare("binary directory", os::real_path(node.bin_dir), os::real_path(options.pg_bin_dir));
  return out;
}

// The CA certificate of the site that this one was created from. Empty if there is none.
Result<std::string> first_site_authority(Context& context, const NodeFile& node) {
  return read_dynamic_config(context, node).and_then(wire::parse_json_value).transform([](const auto& config) {
    const auto site = wire::site_config_of(config);
    return site && !site->state.first ? site->other.authority : std::string();
  });
}

Outcome<void> check_still_a_member(Context& context, const NodeFile& node) {
  if (auto own = refuse_copy(context.loop, node).and_then([&] { return check_own_address(node); }); !own) return own;
  if (node.self.role == Role::pooler) return {};  // it has no access to etcd
  const auto cluster = query_membership(context.loop, node);
  if (!cluster) context.progress.warn("etcd could not confirm that this server is a member: " + cluster.error().text);
  if (cluster && cluster->removed(node.self)) return removed_from_cluster(node);
  return {};
}

}  // namespace

bool is_set_up(const std::string& cluster) {
  NodeFile node;
  node.cluster = cluster;
  return os::exists(node.in_directory("node.json")) && !half_made(node);
}

Outcome<ServerSetup> confirm_setup(Context& context, const NodeOptions& options, const std::string& cluster,
                                   const Token* token, TokenUse use) {
  const auto node = read_node_file(cluster);
  if (!node) return std::unexpected(as_failure(node.error()));
  if (auto member = check_still_a_member(context, *node); !member) return std::unexpected(member.error());
  std::vector<std::string> differences = differing_arguments(*node, options);
  if (token != nullptr && differences.empty()) {
    const auto authority =
        use == TokenUse::join ? os::read_file(node->authority_certificate()) : first_site_authority(context, *node);
    if (!authority) return std::unexpected(as_failure(authority.error(), "sudo pgdba node start --cluster " + cluster));
    if (net::fingerprint(*authority).value_or("") != token->fingerprint)
      differences.emplace_back(use == TokenUse::join ? "the token is from another cluster of that name"
                                                     : "that cluster was not created as a site of the token's cluster");
  }
  if (!differences.empty())
    return give_up(Exit::refused,
                   fmt::format("this server already belongs to cluster {}, and {}", cluster, join(differences, "; ")),
                   fmt::format("pgdba node status --cluster {0}   or, to set it up differently: sudo pgdba node leave "
                               "--cluster {0}",
                               cluster));
  for (const std::string& name : options.service_names) {
    if (!stored_service_names(*node).names.contains(canonical_dns_name(name)))
      return give_up(Exit::refused,
                     fmt::format("cluster {} already exists, without the service name {}", cluster, name),
                     fmt::format("sudo pgdba node service-name add {} --cluster {}", name, cluster));
  }
  if (context.progress.dry_run()) context.progress.plan("would change nothing\n");
  context.progress.say(fmt::format("this server already belongs to cluster {}; nothing was changed", cluster));
  return ServerSetup();
}

}  // namespace pgdba::deploy
