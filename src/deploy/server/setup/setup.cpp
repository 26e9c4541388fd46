#include "deploy/server/setup/setup.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <filesystem>

#include "base/text.h"
#include "deploy/common/cluster_file.h"
#include "deploy/common/programs.h"
#include "deploy/config/member_tags.h"
#include "deploy/config/pooler_files.h"
#include "deploy/server/monitoring/state.h"
#include "deploy/supervisor/supervised.h"
#include "deploy/supervisor/supervisor.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

constexpr const char* kUnits = "/etc/systemd/system/";

// secrets.h stores a cluster's passwords below its root, which here is the configuration directory.
ClusterFile as_cluster(const NodeFile& node) {
  ClusterFile out;
  out.name = node.cluster;
  out.root = node.directory();
  return out;
}

Result<void> systemctl(std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), "systemctl");
  auto done = run_for_output(arguments);
  if (!done) return std::unexpected(std::move(done.error()).context(join(arguments, " ")));
  return {};
}

Result<void> start_units(const NodeFile& node, const std::vector<Service>& wanted, const os::Identity& identity) {
  std::error_code error;
  const std::string program = std::filesystem::read_symlink("/proc/self/exe", error).string();
  std::vector<std::string> command = {"enable", "--now", "--no-block"};
  for (const Service& service : wanted) {
    const std::string unit = unit_name(node, service);
    if (auto done = os::write_atomic(kUnits + unit, unit_text(node, service, program, identity.user), 0644); !done)
      return done;
    command.push_back(unit);
  }
  if (auto done = systemctl({"daemon-reload"}); !done) return done;
  return systemctl(std::move(command));
}

Result<void> start_supervised(const NodeFile& node, const std::vector<Service>& wanted, const os::Identity& identity) {
  const Supervised supervised(node.supervised());
  {
    const os::ActAs act(identity);
    for (const Service& service : wanted) {
      const Spec spec = supervised_spec(node, service);
      if (auto done = os::make_private_folder(spec.folder); !done) return done;
      if (auto done = supervised.write_spec(spec); !done) return done;
      if (auto done = supervised.write_want(spec.name, Want::up); !done) return done;
    }
    if (supervised.running(Supervised::supervisor)) return {};
  }
  auto started = start_supervisor(supervised, node.in_state("log/supervisor.log"), identity, "");
  if (!started) return std::unexpected(started.error());
  return {};
}

std::vector<Service> wanted_services(const NodeFile& node, const std::vector<std::string>& names) {
  std::vector<Service> out = services(node);
  std::erase_if(out, [&](const Service& service) { return std::ranges::find(names, service.name) == names.end(); });
  return out;
}

Result<void> stop_one(const Supervised& supervised, const Spec& spec, const std::string& data, Duration timeout) {
  const std::string& name = spec.name;
  if (auto done = supervised.write_want(name, Want::stopped); !done) return done;
  const auto id = supervised.running(name);
  if (id) {
    // On SIGTERM the pooler would wait for its idle clients too.
    os::send_signal(*id, name == "pooler" ? SIGINT : SIGTERM);
    // etcd can hang during its shutdown, and loses nothing when it is killed. Its systemd unit has the same limit.
    os::wait_gone({*id}, name == "etcd" ? std::min<Duration>(timeout, 15s) : timeout);
  }
  // A guardian exits right after its PostgreSQL; any process that remains is hung.
  auto killed = os::kill_node({node_marker(spec.folder), data}, 10s);
  if (!killed) return std::unexpected(killed.error());
  return {};
}

}  // namespace

Result<void> give_directory(const std::string& path, mode_t mode, const os::Identity& identity) {
  std::error_code error;
  std::filesystem::create_directories(path.substr(0, path.rfind('/')), error);
  if (error)
    return fail(Errc::denied, fmt::format("cannot create the parent directory of {}: {}", path, error.message()));
  if (::mkdir(path.c_str(), mode) != 0 && errno != EEXIST)
    return std::unexpected(os::errno_error("cannot create " + path));
  const os::Fd directory(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  if (!directory && os::is_folder(path)) return {};  // the target of a symbolic link keeps its owner
  if (!directory || ::fchown(directory.get(), identity.uid, identity.gid) != 0 || ::fchmod(directory.get(), mode) != 0)
    return std::unexpected(os::errno_error("cannot change the owner of " + path));
  return {};
}

Result<void> make_directories(const NodeFile& node, const os::Identity& identity) {
  // The authority's certificate is world-readable; secret files have their own mode.
  if (auto done = give_directory(os::real_path(node.directory()), 0755, identity); !done) return done;
  if (auto done = give_directory(os::real_path(node.state()), 0700, identity); !done) return done;
  return make_state_directories(node, identity);
}

Result<void> make_state_directories(const NodeFile& node, const os::Identity& identity) {
  const os::ActAs act(identity);
  for (const char* name : {"run", "log", "work", "supervised"}) {
    if (auto done = os::make_private_folder(node.in_state(name)); !done) return done;
  }
  return {};
}

Result<Secrets> ensure_secrets(const NodeFile& node) {
  if (node.self.has_data()) return ensure_secrets(as_cluster(node));
  Secrets secrets;
  if (node.self.role == Role::witness) return secrets;
  auto password = read_pooler_secret(as_cluster(node));
  if (!password) return std::unexpected(password.error());
  secrets.pooler = std::move(*password);
  return secrets;
}

Result<void> write_secrets(const NodeFile& node, const Secrets& secrets) {
  if (node.self.has_data()) return write_secrets(as_cluster(node), secrets);
  if (node.self.role == Role::witness) return {};
  if (auto done = os::make_private_folder(node.in_directory("secrets")); !done) return done;
  return os::write_atomic(node.in_directory("secrets/pooler"), secrets.pooler.reveal() + "\n");
}

Result<net::Authority> read_authority(const NodeFile& node) {
  auto certificate = os::read_file(node.authority_certificate());
  if (!certificate) return std::unexpected(certificate.error());
  auto key = os::read_file(node.authority_key());
  if (!key) return std::unexpected(key.error());
  return net::Authority{Secret(std::move(*key)), std::move(*certificate)};
}

Result<void> write_certificates(const NodeFile& node, const std::string& authority, const std::string& certificate,
                                const Secret& key) {
  if (auto done = os::write_atomic(node.authority_certificate(), authority, 0644); !done) return done;
  if (auto done = os::write_atomic(node.key(), key.reveal()); !done) return done;
  return os::write_atomic(node.certificate(), certificate, 0644);
}

Result<void> write_settings(const NodeFile& node, const Secrets& secrets, bool first) {
  if (node.self.role == Role::witness) return write_node_file(node);
  const std::string pooler_ini = keep_pooler_metrics(node, pooler_text(node));
  const std::string own = node.in_directory("pooler.local.ini");
  if (!os::exists(own)) {
    const std::string text = "; Your settings. They override pooler.ini, and pgdba never overwrites this file.\n";
    if (auto done = os::write_atomic(own, text, 0644); !done) return done;
  }
  if (node.self.role == Role::pooler) {
    const std::string user =
        fmt::format("\"{}\" \"{}\"\n", kPoolerUser, join(split(secrets.pooler.reveal(), '"'), "\"\""));
    if (auto done = os::write_atomic(node.in_directory("userlist.txt"), user); !done) return done;
    if (auto done = os::write_atomic(node.pooler_ini(), pooler_ini); !done) return done;
    return write_node_file(node);
  }
  const std::string yaml = keep_member_tags(node.yaml(), agent_text(node, secrets, first));
  for (const auto& [path, text] : {std::pair{node.yaml(), yaml},
                                   {node.pooler_ini(), pooler_ini},
                                   {node.in_directory("userlist.txt"), userlist_text(secrets)},
                                   {node.passfile(), passfile_text(secrets)}}) {
    if (auto done = os::write_atomic(path, text); !done) return done;
  }
  return write_node_file(node);
}

bool has_systemd() {
  return os::exists("/run/systemd/system");
}

Result<void> start_services(const NodeFile& node, const std::vector<std::string>& names, const os::Identity& identity) {
  const std::vector<Service> wanted = wanted_services(node, names);
  return has_systemd() ? start_units(node, wanted, identity) : start_supervised(node, wanted, identity);
}

Result<void> stop_services(const NodeFile& node, const std::vector<std::string>& names, const os::Identity& identity,
                           Duration timeout) {
  std::vector<Service> all = wanted_services(node, names);
  std::ranges::reverse(all);
  if (has_systemd()) {
    for (const Service& service : all) {
      const std::string unit = unit_name(node, service);
      if (!os::exists(kUnits + unit)) continue;
      if (auto done = systemctl({"disable", "--now", unit}); !done) return done;
      if (auto done = os::remove_tree(kUnits + unit); !done) return done;
    }
    return systemctl({"daemon-reload"});
  }
  const os::ActAs act(identity);
  const Supervised supervised(node.supervised());
  for (const Service& service : all) {
    const std::string data = service.name == "agent" ? os::real_path(node.data()) : "";
    if (auto done = stop_one(supervised, supervised_spec(node, service), data, timeout); !done) return done;
  }
  const auto names_left = [&] {
    return std::ranges::any_of(supervised.names(),
                               [&](const std::string& name) { return supervised.running(name).has_value(); });
  };
  if (auto id = supervised.running(Supervised::supervisor); id && !names_left()) {
    os::send_signal(*id, SIGTERM);
    if (!os::wait_gone({*id}, 5s))
      return fail(Errc::timeout, fmt::format("the supervisor (process {}) did not exit", id->pid));
  }
  return {};
}

std::optional<os::ProcessId> find_service_process(const NodeFile& node, const std::string& name) {
  for (Service& service : wanted_services(node, {name})) {
    service.argv.front().clear();  // the path of the program can differ
    const std::string arguments = join(service.argv, " ");
    auto processes = os::all_processes();
    // After an online restart, the older pooler processes only drain.
    if (name == "pooler") std::ranges::sort(processes, std::greater(), [](auto& each) { return each.id.start_ticks; });
    for (const os::ProcessStat& process : processes) {
      if (os::command_line(process.id.pid).find(arguments) != std::string::npos) return process.id;
    }
  }
  return std::nullopt;
}

Result<int64_t> service_restarts(const NodeFile& node, const std::string& name) {
  if (!has_systemd()) return Supervised(node.supervised()).read_exits(name).restarts;
  const auto output =
      run_for_output({"systemctl", "show", "--property=NRestarts", "--value", unit_name(node, {name, {}, {}})}, 5s);
  if (!output) return std::unexpected(output.error());
  if (const auto count = parse_int(trim(*output))) return *count;
  return fail(Errc::invalid, "unexpected output of systemctl: " + *output);
}

std::string how_to_see_logs(const NodeFile& node) {
  return has_systemd() ? fmt::format("sudo journalctl -u 'pgdba-{}-*' -n 50", node.cluster)
                       : fmt::format("sudo tail -n 20 {}/*.log", node.in_state("log"));
}

Result<void> remove_everything(const NodeFile& node) {
  if (auto done = os::remove_tree(node.state()); !done) return done;
  return os::remove_tree(node.directory());
}

}  // namespace pgdba::deploy
