// The commands only change the list. Each host's keeper then renews its certificate and reloads its pooler.
#include "deploy/node_service_names.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "deploy/server/host_certificate.h"
#include "deploy/server/keeper/pooler_hosts.h"
#include "deploy/server/node_common.h"
#include "deploy/server/node_copy.h"
#include "deploy/server/service_names.h"
#include "deploy/wait.h"
#include "net/postgres_certificate.h"

namespace pgdba::deploy {

namespace {

std::string describe_service_names(const std::set<std::string>& names) {
  if (names.empty()) return "no service name";
  return fmt::format("the service name{} {}", names.size() == 1 ? "" : "s", fmt::join(names, ", "));
}

// Reads them from etcd, because this server's lists may lack a host that has just joined.
Result<std::vector<Server>> read_hosts_with_poolers(net::Loop& loop, dcs::Store& store, const NodeFile& node) {
  const BootTime deadline = loop.after(10s);
  auto hosts = net::run_blocking(loop, read_servers(store, node.cluster, deadline), deadline);
  if (!hosts) return hosts;
  if (hosts->empty()) return fail(Errc::unavailable, "etcd has no server list");
  const auto poolers = net::run_blocking(loop, read_pooler_hosts(store, node, deadline), deadline);
  if (!poolers) return std::unexpected(poolers.error());
  std::erase_if(*hosts, [](const Server& host) { return !host.has_data(); });
  hosts->append_range(poolers->hosts);
  return hosts;
}

// Returns the new list without storing it in a dry run.
Outcome<ServiceNameReport> update_service_names(Context& context, dcs::Store& store, const NodeFile& node,
                                                const std::set<std::string>& arguments, NameChange change) {
  const auto failure = [&](Error error) {
    return std::unexpected(
        as_failure(std::move(error).context("could not change the service names in etcd"),
                   fmt::format("sudo pgdba node list --cluster {}   (then rerun this command)", node.cluster)));
  };
  net::Loop& loop = context.loop;
  BootTime deadline = loop.after(10s);
  const auto current = net::run_blocking(loop, read_service_names(store, node, deadline), deadline);
  if (!current) return failure(current.error());
  std::set<std::string> names = current->list.names;
  if (change == NameChange::add) names.insert_range(arguments);
  if (change == NameChange::remove)
    std::erase_if(names, [&](const std::string& name) { return arguments.contains(name); });
  if (names.size() > kMaxServiceNames)
    return give_up(Exit::refused, fmt::format("a cluster can have at most {} service names", kMaxServiceNames),
                   "sudo pgdba node service-name remove NAME --cluster " + node.cluster);
  ServiceNameReport report{names, names != current->list.names, {}};
  if (!report.changed || context.progress.dry_run()) return report;
  if (change == NameChange::remove) {
    const auto confirmed = context.progress.confirm(
        fmt::format("Clients that use sslmode=verify-full will no longer be able to connect to {}. Continue?",
                    fmt::join(arguments, ", ")));
    if (!confirmed) return std::unexpected(confirmed.error());
  }
  deadline = loop.after(10s);
  const ServiceNames list = current->list.changed_to(names, loop.wall_now());
  const auto written =
      net::run_blocking(loop, write_service_names(store, node, list, current->revision, deadline), deadline);
  if (!written) return failure(written.error());
  return report;
}

}  // namespace

Outcome<void> confirm_service_names(Context& context, const NodeFile& node, std::vector<Server>& pending,
                                    const std::set<std::string>& names, BootTime deadline) {
  net::TlsClientOptions options;
  options.ca_file = node.authority_certificate();
  const auto tls = net::TlsContext::client(options);
  if (!tls) return std::unexpected(as_failure(tls.error(), "sudo ls -l " + node.directory()));
  for (const Wait wait(deadline, 1s);;) {
    std::string problems;
    for (const Server& host : std::exchange(pending, {})) {
      const BootTime soon = context.loop.after(3s);
      const auto confirmed =
          net::run_blocking(context.loop,
                            net::fetch_postgres_certificate(context.loop, host.address, kPoolerPort, *tls, soon),
                            soon + 100ms)
              .and_then([&](const std::string& presented) { return check_certificate_names(presented, host, names); });
      if (confirmed) {
        context.progress.phase(fmt::format("the pooler on {} presents {}", host.name, describe_service_names(names)));
      } else {
        pending.push_back(host);
        problems += fmt::format("\n  {}: {}", host.name, confirmed.error().text);
      }
    }
    if (pending.empty()) return {};
    if (wait.more()) continue;
    return give_up(Exit::partly,
                   "the service names are stored, but could not be confirmed for all poolers. A host that is down "
                   "applies them when it starts:" +
                       problems,
                   fmt::format("sudo pgdba logs --name {} keeper   (on {}; then run this command again)", node.cluster,
                               pending.front().name));
  }
}

Outcome<std::set<std::string>> list_service_names(const NodeOptions& options) {
  return find_node(options).transform([](const NodeFile& node) { return stored_service_names(node).names; });
}

Done change_service_names(Context& context, const NodeOptions& options, NameChange change,
                          std::optional<ServiceNameReport>& report) {
  const auto arguments = parse_service_names(options.service_names);
  if (!arguments) return std::unexpected(arguments.error());
  const auto node = need_root().and_then([&] { return find_node(options); });
  if (!node) return std::unexpected(node.error());
  if (!node->self.has_data())
    return give_up(Exit::refused, "only a data server can change the service names",
                   "the same command on a data server");
  if (auto own = refuse_copy(context.loop, *node); !own) return std::unexpected(own.error());
  const auto store = open_store(context.loop, *node);
  auto hosts = store.and_then([&](const auto& etcd) { return read_hosts_with_poolers(context.loop, *etcd, *node); });
  if (!hosts)
    return std::unexpected(as_failure(std::move(hosts.error()).context("could not read the list of servers"),
                                      "sudo pgdba node list --cluster " + node->cluster));
  if (std::ranges::none_of(*hosts, &Server::authority))
    return give_up(Exit::refused, "no server has the CA key, so no certificate can be issued; nothing was changed",
                   "sudo pgdba node list --cluster " + node->cluster);
  auto updated = update_service_names(context, **store, *node, *arguments, change);
  if (!updated) return std::unexpected(updated.error());
  const std::string names = describe_service_names(updated->names);
  if (context.progress.dry_run()) {
    context.progress.plan(updated->changed ? fmt::format("would renew the certificates of all poolers with {}\n", names)
                                           : "would change nothing\n");
    return Exit::done;
  }
  context.progress.phase(fmt::format("{} {} {}", node->cluster, updated->changed ? "now has" : "already has", names));
  report = std::move(*updated);
  const auto confirmed =
      confirm_service_names(context, *node, *hosts, report->names, context.loop.after(from_seconds(options.timeout_s)));
  for (const Server& host : *hosts) report->pending.push_back(host.name);
  return confirmed.transform([] { return Exit::done; });
}

}  // namespace pgdba::deploy
