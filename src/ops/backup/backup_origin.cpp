#include "ops/backup/backup_origin.h"

#include <fmt/format.h>

#include <algorithm>

#include "backup/pgbackrest_version.h"
#include "base/text.h"
#include "ops/backup/backup_place.h"
#include "os/files.h"

namespace pgdba::ops {

namespace {

// The repository settings that a member on this machine has stored.
std::optional<backup::Repository> kept_here(const Deployment& deployment) {
  std::optional<backup::Repository> newest;
  for (const auto& data_dir : deployment.files().data_dirs) {
    auto found = backup::read_repository(data_dir.path + ".pgdba/backup");
    if (found && (!newest || newest->plan.since < found->plan.since)) newest = std::move(*found);
  }
  return newest;
}

// The cluster's user, otherwise the owner of the directory.
Outcome<void> choose_reader(Origin& origin) {
  const auto reader = origin.deployment ? origin.deployment->backup_environment().reader : std::nullopt;
  auto identity =
      reader ? *reader : deploy::identity_at(origin.repository.plan.in_s3() ? "" : origin.repository.plan.repo);
  return identity.transform([&](const os::Identity& chosen) { origin.identity = chosen; });
}

// 0: unknown.
uint32_t leader_timeline(const Sight& status) {
  for (const MemberSight& member : status.members) {
    if (status.leader_answers && member.name == status.leader) return member.timeline.value_or(0);
  }
  return 0;
}

Outcome<Origin> ask_here(Context& context, Origin origin) {
  wire::BackupPlan& plan = origin.repository.plan;
  if (!plan.in_s3() && !os::is_folder(plan.repo))
    return give_up(Exit::usage, plan.repo + " is not a directory", "ls -ld " + plan.repo);
  if (auto chosen = choose_reader(origin); !chosen) return std::unexpected(chosen.error());
  const os::ActAs act(origin.identity);
  const backup::ScratchDirectory scratch("/tmp/pgdba-backup-" + backup::random_word());
  origin.repository.work = scratch.path;
  backup::Runner runner(context.loop, origin.identity);
  auto catalog = backup::check_pgbackrest_version(backup::ask_pgbackrest_version(runner), plan)
                     .and_then([&] { return backup::detect_uri_style(runner, origin.repository); })
                     .and_then([&] { return backup::write_settings(origin.repository); })
                     .and_then([&] { return backup::ask_catalog(runner, origin.repository, origin.name); });
  if (!catalog)
    return give_up(catalog.error().code == Errc::denied ? Exit::refused : Exit::failed, catalog.error().text);
  origin.catalog = std::move(*catalog);
  if (!origin.catalog.selection.empty()) context.progress.say(origin.catalog.selection);
  plan.stanza = origin.catalog.stanza.name;
  if (origin.name.empty()) origin.name = backup::cluster_of(plan.stanza);
  return origin;
}

}  // namespace

Outcome<Origin> origin_for(const BackupSite& site, const RepositoryOptions& place, bool flush) {
  const Progress& progress = site.action->progress();
  Origin out;
  out.deployment = site.action->deployment;
  auto own = site.repository();
  const bool plain = place.repo.empty() && place.stanza.empty();
  // A member can list the backups for a caller that has no access to the keys.
  const bool keyless = !own && site.plan && plain && !flush;
  if (keyless) own = backup::Repository{*site.plan, {}, {}};
  if (!own && place.repo.empty()) return std::unexpected(own.error());
  auto named =
      plain ? own : name_repository(progress, place, out.deployment.get(), own ? std::optional(*own) : std::nullopt);
  if (!named) return std::unexpected(named.error());
  out.repository = std::move(*named);
  if (auto style = plain ? Outcome<void>() : site.detect_uri_style(out.repository); !style)
    return std::unexpected(style.error());
  const bool its_own =
      own && own->plan.repo == out.repository.plan.repo && own->plan.stanza == out.repository.plan.stanza;
  out.grows =
      its_own && own->plan.enabled && site.action->before.leader_answers && !site.action->before.standby_cluster();
  if (flush && out.grows && !progress.dry_run()) {
    const auto archived = site.run_on_leader(jobs::Flush());
    if (!archived) progress.warn("the newest writes may not be archived: " + archived.error().text);
    out.grows = archived.has_value();
    out.lags = !archived;
  }
  jobs::ListBackups listing = keyless ? jobs::ListBackups() : order_for<jobs::ListBackups>(out.repository);
  auto catalog = site.run(site.any_member(), listing);
  if (!catalog && its_own && catalog.error().exit == Exit::refused && place.stanza.empty())
    catalog.error().next = fmt::format(
        "pgdba backup list{}   without PGDBA_BACKUP_KEY; to read the backups of an earlier cluster, pass one of the "
        "other stanzas to --stanza",
        site.flag());
  if (!catalog) return std::unexpected(catalog.error());
  out.catalog = backup::catalog_of(*catalog);
  // The leader is asked after the archive, so that a failover in between cannot make a new timeline look foreign.
  if (its_own && !site.stanza_is_closed() && leader_timeline(site.action->before) < out.catalog.archive.timeline) {
    const uint32_t timeline = leader_timeline(site.action->look_again(2s));
    if (timeline != 0 && timeline < out.catalog.archive.timeline) {
      listing.timeline = timeline;
      catalog = site.run(site.any_member(), listing);
      if (!catalog) return std::unexpected(catalog.error());
      out.catalog = backup::catalog_of(*catalog);
      out.timeline = timeline;
    }
  }
  if (!out.catalog.selection.empty()) progress.say(out.catalog.selection);
  if (its_own && site.stanza_is_closed())
    progress.warn(
        fmt::format("stanza {} ends before the last upgrade or in-place restore; to back up the current data, run: "
                    "pgdba backup enable{}",
                    out.catalog.stanza.name, site.flag()));
  if (its_own && flush && !own->plan.enabled)
    progress.warn(
        "backups are disabled, so the archive lacks all writes since then, and `latest` does not restore them");
  out.repository.plan.stanza = out.catalog.stanza.name;
  out.name = its_own ? site.name() : backup::cluster_of(out.catalog.stanza.name);
  return choose_reader(out).transform([&] { return out; });
}

Outcome<Origin> find_origin(Context& context, const deploy::TargetOptions& target, const RepositoryOptions& place,
                            bool flush) {
  Origin out;
  out.name = target.name;
  const auto site = BackupSite::find(context, target);
  const bool elsewhere =
      !place.repo.empty() && !(site && site->plan && os::real_path(site->plan->repo) == os::real_path(place.repo));
  if (site && !elsewhere) return origin_for(*site, place, flush);
  std::optional<backup::Repository> known;
  if (!elsewhere) {
    auto stopped = deploy::find_deployment(context, target);
    if (stopped) known = kept_here(**stopped);
    if (!known) return std::unexpected(site.error());
    out.name = (*stopped)->target().name;
    out.deployment = std::move(*stopped);
  }
  auto named = name_repository(context.progress, place, nullptr, known);
  if (!named) return std::unexpected(named.error());
  out.repository = std::move(*named);
  auto origin = ask_here(context, std::move(out));
  // Archiving may have been disabled or broken long before the cluster stopped.
  if (flush && origin && !origin->catalog.spans.empty())
    context.progress.say(fmt::format("the archive ends at {}; later writes cannot be restored",
                                     backup::format_here(origin->catalog.spans.back().to)));
  return origin;
}

Outcome<backup::RecoveryTarget> read_recovery_target(const Progress& progress, const RestoreOptions& options,
                                                     WallTime now) {
  if (options.to.empty()) return give_up(Exit::usage, "--to is required", "pgdba restore --help");
  auto target = backup::parse_recovery_target(options.to, now);
  if (!target) return give_up(Exit::usage, "--to: " + target.error().text, "pgdba restore --help");
  // Only reading all WAL could rule out a restore point of this name.
  const bool iso_date = options.to.find_first_not_of("0123456789") == 4 && options.to[4] == '-';
  if (target->kind == backup::RecoveryTarget::Kind::time && !iso_date && !options.to.ends_with(" ago"))
    progress.say(
        fmt::format("'{0}' is read as a time; for a restore point of that name, use --to 'name:{0}'", options.to));
  if (target->kind == backup::RecoveryTarget::Kind::time && target->time > now)
    return give_up(Exit::usage, fmt::format("--to: {} is in the future", backup::describe(*target)),
                   "pgdba restore --to latest");
  // It would cost a whole restore to learn that no restore point has this name.
  if (target->kind == backup::RecoveryTarget::Kind::name && options.backup.empty() && target->name == options.to &&
      nearest(options.to, {"latest", "yesterday"})) {
    return give_up(Exit::usage, fmt::format("--to {} would be interpreted as the name of a restore point", options.to),
                   "--to latest   or   --to '1 day ago'   or, for a restore point, --to name:" + options.to);
  }
  return std::move(*target);
}

Outcome<backup::RestoreOrder> choose_order(const Origin& origin, backup::RecoveryTarget target,
                                           const std::string& label) {
  const std::vector<backup::Backup>& backups = origin.catalog.stanza.backups;
  const bool given = !label.empty() && target.kind != backup::RecoveryTarget::Kind::backup;
  const Result<std::string> chosen =
      given ? label : backup::choose_backup(target, backups, origin.catalog.spans, origin.grows);
  if (!chosen) return give_up(Exit::refused, chosen.error().text, "pgdba backup list");
  const auto found = std::ranges::find(backups, *chosen, &backup::Backup::label);
  if (found == backups.end()) return give_up(Exit::usage, "there is no backup " + *chosen, "pgdba backup list");
  if (auto reaches = backup::check_backup_reaches(*found, target); !reaches)
    return give_up(Exit::refused, reaches.error().text, "pgdba backup list");
  return backup::RestoreOrder{*chosen, std::move(target), {}, origin.timeline};
}

void name_other_stanzas(const Progress& progress, const Origin& origin, const RestoreOptions& options,
                        const backup::RecoveryTarget& target) {
  const backup::Catalog& catalog = origin.catalog;
  if (catalog.earlier.empty() || !options.place.stanza.empty()) return;
  if (!options.place.repo.empty() && catalog.selection.empty())
    return progress.warn(fmt::format(
        "using the current cluster's own stanza {}, which lacks the data of an earlier cluster with this name and the "
        "writes that a rollback or an in-place restore has discarded; other stanzas (select with --stanza): {}",
        catalog.stanza.name, join(catalog.earlier, ", ")));
  if (target.kind != backup::RecoveryTarget::Kind::time) return;
  progress.say(
      fmt::format("using stanza {}, which lacks the writes that a rollback or an in-place restore has discarded; other "
                  "stanzas (select with --stanza): {}",
                  catalog.stanza.name, join(catalog.earlier, ", ")));
}

std::string describe(const Origin& origin, const backup::RestoreOrder& order) {
  std::string out =
      fmt::format("{} as it was at {}, from backup {}", origin.name, backup::describe(order.target), order.label);
  for (const backup::Backup& one : origin.catalog.stanza.backups) {
    if (one.label == order.label && one.damaged)
      out += " (this backup is damaged: it has pages with invalid checksums; --backup LABEL selects another one)";
  }
  for (const backup::Span& span : origin.catalog.spans) {
    if (order.target.kind == backup::RecoveryTarget::Kind::latest && !span.missing.empty() &&
        std::ranges::count(span.backups, order.label) > 0)
      out += fmt::format(" (ONLY until {}: the archive lacks {})", backup::format_here(span.to), span.missing);
  }
  return out;
}

}  // namespace pgdba::ops
