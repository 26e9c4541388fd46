// `pgdba restore`: creates a new cluster beside the original, with the data as of a recovery target.
#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>

#include "base/text.h"
#include "ops/backup/restore_parts.h"
#include "wire/background_workers.h"

namespace pgdba::ops {

namespace {

void say_how_to_fetch(const Progress& progress, const std::string& cluster) {
  const bool used_sudo = ::getuid() == 0 && std::getenv("SUDO_USER") != nullptr;
  // If `env` fails, pg_dump must not run: the environment may name the original cluster.
  progress.say(
      fmt::format("To export one table: {1}sh -c 'e=$(pgdba env --name {0}) && eval \"$e\" && pg_dump -t TABLE "
                  "DATABASE' > table.sql\nWhen you are done: {1}pgdba down --name {0} --purge",
                  cluster, used_sudo ? "sudo " : ""));
}

Outcome<backup::Restored> fill_empty_cluster(Context& context, const deploy::UpOptions& cluster, const Origin& origin,
                                             const backup::RestoreOrder& order) {
  auto site = BackupSite::find(context, {cluster.name, {}, {}});
  const auto staged = site.and_then([&](BackupSite& empty) {
    return replace_data(empty, origin, order, from_seconds(cluster.timeout_s), Replacement::new_copy);
  });
  if (!staged && staged.error().exit == Exit::timed_out) return std::unexpected(staged.error());
  if (!staged)
    return give_up(Exit::failed, staged.error().text,
                   fmt::format("pgdba down --name {} --purge   removes the empty cluster", cluster.name));
  (void)site->run_on_all(jobs::Discard{.kept = true});
  return backup::Restored{
      {}, staged->parameters.value_or(nullptr), {}, {}, staged->complete, staged->has_libraries.value_or(false)};
}

Done restore_new_cluster(Context& context, const RestoreOptions& options, const Origin& origin,
                         const backup::RestoreOrder& order) {
  deploy::UpOptions cluster;
  cluster.name = options.as.empty() ? origin.name + "-restored" : options.as;
  cluster.data_dir = options.data_dir;
  cluster.pg_bin_dir = options.pg_bin_dir;
  cluster.timeout_s = options.timeout_s;
  cluster.on_ready = options.on_ready;
  if (options.port_offset >= 0) cluster.port_offset = options.port_offset;
  deploy::RestoreRequest request{cluster,
                                 describe(origin, order),
                                 origin.catalog.stanza.postgres,
                                 origin.identity,
                                 origin.repository,
                                 order,
                                 {},
                                 {},
                                 {}};
  request.replica_job = [&](const std::string& history) { return origin_order(origin, order, history); };
  request.restore_in_place = [&](const std::string& repo) {
    Origin mounted = origin;
    mounted.repository.plan.repo = repo;
    return fill_empty_cluster(context, cluster, mounted, order);
  };
  if (origin.deployment) {
    for (const auto& data_dir : origin.deployment->files().data_dirs) request.neighbors.push_back(data_dir.path);
  }
  const auto restored = origin.deployment ? origin.deployment->restore_as_new(context, request)
                                          : deploy::restore_as_processes(context, request);
  if (!restored) return std::unexpected(restored.error());
  if (context.progress.dry_run()) return Exit::done;
  take_settings(context, {cluster.name, {}, {}}, restored->parameters);
  if (restored->has_libraries)
    context.progress.say(fmt::format(
        "background workers are disabled, because those of extensions such as pg_cron could act on the original "
        "cluster. To enable them: pgdba cluster config set --name {0} {1}.{2}=true && pgdba cluster restart --name {0} "
        "--pending",
        cluster.name, wire::kBackupKey, wire::kBackgroundWorkersKey));
  say_how_to_fetch(context.progress, cluster.name);
  if (!restored->complete) return std::unexpected(incomplete_restore(cluster.name));
  return Exit::done;
}

}  // namespace

jobs::KeepOrigin origin_order(const Origin& origin, const backup::RestoreOrder& order, const std::string& history) {
  return {{origin.repository.plan, origin.repository.keys}, order.label, history};
}

Failure incomplete_restore(const std::string& cluster) {
  return {Exit::partly, fmt::format("{} is running, but its data is incomplete; see the warnings above", cluster),
          "pgdba backup list, then the same command with another --to"};
}

void take_settings(Context& context, const deploy::TargetOptions& cluster, const wire::JsonValue& wanted) {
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
    context.progress.say(
        fmt::format("settings restored from the backup: {}. To apply those that require a restart: pgdba cluster "
                    "restart{} --pending",
                    join(names, ", "), site->flag()));
  } else {
    context.progress.warn(fmt::format("could not apply settings of the original cluster: {}", join(names, ", ")));
  }
}

Done restore(Context& context, const RestoreOptions& options) {
  if (options.discard_old) return discard_old_data(context, options);
  const auto target = read_recovery_target(context.progress, options, context.loop.wall_now());
  if (!target) return std::unexpected(target.error());
  if (options.in_place) return restore_in_place(context, options, *target);
  const auto origin = find_origin(context, options.target, options.place, true);
  if (!origin) return std::unexpected(origin.error());
  auto order = choose_order(*origin, *target, options.backup);
  if (!order) return std::unexpected(order.error());
  order->replay_tablespaces = options.replay_tablespaces;
  name_other_stanzas(context.progress, *origin, options, *target);
  return restore_new_cluster(context, options, *origin, *order);
}

}  // namespace pgdba::ops
