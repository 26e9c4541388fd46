// `pgdba restore`: a new cluster beside the old one, with the old one's data of a moment.
//
// pgBackRest restores the files into the first node's folder, a private PostgreSQL replays the WAL to the moment and
// gets the new cluster's passwords, and what is left is a stopped server, which `up` brings in as it does any other
// (docs/existing-server.md). Until then there is no cluster.json, so a restore that was killed is no cluster, and the
// next one removes what it left. The other nodes fetch the same backup by themselves (backup/job_origin.cpp).
#include <fmt/format.h>

#include <ranges>

#include "base/text.h"
#include "cli/restore_parts.h"
#include "cli/restore_plan.h"
#include "cli/up_plan.h"
#include "local/secrets.h"
#include "os/files.h"

namespace pgdba::cli {

namespace {

// From an empty folder to a cluster that was never started.
Result<backup::Restored> make_cluster(Context& context, const Origin& origin, backup::RestoreOrder order,
                                      const local::ClusterFile& cluster) {
  backup::Repository repository = origin.repository;
  repository.work = restore_folder(cluster.root);
  order.data_dir = cluster.data_dir(cluster.nodes.front().name);
  auto done = backup::write_settings(repository);
  if (done) done = os::make_private_folder(cluster.node_folder(cluster.nodes.front().name));
  const auto secrets = done.and_then([&] { return local::ensure_secrets(cluster); });
  if (!secrets) return tl::unexpected(secrets.error());
  const backup::NewHome home{cluster.bin_dir,
                             cluster.socket_root + "/restore",
                             {{local::kSuperuser, secrets->superuser, {}},
                              {local::kReplicator, secrets->replication, {}},
                              {local::kRewinder, secrets->rewind, {}},
                              {local::kPoolerUser, secrets->pooler, {}}},
                             {},
                             origin.target ? data_dirs_here(*origin.target) : std::vector<std::string>()};
  backup::Runner runner(context.loop, origin.identity);
  auto restored = backup::restore_server(runner, repository, order, home,
                                         [&](const std::string& line) { context.terminal.phase(line); });
  if (!restored) return restored;
  for (const auto& replica : cluster.nodes | std::views::drop(1)) {
    if (done) done = os::make_private_folder(cluster.node_folder(replica.name));
    if (done)
      done = backup::keep_origin(pg::Layout::beside(cluster.data_dir(replica.name)),
                                 origin_order(origin, order, restored->history));
  }
  if (done) done = local::write_cluster_file(cluster);
  if (done) done = os::remove_tree(repository.work);
  return done.and_then([&] { return restored; });
}

Failure why_no_recovery(const Error& error, const backup::Moment& moment) {
  if (error.code != Errc::not_found) return {Exit::failed, error.text, "pgdba backup list"};
  return {Exit::failed, error.text,
          moment.kind == backup::Moment::Kind::name
              ? "the same command with --backup LABEL of an older backup: pgdba backup list"
              : "pgdba restore --to latest"};
}

Done restore_as_processes(Context& context, const RestoreOptions& options, const Origin& origin,
                          const backup::RestoreOrder& order) {
  Terminal& terminal = context.terminal;
  const auto cluster = plan_restore(context, options, origin);
  if (!cluster) return tl::unexpected(cluster.error());
  const std::string what =
      fmt::format("{}, as the new cluster {} in {} (ports {} and {} onward)", describe(origin, order), cluster->name,
                  cluster->root, cluster->pooler_port, cluster->nodes.front().pg_port);
  if (terminal.options().dry_run) {
    terminal.data(fmt::format("would restore {}\n", what));
    return Exit::done;
  }
  terminal.say("restoring " + what);
  terminal.restart_clock();
  if (auto made = prepare_root(cluster->root, origin.identity); !made) return tl::unexpected(made.error());
  Result<backup::Restored> restored;
  {
    const os::ActAs act(origin.identity);
    auto lock = os::FileLock::take(cluster->root + "/lock", 1s);
    if (!lock)
      return give_up(Exit::refused, fmt::format("another pgdba command is running in {}", cluster->root),
                     "the same command later");
    if (os::exists(local::cluster_file_path(cluster->root)))
      return give_up(Exit::refused, "another command has created a cluster in " + cluster->root);
    restored = make_cluster(context, origin, order, *cluster);
    if (!restored) {
      for (const std::string& name : os::list_folder(cluster->root)) (void)os::remove_tree(cluster->root + "/" + name);
      return tl::unexpected(why_no_recovery(restored.error(), order.moment));
    }
  }
  say_last_transaction(terminal, restored->last_transaction);
  for (const std::string& warning : restored->warnings) terminal.warn(warning);
  UpOptions start;
  start.name = cluster->name;
  start.data_dir = cluster->root;
  start.timeout_s = options.timeout_s;
  auto running = up(context, start);
  if (!running) return running;
  take_settings(context, {cluster->name, {}, {}}, restored->parameters);
  say_how_to_fetch(terminal, cluster->name);
  if (!restored->complete) return tl::unexpected(incomplete_restore(cluster->name));
  return running;
}

}  // namespace

wire::JsonValue origin_order(const Origin& origin, const backup::RestoreOrder& order, const std::string& history) {
  return job("origin", origin.repository).set("label", order.label).set("history", history);
}

void say_last_transaction(Terminal& terminal, const std::optional<WallTime>& time) {
  terminal.phase(time ? "the last restored transaction completed at " + backup::format_here(*time)
                      : "no transaction was replayed after the start of the backup");
}

Failure incomplete_restore(const std::string& cluster) {
  return {Exit::partly, fmt::format("{} is running, but its data is incomplete; see the warnings above", cluster),
          "pgdba backup list, then the same command with another --to"};
}

void say_how_to_fetch(const Terminal& terminal, const std::string& cluster) {
  terminal.say(
      fmt::format("To export one table: (eval \"$(pgdba env --name {0})\"; pg_dump -t TABLE postgres) > "
                  "table.sql\nWhen you are done: pgdba down --name {0} --purge",
                  cluster));
}

void take_settings(Context& context, const TargetOptions& cluster, const wire::JsonValue& wanted) {
  const auto site = BackupSite::find(context, cluster);
  if (wanted.as_object() == nullptr) return;
  wire::JsonValue others;
  std::vector<std::string> names;
  for (const auto& [name, value] : *wanted.as_object()) {
    if (site && site->config["postgresql"]["parameters"][name] == value) continue;
    others.set(name, value);
    names.push_back(name);
  }
  if (names.empty()) return;
  if (site && site->patch_config(parameters_patch(std::move(others)))) {
    context.terminal.say(
        fmt::format("settings restored from the backup: {}. To apply those that require a restart: pgdba cluster "
                    "restart{} --pending",
                    join(names, ", "), site->flag()));
  } else {
    context.terminal.warn(fmt::format("could not apply settings of the original cluster: {}", join(names, ", ")));
  }
}

Done restore(Context& context, const RestoreOptions& options) {
  if (options.discard_old) return discard_old_data(context, options);
  const auto moment = read_moment(context.terminal, options, context.loop.wall_now());
  if (!moment) return tl::unexpected(moment.error());
  if (options.in_place) return restore_in_place(context, options, *moment);
  const auto origin = find_origin(context, options.target, options.place, true);
  if (!origin) return tl::unexpected(origin.error());
  const auto order = choose_order(*origin, *moment, options.backup);
  if (!order) return tl::unexpected(order.error());
  const bool containers = origin->target && origin->target->in_containers();
  return containers ? restore_in_containers(context, options, *origin, *order)
                    : restore_as_processes(context, options, *origin, *order);
}

}  // namespace pgdba::cli
