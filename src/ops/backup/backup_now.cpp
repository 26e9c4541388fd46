// `pgdba backup`: takes a backup on the leader.
#include <fmt/format.h>

#include "ops/backup/backup_parts.h"
#include "ops/standby_cluster.h"

namespace pgdba::ops {

Done backup_now(Context& context, const BackupOptions& options) {
  Progress& progress = context.progress;
  const auto site = BackupSite::find_enabled(context, options.target);
  if (!site) return std::unexpected(site.error());
  if (auto primary = require_primary(*site->action, "take a backup"); !primary) return std::unexpected(primary.error());
  progress.restart_clock();
  const auto done = site->run_on_leader(jobs::TakeBackup{options.full});
  if (!done) return std::unexpected(done.error());
  const double seconds = progress.elapsed_seconds();
  const backup::Catalog catalog = backup::catalog_of(*done);
  if (catalog.stanza.backups.empty())
    return give_up(Exit::failed, "pgbackrest reported success, but there is no backup",
                   "pgdba backup list" + site->flag());
  const backup::Backup& made = catalog.stanza.backups.back();
  const std::string& source = done->read_from;
  options.on_backup({site->name(), site->flag(), site->plan->repo, source, made, seconds});
  site->wait_for_status([&](const jobs::BackupFigures& status) {
    if (made.damaged) return status.damage && status.damage->label == made.label;
    return status.newest_backup.value_or(0) >= wire::epoch_seconds(made.stop);
  });
  if (made.damaged)
    return give_up(Exit::partly,
                   fmt::format("{} is damaged: {} has pages with invalid checksums, and no other member provided a "
                               "valid backup; older backups were not expired",
                               made.label, source),
                   "pgdba doctor" + site->flag());
  if (const auto& damage = done->damage)
    progress.warn(fmt::format("{0} has damaged pages (see backup {1}): pgdba cluster reinit {0}{2}", damage->member,
                              damage->label, site->flag()));
  return Exit::done;
}

}  // namespace pgdba::ops
