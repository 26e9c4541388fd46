// pgBackRest restores the files into the first node's directory. A temporary server replays the WAL to the recovery
// target and sets the new cluster's passwords. The result is a stopped server, which `up` adopts like any other
// (docs/existing-server.md). Until then there is no cluster.json, so a killed restore leaves no cluster, and the next
// restore or `down --purge` removes its files. The other nodes fetch the backup themselves (backup/job_origin.cpp).
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <optional>
#include <ranges>

#include "backup/tablespace_guard.h"
#include "base/text.h"
#include "deploy/clusters.h"
#include "deploy/common/programs.h"
#include "deploy/process/process_deployment.h"
#include "deploy/process/up_plan.h"
#include "deploy/server/node_file.h"
#include "os/durable.h"
#include "os/packages.h"
#include "pg/server/programs.h"
#include "wire/background_workers.h"

namespace pgdba::deploy {

namespace {

constexpr const char* kRestoreWork = "/restore";
constexpr const char* kSettings = "pgbackrest.conf";

bool is_restored_entry(const std::string& name) {
  return name != "lock" && "/" + name != kRestoreWork;
}

bool is_work_a_link(const std::string& root) {
  return os::real_path(root + kRestoreWork) != os::real_path(root) + kRestoreWork;
}

// Whether the work directory has settings that a restore wrote there. A copy of them, or a link to them, names another
// directory.
bool has_own_settings(const std::string& root) {
  const std::string settings = os::read_file(root + kRestoreWork + "/" + kSettings).value_or("");
  if (!settings.starts_with("# Written by pgdba")) return false;
  constexpr std::string_view kKey = "\nlock-path=";
  const size_t key = settings.find(kKey);
  const size_t end = settings.find(std::string(kRestoreWork) + "/lock\n", key);
  if (end == std::string::npos) return false;
  const size_t begin = key + kKey.size();
  return os::real_path(settings.substr(begin, end - begin)) == os::real_path(root);
}

// Whether the directory has only what a restore creates before those settings.
bool precedes_settings(const std::string& root) {
  const auto is_early_file = [](const std::string& name) {
    return name == "store.crt" ||
           (name.ends_with(".tmp") && (name.starts_with("store.crt.") || name.starts_with(kSettings)));
  };
  int error = 0;
  return os::list_folder(root) == std::vector<std::string>{"lock", "restore"} && !is_work_a_link(root) &&
         std::ranges::all_of(os::list_folder(root + kRestoreWork, &error), is_early_file) && error == 0;
}

// The settings identify an unfinished restore, so they are removed last. The lock file remains.
void remove_restored_files(const std::string& root) {
  const auto remove_entries = [](const std::string& directory, const auto& is_removed) {
    for (const std::string& name : os::list_folder(directory)) {
      if (is_removed(name)) backup::remove_restored_tree(fmt::format("{}/{}", directory, name));
    }
    return std::ranges::none_of(os::list_folder(directory), is_removed);
  };
  const std::string work = root + kRestoreWork;
  if (!remove_entries(root, is_restored_entry)) return;
  if (is_work_a_link(root) || remove_entries(work, [](const std::string& name) { return name != kSettings; }))
    backup::remove_restored_tree(work);
}

std::string leftover_in(const std::string& root) {
  return "the files of an unfinished restore in " + root;
}

// A killed restore leaves only its directory, not a cluster.
std::optional<os::FileLock> lock_leftover(const std::string& root) {
  if (!has_unfinished_restore(root)) return std::nullopt;
  auto lock = os::FileLock::take(root + "/lock", 1s);
  if (!lock || !has_unfinished_restore(root)) return std::nullopt;
  return std::move(*lock);
}

void remove_leftover(const std::string& root) {
  if (const auto lock = lock_leftover(root)) remove_restored_files(root);
}

// With --repo, the original cluster is not identified, and can be any of them.
void add_local_data_directories(const Context& context, std::vector<std::string>& found) {
  for (const Registered& entry : context.registry.read().value_or(std::vector<Registered>())) {
    if (!entry.managed) continue;
    for (const std::string& member : os::list_folder(entry.root))
      found.push_back(fmt::format("{}/{}/data", entry.root, member));
  }
  for (const std::string& name : clusters_here()) {
    if (const auto node = read_node_file(name)) found.push_back(node->data());
  }
}

Outcome<ClusterFile> plan_restore(Context& context, RestoreRequest& request) {
  UpOptions& wanted = request.cluster;
  if (auto placed = place_new_cluster(context, wanted); !placed) return std::unexpected(placed.error());
  const int major = static_cast<int>(parse_int(request.postgres).value_or(-1));
  const bool has_own_programs = !wanted.pg_bin_dir.empty();
  for (const std::string& data_dir : request.neighbors) {
    const auto used = pg::selected_programs(pg::Layout::beside(data_dir), major);
    if (wanted.pg_bin_dir.empty() && used && os::is_folder(used->bin_dir)) wanted.pg_bin_dir = used->bin_dir;
  }
  const std::string packaged = packaged_bin_dir(request.postgres);
  if (wanted.pg_bin_dir.empty() && os::exists(packaged + "/postgres")) wanted.pg_bin_dir = packaged;
  if (wanted.pg_bin_dir.empty()) wanted.pg_bin_dir = pg::find_install("", major).value_or(pg::Install()).bin_dir;
  add_local_data_directories(context, request.neighbors);
  auto root = find_root(context, wanted);
  if (!root) return std::unexpected(root.error());
  if (auto problem = problem_with_root(*root))
    return give_up(Exit::usage, fmt::format("{} {}", *root, *problem), "another --data-dir");
  bool would_be_emptied = false;
  {
    const os::ActAs act(request.identity);
    if (os::exists(cluster_file_path(*root))) return name_is_taken(wanted.name);
    would_be_emptied = context.progress.dry_run() && lock_leftover(*root);
    if (!context.progress.dry_run()) remove_leftover(*root);
  }
  // As the caller: it reads the caller's list of clusters.
  auto made = plan_up(context, wanted, *root, request.identity, would_be_emptied);
  if (!made) return std::unexpected(made.error());
  if (!made->is_new) return name_is_taken(wanted.name);
  if (made->cluster.pg_major != major && has_own_programs)
    return give_up(Exit::failed,
                   fmt::format("the backup is from PostgreSQL {}, but {} contains version {}", major, wanted.pg_bin_dir,
                               made->cluster.pg_major),
                   fmt::format("the same command with the --pg-bin-dir of PostgreSQL {}", major));
  if (const std::string& postgres = request.postgres; std::to_string(made->cluster.pg_major) != postgres)
    return give_up(Exit::failed,
                   fmt::format("the backup is from PostgreSQL {}, but only version {} was found", postgres,
                               made->cluster.pg_major),
                   os::install_hint(os::Package::postgres, major) + "   or the same command with --pg-bin-dir DIR");
  if (auto free = check_ports(Machine(made->cluster)); !free)
    return give_up(free.error().exit, free.error().text, "the same command without --port-offset");
  return made->cluster;
}

// Turns an empty directory into a cluster that has not been started yet.
Result<backup::Restored> make_cluster(Context& context, const RestoreRequest& request, const ClusterFile& cluster) {
  backup::Repository repository = request.repository;
  repository.work = cluster.root + kRestoreWork;
  backup::RestoreOrder order = request.order;
  order.data_dir = cluster.data_dir(cluster.nodes.front().name);
  auto done = backup::write_settings(repository);
  if (done) done = os::make_private_folder(cluster.node_folder(cluster.nodes.front().name));
  const auto secrets = done.and_then([&] { return ensure_secrets(cluster); });
  if (!secrets) return std::unexpected(secrets.error());
  const backup::NewHome home{cluster.bin_dir,
                             cluster.socket_root + "/restore",
                             {{kSuperuser, secrets->superuser, {}},
                              {kReplicator, secrets->replication, {}},
                              {kRewinder, secrets->rewind, {}},
                              {kPoolerUser, secrets->pooler, {}}},
                             {},
                             request.neighbors};
  backup::Runner runner(context.loop, request.identity);
  auto restored = backup::restore_server(runner, repository, order, home,
                                         [&](const std::string& line) { context.progress.phase(line); });
  if (!restored) return restored;
  for (const auto& replica : cluster.nodes | std::views::drop(1)) {
    if (done) done = os::make_private_folder(cluster.node_folder(replica.name));
    if (done)
      done = backup::keep_origin(pg::Layout::beside(cluster.data_dir(replica.name)),
                                 request.replica_job(restored->history));
  }
  for (const auto& node : cluster.nodes) {
    if (!done || !restored->has_libraries) break;
    const pg::Layout layout = pg::Layout::beside(cluster.data_dir(node.name));
    done = os::make_private_folder(layout.state_dir).and_then([&] {
      return os::write_atomic(layout.in_state(wire::kNoWorkersFile), "");
    });
  }
  if (done) done = write_cluster_file(cluster);
  if (done) done = os::remove_tree(repository.work);
  return done.and_then([&] { return restored; });
}

Failure why_no_recovery(const Error& error, const backup::RecoveryTarget& target) {
  if (error.code != Errc::not_found) return {Exit::failed, error.text, "pgdba backup list"};
  return {Exit::failed, error.text,
          target.kind == backup::RecoveryTarget::Kind::name
              ? "the same command with --backup LABEL of an older backup: pgdba backup list"
              : "pgdba restore --to latest"};
}

}  // namespace

bool has_unfinished_restore(const std::string& root) {
  return !os::exists(cluster_file_path(root)) && (has_own_settings(root) || precedes_settings(root));
}

Done purge_unfinished_restore(Context& context, const std::string& root) {
  const std::string what = leftover_in(root);
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would delete {}\n", what));
    return Exit::done;
  }
  if (auto sure = context.progress.confirm(fmt::format("Delete {}?", what)); !sure)
    return std::unexpected(sure.error());
  const auto owner = identity_at(root);
  if (!owner) return std::unexpected(owner.error());
  {
    const os::ActAs act(*owner);
    remove_leftover(root);
    if (std::ranges::any_of(os::list_folder(root), [](const std::string& name) { return name != "lock"; }))
      return give_up(Exit::refused, "could not delete " + what,
                     "the same command when no restore is running and the directory's owner may delete every file");
    (void)os::remove_durably(root + "/lock");
  }
  (void)::rmdir(root.c_str());
  context.progress.say("deleted " + what);
  return Exit::done;
}

Outcome<backup::Restored> restore_as_processes(Context& context, RestoreRequest request) {
  Progress& progress = context.progress;
  const auto cluster = plan_restore(context, request);
  if (!cluster) return std::unexpected(cluster.error());
  const std::string what =
      fmt::format("{}, as the new cluster {} in {} (ports {} and {} onward)", request.description, cluster->name,
                  cluster->root, cluster->pooler_port, cluster->nodes.front().pg_port);
  if (progress.dry_run()) {
    const os::ActAs act(request.identity);
    const std::string deletion =
        has_unfinished_restore(cluster->root) ? fmt::format("would delete {}\n", leftover_in(cluster->root)) : "";
    progress.plan(fmt::format("{}would restore {}\n", deletion, what));
    return backup::Restored();
  }
  progress.say("restoring " + what);
  progress.restart_clock();
  if (auto made = prepare_root(cluster->root, request.identity); !made) return std::unexpected(made.error());
  Result<backup::Restored> restored;
  {
    const os::ActAs act(request.identity);
    auto lock = os::FileLock::take(cluster->root + "/lock", 1s);
    if (!lock)
      return give_up(Exit::refused, fmt::format("another pgdba command is running in {}", cluster->root),
                     "the same command later");
    if (os::exists(cluster_file_path(cluster->root)))
      return give_up(Exit::refused, "another command has created a cluster in " + cluster->root);
    restored = make_cluster(context, request, *cluster);
    if (!restored) {
      remove_restored_files(cluster->root);
      if (!os::exists(cluster->root + kRestoreWork)) (void)os::remove_durably(cluster->root + "/lock");
      return std::unexpected(why_no_recovery(restored.error(), request.order.target));
    }
  }
  say_last_transaction(progress, restored->last_transaction);
  for (const std::string& warning : restored->warnings) progress.warn(warning);
  UpOptions start;
  start.name = cluster->name;
  start.data_dir = cluster->root;
  start.timeout_s = request.cluster.timeout_s;
  start.on_ready = request.cluster.on_ready;
  return up_processes(context, start).transform([&](Exit) { return *restored; });
}

}  // namespace pgdba::deploy
