// `pgdba up --docker`: the compose project of deployments/docker, up and proved to take writes.
//
// Compose makes and starts the containers, as `docker compose up -d` in that folder would; what `up` adds is a .env with
// passwords where there is none, checks before anything starts, the same waiting and the same proof as for processes, and an
// entry in the registry. What the other commands need (ports, passfile, REST password) is kept in a folder of the cluster's
// own and written anew by each `up`.
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/common/up_wait.h"
#include "deploy/compose/compose_deployment.h"
#include "deploy/compose/containers.h"
#include "deploy/compose/own_compose.h"
#include "deploy/compose/up_docker_plan.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

constexpr int64_t kTooManyRestarts = 4;
constexpr int kRefused = 78;  // how the entrypoint ends when the configuration is wrong

Outcome<void> check_docker_options(const UpOptions& options) {
  if (auto name = problem_with_name(options.name))
    return give_up(Exit::usage, fmt::format("--name {} {}", options.name, *name), "pgdba up --help");
  const std::pair<const char*, bool> native[] = {{"--nodes", options.nodes.has_value()},
                                                 {"--data-dir", !options.data_dir.empty()},
                                                 {"--pg-bin-dir", !options.pg_bin_dir.empty()},
                                                 {"--port-offset", options.port_offset.has_value()},
                                                 {"--profile", !options.profile.empty()}};
  std::vector<std::string> given;
  for (const auto& [flag, is_given] : native) {
    if (is_given) given.emplace_back(flag);
  }
  if (given.empty()) return {};
  return give_up(Exit::usage,
                 fmt::format("{} {} not supported with containers; {} runs in containers, and its ports and settings are in .env",
                             join(given, ", "), given.size() == 1 ? "is" : "are", options.name),
                 "pgdba up --docker --help");
}

std::vector<std::string> missing_images(const ComposeProject& project) {
  std::vector<std::string> out;
  for (const auto& image : project.images) {
    auto found = ask_docker({.arguments = {"image", "inspect", "--format", "{{.Id}}", image.name}});
    if (!found) out.push_back(fmt::format("{} ({})", image.name, image.built ? "building" : "pulling"));
  }
  return out;
}

std::string last_lines(const ComposeProject& project, const std::string& service, int lines) {
  auto text = ask_docker(compose_call(project.folder, project.name,
                                                    {"logs", "--no-color", "--no-log-prefix", "--tail", std::to_string(lines), service}));
  return std::string(trim(text ? *text : ""));
}

// `docker compose up -d`, which also makes anew what .env or an image changed.
Outcome<void> start_containers(Progress& progress, const ComposeProject& project, Duration patience) {
  auto missing = missing_images(project);
  if (!missing.empty()) progress.phase("images: " + join(missing, ", ") + "; this takes several minutes");
  const std::vector<std::string> services = project.services();
  DockerCall call = compose_call(project.folder, project.name, {"up", "-d"});
  // Pulling and building show what they do.
  if (missing.empty())
    call.patience = patience + 60s;
  else
    call.patience.reset();
  call.on_lines = [&](const std::vector<std::string>& lines) {
    std::vector<std::string> started;
    for (const std::string& line : lines) {
      if (!missing.empty()) progress.say(line);
      auto words = split(trim(line), ' ');
      bool is_started = words.size() >= 3 && words.front() == "Container" && words.back() == "Started";
      if (is_started && std::ranges::find(services, words[1]) != services.end()) started.push_back(words[1]);
    }
    if (!started.empty()) progress.phase("started " + join(started, ", "));
  };
  auto done = run_compose(call);
  if (done) return done;
  // The service that checks .env ends with a line that says which rule is broken.
  std::string rule = done.error().text.find("check-env") == std::string::npos ? "" : last_lines(project, "check-env", 1);
  if (!rule.empty())
    return give_up(Exit::refused, rule, fmt::format("edit {}, then: pgdba up --docker", env_file_path(project.folder)));
  if (!missing.empty() && done.error().next.empty()) {
    done.error().next = fmt::format("set ETCD_IMAGE or PGDBA_IMAGE in {} to an image that exists locally or can be pulled, then: pgdba up --docker",
                                    env_file_path(project.folder));
  }
  if (done.error().next.empty()) done.error().next = fmt::format("(cd {} && docker compose ps -a)   or   pgdba logs", project.folder);
  return done;
}

// A container that ends again and again, or refused its configuration. Looked at once a second: it takes two calls.
class Restarts {
 public:
  Restarts(const net::Loop& loop, const ComposeProject& project, const Target& target)
      : loop_(loop), project_(project), target_(target), next_(loop.after(1s)) {}

  std::optional<Failure> operator()() {
    if (loop_.now() < next_) return std::nullopt;
    next_ = loop_.after(1s);
    auto containers = containers_of(project_.name);
    if (!containers) return std::nullopt;
    const std::vector<std::string> services = project_.services();
    std::erase_if(*containers, [&](const Container& container) {
      return container.running() || container.paused() || std::ranges::find(services, container.service) == services.end();
    });
    auto exits = exits_of(*containers);
    if (!exits) return std::nullopt;
    for (const ContainerExits& one : *exits) {
      if (one.restarts < kTooManyRestarts && one.code != kRefused) continue;
      std::string lines;
      for (const std::string& line : split(last_lines(project_, one.service, 6), '\n')) lines += "\n    " + line;
      return Failure{Exit::failed,
                     fmt::format("{} exited with code {}, {} times so far. Last log lines:{}", one.service, one.code, one.restarts + 1, lines),
                     fmt::format("pgdba logs{} {}", target_.flag(), one.service)};
    }
    return std::nullopt;
  }

 private:
  const net::Loop& loop_;
  const ComposeProject& project_;
  const Target& target_;
  BootTime next_;
};

Outcome<void> thaw(const Progress& progress, const DockerPlan& plan) {
  for (const Container& container : plan.containers) {
    if (!container.paused()) continue;
    if (auto done = run_compose(compose_call(plan.project.folder, plan.project.name, {"unpause", container.service})); !done) return done;
    progress.say(fmt::format("{} was frozen: thawed", container.service));
  }
  return {};
}

// Without credentials in .env, the REST API has the password that check-env has generated. If no node can show it, the
// wait that follows reports why.
Result<void> store_generated_password(ComposeProject project, const std::vector<Container>& containers, ClusterFile& cluster) {
  if (!project.rest_user.empty()) return {};
  for (const Container& container : containers) {
    if (!container.running() || cluster.find_node(container.service) == nullptr) continue;
    const auto password = ask_docker({.arguments = {"exec", container.id, "cat", "/var/lib/pgdba-secrets/rest"}});
    if (!password) continue;
    project.rest_user = cluster.compose->rest_user = kRestUser;
    project.rest_password = Secret(std::string(trim(*password)));
    return write_compose_state(cluster, project);
  }
  return {};
}

Done start_project(Context& context, const UpOptions& options, const DockerPlan& plan, ClusterFile cluster, const std::string& folder) {
  Progress& progress = context.progress;
  const ComposeProject& project = plan.project;
  // What stays: check-env, for one, ends when it has checked.
  auto running = [&](const std::vector<Container>& containers) {
    std::vector<std::string> ids;
    for (const std::string& service : project.services()) {
      auto found = std::ranges::find(containers, service, &Container::service);
      if (found != containers.end() && found->running()) ids.push_back(found->id);
    }
    return ids;
  };
  const std::vector<std::string> before = running(plan.containers);
  bool is_new = plan.containers.empty() && !plan.has_data;
  if (before.size() < project.services().size()) {
    progress.phase(fmt::format("{}: {}{} PostgreSQL nodes, {} etcd members and the pooler in containers of {}", options.name,
                               is_new ? "" : "starting ", project.nodes.size(), project.etcd.size(), folder));
  }
  auto patience = from_seconds(options.timeout_s);
  if (auto done = thaw(progress, plan); !done) return std::unexpected(done.error());
  if (auto done = start_containers(progress, project, patience); !done) return std::unexpected(done.error());
  auto after = containers_of(project.name);
  if (!after) return std::unexpected(docker_failure(after.error()));
  if (auto stored = store_generated_password(project, *after, cluster); !stored) return std::unexpected(as_failure(stored.error()));

  ComposeDeployment deployment(cluster, os::current_identity());
  Target& target = deployment.target();
  target.named_explicitly = several_known(context);
  Waiting waiting(context, deployment, Restarts(context.loop, project, target), context.loop.after(patience));
  if (before.size() == project.services().size() && running(*after) == before) {
    waiting.look_closely();
    if (waiting.full().sight.healthy()) {
      if (auto wrote = waiting.write(); !wrote) return std::unexpected(wrote.error());
      if (auto wrote = waiting.pooler(); !wrote) return std::unexpected(wrote.error());
      progress.say(fmt::format("{} is already running and healthy; nothing was changed", options.name));
      options.on_ready(deployment, waiting.full());
      return Exit::done;
    }
    progress.phase(fmt::format("{}: waiting until it is healthy", options.name));
  }
  if (auto done = wait_serving(progress, waiting, cluster); !done) return std::unexpected(done.error());
  if (is_new) progress.say(kNamesAreNoRoles);
  options.on_ready(deployment, waiting.full());
  return Exit::done;
}

}  // namespace

Done up_docker(Context& context, const UpOptions& options) {
  if (options.secure_etcd) {
    return give_up(Exit::usage, "--secure-etcd is not supported for a cluster in containers, because docker-compose.yml configures its etcd",
                   "the same command without --secure-etcd; etcd then requires a password");
  }
  Progress& progress = context.progress;
  if (auto good = check_docker_options(options); !good) return std::unexpected(good.error());
  auto known = context.registry.read();
  if (!known) return std::unexpected(known.error());
  auto entry = std::ranges::find(*known, options.name, &Registered::name);
  bool registered = entry != known->end() && !entry->compose.empty();
  std::string root = registered ? entry->root : context.registry.docker_folder(options.name);
  auto old = read_cluster_file(root);
  // One that cannot be read is written anew, but not what a newer pgdba wrote.
  if (!old && old.error().code == Errc::conflict) return std::unexpected(as_failure(old.error()));
  if (std::string native = default_root(options.name); !registered && os::exists(cluster_file_path(native))) {
    return give_up(Exit::refused, fmt::format("{} is the name of a non-Docker cluster in {}", options.name, native),
                   "pgdba up --docker --name OTHER");
  }
  auto folder = find_compose_folder(options, registered ? entry->compose : old && old->compose ? old->compose->folder : "");
  if (folder) folder = own_compose_folder(context.registry, *folder, progress.dry_run());
  if (!folder) return std::unexpected(folder.error());
  auto plan = plan_up_docker(*folder);
  if (!plan) return std::unexpected(plan.error());
  if (auto good = check_free_name(context, options, plan->project); !good) return std::unexpected(good.error());
  if (auto free = check_published_ports(*plan, old ? old->ports() : std::vector<uint16_t>{}); !free) return std::unexpected(free.error());
  if (auto good = check_passwords(context, *plan); !good) return std::unexpected(good.error());
  if (progress.dry_run()) {
    progress.plan(fmt::format("would {} cluster {} in containers of {}{}: {} nodes, PostgreSQL from port {}, REST from {}, the pooler on {}\n",
                              plan->has_data ? "start" : "create", options.name, *folder,
                              plan->makes_env ? ", and a .env with two random passwords" : "", plan->project.nodes.size(),
                              plan->project.nodes.front().pg_port, plan->project.nodes.front().rest_port, plan->project.pooler_port));
    return Exit::done;
  }
  mode_t mask = ::umask(077);  // for the folders above, too
  auto made = os::make_private_folder(root);
  ::umask(mask);
  if (!made) return std::unexpected(as_failure(made.error()));
  auto lock = lock_cluster(context.progress, root, 60s);
  if (!lock) return std::unexpected(lock.error());
  if (plan->makes_env) {
    auto env = make_env_file(*folder);
    if (!env && env.error().code != Errc::conflict) return std::unexpected(as_failure(env.error()));
    if (env) progress.say(fmt::format("created {} with two random passwords, readable only by you", env_file_path(*folder)));
    plan = plan_up_docker(*folder);
    if (!plan) return std::unexpected(plan.error());
  }
  const ComposeProject& project = plan->project;
  if (!plan->overridden.empty()) progress.warn(fmt::format("the environment overrides {} in .env", join(plan->overridden, ", ")));
  const ClusterFile cluster =
      cluster_of(project, options.name, root, old ? old->created : context.loop.wall_now());
  if (auto done = write_compose_state(cluster, project); !done) return std::unexpected(as_failure(done.error()));
  Registered now;
  now.name = options.name;
  now.managed = true;
  now.root = root;
  now.compose = *folder;
  now.scope = project.scope;
  now.added = cluster.created;
  if (auto done = context.registry.put(now); !done) return std::unexpected(done.error());
  return start_project(context, options, *plan, cluster, *folder);
}

}  // namespace pgdba::deploy
