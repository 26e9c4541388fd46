#include "deploy/process/process_deployment.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>

#include "deploy/config/node_files.h"
#include "deploy/config/pooler_files.h"
#include "deploy/process/machine.h"
#include "deploy/process/tablespaces.h"
#include "deploy/process/up_plan.h"

namespace pgdba::deploy {

namespace {

// Whether the first node that answers refuses the stored password of the superuser.
bool stored_password_is_refused(net::Loop& loop, const ClusterFile& cluster) {
  std::vector<std::string> variables;  // log_in() removes those of libpq, and psql must inherit them
  for (char** entry = environ; *entry != nullptr; ++entry) {
    if (std::string_view(*entry).starts_with("PG")) variables.emplace_back(*entry);
  }
  Result<void> login;
  for (const auto& node : cluster.nodes) {
    login = client::log_in(loop, superuser_at(cluster, node.pg_port), 1s);
    if (login || login.error().code == Errc::denied) break;
  }
  for (const std::string& variable : variables) {
    const size_t equals = variable.find('=');
    ::setenv(variable.substr(0, equals).c_str(), variable.substr(equals + 1).c_str(), 1);
  }
  return !login && login.error().code == Errc::denied;
}

}  // namespace

Hints ProcessDeployment::hints(const std::string& service) const {
  Hints out = LocalDeployment::hints(service);
  out.disk_usage = fmt::format("df -h   (on {})", service);
  out.data_dir = cluster().data_dir(service);
  out.disable_recovery = fmt::format(
      "add transaction_recovery = off at the top of {0}/{1}, then: pgdba stop pooler{2} && pgdba start pooler{2}",
      cluster().pooler_folder(), kOwnIni, target().flag());
  return out;
}

LocalFiles ProcessDeployment::files() const {
  LocalFiles out = LocalDeployment::files();
  out.pooler_ini = cluster().pooler_ini();
  out.configs = {{"cluster.json", cluster_file_path(cluster().root)},
                 {"pooler.ini", out.pooler_ini},
                 {"pooler.local.ini", fmt::format("{}/{}", cluster().pooler_folder(), kOwnIni)}};
  out.disks.push_back({"", cluster().root});
  for (const auto& node : cluster().nodes) {
    out.add_member(node.name, cluster().data_dir(node.name), node.name + "/");
    out.configs.push_back({node.name + "/patroni.yml", cluster().yaml(node.name)});
    out.disks.push_back({"", cluster().data_dir(node.name) + "/pg_wal"});
  }
  for (const std::string& source : deploy::log_sources(cluster())) {
    for (const std::string& path : log_files(cluster())(source))
      out.logs.push_back({source + path.substr(path.rfind('/')), path});
  }
  return out;
}

Outcome<PsqlLaunch> ProcessDeployment::psql(Context& context) const {
  PsqlLaunch out{*connections(), cluster().bin_dir, cluster().pg_major};
  // The sockets need no password, but they also admit the superuser while clients are blocked (G4).
  if (!stored_password_is_refused(context.loop, cluster())) return out;
  out.warning =
      "the stored password of postgres is outdated; connecting through the local socket. "
      "To store the new one: pgdba cluster set-password postgres" +
      target().flag();
  for (size_t i = 0; i < cluster().nodes.size(); ++i)
    out.connections.members[i].host = cluster().socket_dir(cluster().nodes[i].name);
  return out;
}

Outcome<PasswordStore> ProcessDeployment::password_store() const {
  const auto write = [this](const Secrets& secrets) {
    return write_secrets(cluster(), secrets).and_then([&] { return write_node_files(cluster()); });
  };
  return PasswordStore{identity(), {}, [this] { return ensure_secrets(cluster()); }, write};
}

Outcome<std::vector<std::string>> ProcessDeployment::log_sources(const std::vector<std::string>& wanted) const {
  return select_services(deploy::log_sources(cluster()), wanted, "no log for");
}

Outcome<void> ProcessDeployment::read_logs(const LogsOptions& options, const LogSink& sink) const {
  LogReader(log_files(cluster()), options.sources, options.lines).stream(options.follow, sink);
  return {};
}

Outcome<std::string> ProcessDeployment::resolve_repository(const std::string& directory) const {
  return os::real_path(directory);
}

Outcome<void> ProcessDeployment::create_repository(const std::string& directory) const {
  return os::exists(directory) ? Outcome<void>() : prepare_root(directory, identity());
}

Outcome<backup::Restored> ProcessDeployment::restore_as_new(Context& context, RestoreRequest request) const {
  request.cluster.nodes = static_cast<int>(cluster().nodes.size());
  if (request.cluster.pg_bin_dir.empty() && request.postgres == std::to_string(cluster().pg_major))
    request.cluster.pg_bin_dir = cluster().bin_dir;
  request.cluster.profile = to_string(cluster().profile);
  return restore_as_processes(context, std::move(request));
}

}  // namespace pgdba::deploy
