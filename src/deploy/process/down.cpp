// `pgdba down [--purge]`: the pooler, then replicas, so that nobody takes over from a leader that is leaving, then the leader,
// etcd, the supervisor. With --purge everything is deleted, and looked for afterwards.
#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "backup/repository.h"
#include "base/text.h"
#include "deploy/config/monitoring.h"
#include "deploy/process/machine.h"
#include "deploy/process/process_deployment.h"
#include "deploy/process/tablespaces.h"
#include "deploy/process/up_plan.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

// Ends them at the same time. What had to be killed is named.
Outcome<std::vector<std::string>> end_all(const Machine& machine, const std::vector<std::string>& names, bool cleanly,
                                          Duration patience) {
  std::vector<std::optional<Result<Reached>>> results(names.size());
  std::vector<std::thread> threads;
  for (size_t i = 0; i < names.size(); ++i) {
    threads.emplace_back([&, i] { results[i] = cleanly ? machine.stop(names[i], patience) : machine.kill(names[i]); });
  }
  for (std::thread& thread : threads) thread.join();
  std::vector<std::string> killed;
  for (size_t i = 0; i < names.size(); ++i) {
    if (!*results[i]) return std::unexpected(as_failure(results[i]->error()));
    if ((*results[i])->killed) killed.push_back(names[i]);
  }
  return killed;
}

// No folder, or what an `up` leaves in it that died before it wrote cluster.json.
bool nothing_made(const std::string& root) {
  return !os::exists(root) || (os::is_folder(root) && folder_is_free(root));
}

Outcome<void> end_in_order(Context& context, const DownOptions& options, const Deployment& deployment, const Machine& machine, bool ran) {
  Progress& progress = context.progress;
  const ClusterFile& cluster = machine.cluster();
  // A node that is to stop cleanly asks etcd, and waits for the others.
  for (const std::string& name : options.purge ? std::vector<std::string>{} : machine.names()) {
    if (!machine.report(name).frozen) continue;
    if (auto thawed = machine.thaw(name); !thawed) return std::unexpected(as_failure(thawed.error()));
    progress.say(fmt::format("{} was frozen: thawed", name));
  }
  Rest rest(context.loop, deployment.target().credentials, deployment.target().tls);
  FullSight seen = deployment.status(rest, client::kSlowMemberTimeout);
  std::vector<std::string> replicas, leaders, etcd, etcd_leader;
  for (const auto& node : cluster.nodes) (client::leads_or_is_primary(seen.sight, node.name) ? leaders : replicas).push_back(node.name);
  // An etcd leader hands over before it ends, and waits for seconds if the others are just leaving, too.
  for (const EtcdSight& member : seen.machine->etcd) (member.leader ? etcd_leader : etcd).push_back(member.name);
  std::vector<std::string> killed;
  std::vector<std::string> pooler;
  if (cluster.pooler_port != 0) pooler.emplace_back(kPooler);
  for (const auto& [what, names] : {std::pair<std::string, std::vector<std::string>>{"monitoring", monitors(cluster)},
                                    {"pooler", pooler},
                                    {"replicas", replicas},
                                    {"leader", leaders},
                                    {"etcd", etcd},
                                    {"etcd leader", etcd_leader}}) {
    if (names.empty()) continue;
    // What is about to be deleted need not be closed first.
    auto done = end_all(machine, names, !options.purge, from_seconds(options.timeout_s));
    if (!done) return std::unexpected(done.error());
    killed.insert(killed.end(), done->begin(), done->end());
    if (ran) progress.phase("stopped " + join(names, ", "));
  }
  if (auto done = machine.stop_supervisor(); !done) return std::unexpected(as_failure(done.error()));
  for (const std::string& name : killed)
    progress.warn(fmt::format("{} did not stop within {:.0f} s and was killed; its next start recovers from its WAL",
                              name, options.timeout_s));
  return {};
}

Done delete_cluster(Context& context, const Target& target, const Machine& machine) {
  Progress& progress = context.progress;
  const ClusterFile& cluster = machine.cluster();
  progress.phase("deleting " + cluster.root);
  auto outside = remove_outside(cluster);
  if (!outside) return std::unexpected(as_failure(outside.error()));
  auto left = machine.purge();
  if (!left) return std::unexpected(as_failure(left.error()));
  if (!left->empty())
    return give_up(Exit::partly, "could not remove everything: " + join(*left, "; "),
                   "pgdba down" + target.flag() + " --purge");
  if (auto done = context.registry.remove(cluster.name); !done) return std::unexpected(done.error());
  if (!outside->empty())
    progress.warn(fmt::format("tablespaces or WAL of {} remain outside its directory, where other servers may use them: {}", cluster.name, join(*outside, ", ")));
  progress.say(fmt::format("{} was removed: no processes, open ports ({} checked) or files remain", cluster.name,
                           cluster.ports().size()));
  return Exit::done;
}

void warn_of_backup_key(const Progress& progress, const ClusterFile& cluster) {
  const auto repository = backup::read_repository(cluster.data_dir(cluster.nodes.front().name) + ".pgdba/backup");
  if (!repository || repository->keys.cipher.empty()) return;
  progress.warn(fmt::format("the backups in {} are kept, but their encryption key is deleted with {}: restoring them will require your own copy of PGDBA_BACKUP_KEY",
                            repository->plan.repo, repository->settings_file()));
}

}  // namespace

Outcome<void> ProcessDeployment::stop_services(Context& context) const {
  return end_in_order(context, {}, *this, Machine(cluster()), false);
}

Done ProcessDeployment::down(Context& context, const DownOptions& options) const {
  Progress& progress = context.progress;
  const ClusterFile& cluster = this->cluster();
  if (!options.delete_volume.empty()) return give_up(Exit::usage, "--delete-volume applies only to containers");
  if (progress.dry_run()) {
    progress.plan(fmt::format("would stop {}{}\n", cluster.name, options.purge ? " and delete " + cluster.root : ""));
    return Exit::done;
  }
  if (options.purge) {
    warn_of_backup_key(progress, cluster);
    auto sure = progress.confirm(
        fmt::format("This stops cluster {} and deletes all its data in {}. Continue?", cluster.name, cluster.root));
    if (!sure) return std::unexpected(sure.error());
  }
  os::ActAs act(identity());
  auto lock = lock_cluster(context.progress, cluster.root, 120s);
  if (!lock) return std::unexpected(lock.error());

  Machine machine(cluster);
  bool ran = machine.anything_runs();
  if (auto done = end_in_order(context, options, *this, machine, ran); !done) return std::unexpected(done.error());
  if (options.purge) return delete_cluster(context, target(), machine);

  for (const std::string& name : machine.names()) {
    auto left = machine.processes(name);
    if (!left.empty())
      return give_up(Exit::partly, fmt::format("{} still has {} processes", name, left.size()),
                     "pgdba down" + target().flag());
  }
  // `up` takes its default name, whatever other cluster is known.
  const std::string up = cluster.name == UpOptions{}.name ? "pgdba up" : "pgdba up --name " + cluster.name;
  progress.say(ran ? fmt::format("{} is down; its data is in {}, and `{}` starts it again", cluster.name, cluster.root, up)
                   : fmt::format("{} is already down", cluster.name));
  return Exit::done;
}

// A registered cluster whose folder is gone, or was never filled, has nothing to stop.
Done forget_unmade(Context& context, const DownOptions& options, const Failure& not_found) {
  Progress& progress = context.progress;
  auto known = options.purge ? context.registry.read() : Outcome<std::vector<Registered>>{};
  if (!known) return std::unexpected(not_found);
  std::string name = options.target.name.empty() && known->size() == 1 ? known->front().name : options.target.name;
  auto gone = std::ranges::find_if(
      *known, [&](const Registered& r) { return r.managed && r.compose.empty() && r.name == name && nothing_made(r.root); });
  if (gone == known->end()) return std::unexpected(not_found);
  if (progress.dry_run()) {
    progress.plan(fmt::format("would remove {} from the cluster list\n", name));
    return Exit::done;
  }
  if (auto done = os::remove_tree(gone->root); !done) return std::unexpected(as_failure(done.error()));
  if (auto done = context.registry.remove(name); !done) return std::unexpected(done.error());
  progress.say(fmt::format("{} has no files left; removed it from the cluster list", name));
  return Exit::done;
}

}  // namespace pgdba::deploy
