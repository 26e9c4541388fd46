// `pgdba up`: a cluster on this machine, or the one that is there, running and proved to take writes.
//
// Every step may be repeated, so a killed `up` is finished by the next one. Folders, files and what is wanted first;
// then the supervisor, which starts everything; then only waiting and looking. "Ready" needs four things seen: a
// leader, a write that it acknowledged, every other node streaming, a write that came through the pooler.
#include <fmt/format.h>

#include <algorithm>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "deploy/common/programs.h"
#include "deploy/common/up_wait.h"
#include "deploy/config/monitoring.h"
#include "deploy/config/node_files.h"
#include "deploy/process/machine.h"
#include "deploy/process/process_deployment.h"
#include "deploy/process/secure_etcd.h"
#include "deploy/process/up_monitoring.h"
#include "deploy/process/up_plan.h"
#include "deploy/process/up_tablespaces.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

Outcome<void> check_options(const UpOptions& options) {
  std::string problem;
  if (auto name = problem_with_name(options.name)) problem = fmt::format("--name {} {}", options.name, *name);
  if (options.nodes && (*options.nodes < 1 || *options.nodes > kMaxNodes)) {
    problem = fmt::format("--nodes must be 1 to {}, not {}", kMaxNodes, *options.nodes);
  }
  if (options.port_offset && (*options.port_offset < 0 || *options.port_offset > 50000)) {
    problem = fmt::format("--port-offset must be 0 to 50000, not {}", *options.port_offset);
  }
  if (!options.profile.empty() && !parse_profile(options.profile)) {
    problem = fmt::format("--profile must be fast or standard, not {}", options.profile);
  }
  if (!problem.empty()) return give_up(Exit::usage, problem, "pgdba up --help");
  return {};
}

// Everything is wanted up, and nothing is left of an earlier failure. Returns what has to be started.
Outcome<std::vector<std::string>> want_all(const Context& context, const Machine& machine) {
  std::vector<std::string> started;
  for (const std::string& name : machine.names()) {
    auto report = machine.report(name);
    if (report.frozen) {
      if (auto thawed = machine.thaw(name); !thawed) return std::unexpected(as_failure(thawed.error()));
      context.progress.say(fmt::format("{} was frozen: thawed", name));
    }
    if (!report.id) {
      started.push_back(name);
      machine.supervised().forget_exits(name);
    }
    if (auto done = machine.want(name, Want::up); !done) return std::unexpected(as_failure(done.error()));
  }
  return started;
}

// A new etcd member asks the others whether it belongs to them, and waits a second for one that listens but does not
// answer yet. One after the other all three are there in a third of the time.
Outcome<void> start_new_etcd(const Machine& machine, Waiting& waiting) {
  const ClusterFile& cluster = machine.cluster();
  if (auto answers = waiting.peer(cluster.etcd.front()); !answers) return answers;
  if (auto done = write_specs(cluster, machine.names_of_etcd()); !done)
    return std::unexpected(as_failure(done.error()));
  return {};
}

Outcome<void> wait_ready(Context& context, const UpPlan& plan, const Machine& machine, Waiting& waiting) {
  Progress& progress = context.progress;
  const ClusterFile& cluster = plan.cluster;
  if (plan.etcd_is_new) {
    if (auto done = start_new_etcd(machine, waiting); !done) return done;
  }
  if (auto done = waiting.etcd(); !done) return done;
  progress.phase("etcd: 3 members, leader elected");
  if (plan.is_new) {
    // The node that wins the race makes the database; the others have nothing to do before that.
    if (auto done = waiting.first_node(cluster.nodes.front().name); !done) return done;
    progress.phase(fmt::format("{} is initializing the database", cluster.nodes.front().name));
  }
  if (plan.etcd_is_new) {
    if (auto done = write_specs(cluster, machine.names()); !done) return std::unexpected(as_failure(done.error()));
  }
  return wait_serving(progress, waiting, cluster);
}

constexpr int64_t kTooOften = 4;

std::string last_lines(const ClusterFile& cluster, const std::string& name) {
  std::string out;
  for (const LogLine& line : LogReader(log_files(cluster), {name}, 6).read()) out += "\n    " + line.text;
  return out.empty() ? " (none)" : out;
}

std::optional<Failure> never_starts(const Machine& machine, const Target& target) {
  const std::vector<std::string> monitors = deploy::monitors(machine.cluster());  // the cluster is well without them
  for (const std::string& name : machine.names()) {
    if (std::ranges::find(monitors, name) != monitors.end()) continue;
    auto report = machine.report(name);
    if (report.exits.restarts < kTooOften || report.id) continue;
    return Failure{Exit::failed,
                   fmt::format("{} {}, {} times so far. Last log lines:{}", name, report.exits.last,
                               report.exits.restarts, last_lines(machine.cluster(), name)),
                   fmt::format("pgdba logs{} {}", target.flag(), name)};
  }
  return std::nullopt;
}

Outcome<void> write_cluster(Context& context, const UpOptions& options, const UpPlan& plan, const Machine& machine, const std::string& root) {
  const ClusterFile& cluster = plan.cluster;
  // First where it can be found, then what it is: nothing that was made is forgotten.
  Registered entry;
  entry.name = cluster.name;
  entry.managed = true;
  entry.root = root;
  entry.added = cluster.created;
  if (auto done = context.registry.put(entry); !done) return std::unexpected(done.error());
  if (plan.is_new || !options.pg_bin_dir.empty() || options.monitoring) {
    if (auto done = write_cluster_file(cluster); !done) return std::unexpected(as_failure(done.error()));
  }
  if (auto done = write_node_files(cluster); !done) return std::unexpected(as_failure(done.error()));
  if (options.monitoring) tell_pooler(machine);
  if (auto parted = part_tablespaces(context.progress, machine); !parted) return std::unexpected(parted.error());
  std::vector<std::string> first = {cluster.etcd.front().name, cluster.nodes.front().name};
  if (auto done = write_specs(cluster, plan.etcd_is_new ? first : machine.names()); !done) {
    return std::unexpected(as_failure(done.error()));
  }
  return {};
}

Outcome<void> run_supervisor(Progress& progress, const Machine& machine, const os::Identity& identity) {
  const ClusterFile& cluster = machine.cluster();
  if (machine.supervisor_is_another_program()) {
    progress.warn(
        fmt::format("{0} still runs the build of pgdba that started it; to update it: "
                    "pgdba cluster restart --name {0} --pending   (if it was started from another path: "
                    "pgdba down --name {0} && pgdba up --name {0})",
                    cluster.name));
  }
  // A supervisor of an older build cannot start a pooler: it starts the program that it is itself. What it watches goes
  // on, and the next one adopts it.
  if (machine.supervisor_is_another_program() && !machine.report(kPooler).id && cluster.pooler_port != 0) {
    if (auto done = machine.stop_supervisor(); !done) return std::unexpected(as_failure(done.error()));
  }
  auto supervisor = machine.ensure_supervisor(identity);
  if (!supervisor) return std::unexpected(as_failure(supervisor.error()));
  return {};
}

Done start_cluster(Context& context, const UpOptions& options, const UpPlan& plan, const Machine& machine, const std::string& root,
                   const os::Identity& identity) {
  Progress& progress = context.progress;
  const ClusterFile& cluster = plan.cluster;
  auto started = want_all(context, machine);
  if (!started) return std::unexpected(started.error());
  ProcessDeployment deployment(cluster, identity);
  Target& target = deployment.target();
  target.named_explicitly = several_known(context);
  bool had_supervisor = machine.supervisor().has_value();
  if (auto done = run_supervisor(progress, machine, identity); !done) return std::unexpected(done.error());

  auto patience = from_seconds(options.timeout_s);
  Waiting waiting(context, deployment, [&] { return never_starts(machine, target); }, context.loop.after(patience));
  if (!plan.is_new) waiting.look_now();
  if (!plan.is_new && started->empty() && had_supervisor && waiting.full().sight.healthy()) {
    if (auto wrote = waiting.write(); !wrote) return std::unexpected(wrote.error());
    if (auto wrote = waiting.pooler(); !wrote) return std::unexpected(wrote.error());
    progress.say(fmt::format("{} is already running and healthy; nothing was changed", cluster.name));
    options.on_ready(deployment, waiting.full());
    return Exit::done;
  }
  progress.phase(plan.is_new        ? fmt::format("{}: {} PostgreSQL {} nodes and 3 etcd members in {}", cluster.name,
                                                  cluster.nodes.size(), cluster.pg_major, root)
                 : started->empty() ? fmt::format("{}: waiting until it is healthy", cluster.name)
                                    : fmt::format("{}: starting {}", cluster.name, join(*started, ", ")));
  if (auto done = wait_ready(context, plan, machine, waiting); !done) return std::unexpected(done.error());
  // Without `delay: 0`: there is data now, and a node that loses its own has to wait for the others.
  if (auto done = write_patroni_files(cluster); !done) return std::unexpected(as_failure(done.error()));
  if (cluster.monitoring) {
    if (auto done = start_monitoring(context, machine, target, waiting.full().sight); !done) return std::unexpected(done.error());
  }
  if (const auto advice = deployment.check_etcd_access()) progress.say(fmt::format("{}; to prevent this: {}", advice->text, advice->command));
  if (plan.is_new) progress.say(kNamesAreNoRoles);
  options.on_ready(deployment, waiting.full());
  return Exit::done;
}

}  // namespace

Done up_processes(Context& context, const UpOptions& options) {
  Progress& progress = context.progress;
  if (auto good = check_options(options); !good) return std::unexpected(good.error());
  auto root = find_root(context, options);
  if (!root) return std::unexpected(root.error());
  if (auto problem = problem_with_root(*root))
    return give_up(Exit::usage, fmt::format("{} {}", *root, *problem), "pgdba up --data-dir DIR");
  auto identity = os::choose_identity(*root);
  if (!identity) return std::unexpected(as_failure(identity.error()));

  // Before anything is written: what refuses leaves no trace.
  if (progress.dry_run() || !os::exists(cluster_file_path(*root))) {
    os::ActAs act(*identity);
    auto plan = plan_up(context, options, *root, *identity);
    if (!plan) return std::unexpected(plan.error());
    if (auto free = check_ports(Machine(plan->cluster)); !free) return std::unexpected(free.error());
    const ClusterFile& cluster = plan->cluster;
    if (progress.dry_run()) {
      progress.plan(fmt::format(
          "would {} cluster {} in {} as user {}: {} nodes, PostgreSQL {} from {}, ports from {}, REST from {}\n",
          plan->is_new ? "create" : "start", cluster.name, *root, identity->user, cluster.nodes.size(), cluster.pg_major,
          cluster.bin_dir, cluster.nodes.front().pg_port, cluster.nodes.front().rest_port));
      if (converts_etcd(options, cluster))
        progress.plan("would stop the cluster first and convert its etcd to TLS\n");
      return Exit::done;
    }
  }

  if (auto done = prepare_root(*root, *identity); !done) return std::unexpected(done.error());
  os::ActAs act(*identity);
  auto lock = lock_cluster(context.progress, *root, 60s);
  if (!lock) return std::unexpected(lock.error());
  auto plan = plan_up(context, options, *root, *identity);
  if (!plan) return std::unexpected(plan.error());
  const ClusterFile& cluster = plan->cluster;
  Machine machine(cluster);
  if (auto free = check_ports(machine); !free) return std::unexpected(free.error());

  if (const std::string warning = unknown_pg_version_warning(cluster.pg_major); !warning.empty()) progress.warn(warning);
  if (auto done = write_cluster(context, options, *plan, machine, *root); !done) return std::unexpected(done.error());
  if (auto done = prepare_secure_etcd(context, options, *plan, *identity); !done) return std::unexpected(done.error());
  return start_cluster(context, options, *plan, Machine(plan->cluster), *root, *identity);
}

}  // namespace pgdba::deploy
