// `pgdba node list`: each server with what it has of PostgreSQL, etcd and certificates. `pgdba node status`: this one.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "cli/node_common.h"
#include "cli/observe.h"
#include "node/etcd_members.h"
#include "os/files.h"

namespace pgdba::cli {

namespace {

using node::NodeFile;

constexpr std::chrono::hours kSoon{24 * 30};

// Only root and the cluster's user can ask etcd. For everybody else it is unknown, which is not "none".
std::optional<std::vector<node::EtcdMember>> etcd_members(Context& context, const NodeFile& node) {
  node::EtcdMembers members(context.loop, node);
  const BootTime deadline = context.loop.after(3s);
  auto list = net::run_blocking(context.loop, members.list(deadline), deadline);
  return list ? std::optional(std::move(*list)) : std::nullopt;
}

std::optional<std::string> vote(const std::optional<std::vector<node::EtcdMember>>& members,
                                const node::Server& server) {
  if (!members) return std::nullopt;
  const std::string url = node::https(server.address, node::kEtcdPeerPort);
  const auto found = std::ranges::find_if(*members, [&](const node::EtcdMember& member) {
    return std::ranges::find(member.peer_urls, url) != member.peer_urls.end();
  });
  return found == members->end() ? "none" : found->learner ? "learner" : "voter";
}

}  // namespace

Done node_list(Context& context, const NodeOptions& options) {
  auto node = find_node(options);
  if (!node) return tl::unexpected(node.error());
  node->servers = newest_servers(context, *node);
  const auto members = etcd_members(context, *node);
  const Target target = node_target(*node);
  Rest rest(context.loop, target.credentials, target.tls);
  const Sight sight = observe(rest, target, 2s);
  const bool human = context.terminal.table();  // scripts depend on the TSV headers
  Table table({"server", "address", "postgresql", "etcd", human ? "issues tokens" : "lets join",
               human ? "certificate expires" : "certificate until"});
  wire::JsonValue list = wire::JsonValue::list();
  for (const node::Server& server : node->servers) {
    const MemberSight* seen = sight.find(server.name);
    const std::string state = seen == nullptr ? "missing" : sight.leader == server.name ? "primary" : seen->state;
    const auto etcd = vote(members, server);
    const bool good = seen != nullptr && (sight.leader == server.name || seen->state == "streaming");
    const auto ends = parse_utc(server.certificate_ends);
    const bool old = ends && *ends < context.loop.wall_now() + kSoon;
    table.row({{server.name},
               {server.address},
               {state, good ? Tint::good : Tint::bad},
               {etcd.value_or("-")},
               {server.authority ? "yes" : "no"},
               {server.certificate_ends.substr(0, 10), old ? Tint::bad : Tint::none}});
    wire::JsonValue one;
    one.set("name", server.name)
        .set("address", server.address)
        .set("postgresql", state)
        .set("etcd", etcd)
        .set("authority", server.authority);
    list.add(one.set("certificate_ends", server.certificate_ends));
  }
  if (context.terminal.structured()) {
    wire::JsonValue out;
    context.terminal.show(out.set("cluster", node->cluster).set("servers", std::move(list)));
  } else {
    context.terminal.data(human ? table.render(context.terminal) : table.tsv());
  }
  return Exit::done;
}

Done node_status(Context& context, const NodeOptions& options) {
  auto node = find_node(options);
  if (!node) return tl::unexpected(node.error());
  const auto until = [](const std::string& path) {
    auto text = os::read_file(path);
    auto ends = text ? node::certificate_ends(*text) : tl::unexpected(text.error());
    return ends ? std::optional(format_utc(*ends)) : std::nullopt;
  };
  const auto certificate = until(node->certificate()), authority = until(node->authority_certificate());
  const auto etcd = vote(etcd_members(context, *node), node->self);
  wire::JsonValue out;
  out.set("cluster", node->cluster)
      .set("name", node->self.name)
      .set("address", node->self.address)
      .set("settings", node->folder())
      .set("data", node->state());
  out.set("etcd", etcd)
      .set("authority", node->self.authority)
      .set("certificate_ends", certificate)
      .set("authority_ends", authority);
  if (context.terminal.structured()) {
    context.terminal.show(out);
    return Exit::done;
  }
  Table table({"what", "is"});
  for (const auto& [name, value] : *out.as_object()) {
    const std::string* text = value.as_text();
    table.row({{name}, {text != nullptr ? *text : value.as_boolean() ? (*value.as_boolean() ? "yes" : "no") : "-"}});
  }
  context.terminal.data(context.terminal.table() ? table.render(context.terminal) : table.tsv());
  if (half_made(*node))
    context.terminal.warn("`pgdba node create` or `join` has not finished on this server: rerun that command");
  context.terminal.say("all servers: pgdba node list   PostgreSQL: pgdba status");
  return Exit::done;
}

}  // namespace pgdba::cli
