// `pgdba backup`: a backup by whoever leads.
#include <fmt/format.h>

#include "cli/backup_parts.h"

namespace pgdba::cli {

Done backup_now(Context& context, const BackupOptions& options) {
  Terminal& terminal = context.terminal;
  const auto site = BackupSite::find_enabled(context, options.target);
  if (!site) return tl::unexpected(site.error());
  terminal.restart_clock();
  const auto done = site->run_on_leader(job("backup").set("full", options.full));
  if (!done) return tl::unexpected(done.error());
  const double seconds = terminal.elapsed_seconds();
  const backup::Catalog catalog = backup::catalog_of(*done);
  if (catalog.stanza.backups.empty())
    return give_up(Exit::failed, "pgbackrest reported success, but there is no backup",
                   "pgdba backup list" + site->flag());
  const backup::Backup& made = catalog.stanza.backups.back();
  const std::string source = done->text("read_from");
  if (terminal.structured()) {
    wire::JsonValue out;
    out.set("schema_version", 1)
        .set("cluster", site->name())
        .set("repository", site->plan->repo)
        .set("label", made.label)
        .set("type", made.type);
    terminal.show(out.set("bytes", made.size)
                      .set("stored_bytes", made.stored)
                      .set("seconds", seconds)
                      .set("damaged", made.damaged)
                      .set("read_from", source));
  } else {
    terminal.data(fmt::format("{}: {} backup of {} ({}), read from {}, {} stored in {}, {}\n", made.label, made.type,
                              site->name(), human_bytes(made.size), source, human_bytes(made.stored), site->plan->repo,
                              human_seconds(seconds)));
  }
  if (made.damaged)
    return give_up(Exit::partly,
                   fmt::format("{} is damaged: {} has pages with invalid checksums, and no other member provided a "
                               "valid backup; older backups were not expired",
                               made.label, source),
                   "pgdba doctor" + site->flag());
  if (const wire::JsonValue& damage = (*done)["damage"]; !damage.is_null())
    terminal.warn(fmt::format("{0} has damaged pages (see backup {1}): pgdba cluster reinit {0}{2}",
                              damage.text("member"), damage.text("label"), site->flag()));
  return Exit::done;
}

}  // namespace pgdba::cli
