// `pgdba restore --in-place`: one member restores beside its data while the cluster keeps running. After the operator
// has seen the last restored transaction, all members replace their data (agent/replacement.h).
#include <fmt/format.h>

#include <algorithm>

#include "ops/backup/restore_parts.h"
#include "ops/sites/cluster_role.h"
#include "ops/standby_cluster.h"
#include "ops/upgrade/upgrade.h"
#include "wire/background_workers.h"

namespace pgdba::ops {

namespace {

Outcome<void> check_cluster_state(const BackupSite& site) {
  if (auto allowed = refuse_during_upgrade(*site.action); !allowed) return allowed;
  if (auto alone = refuse_with_second_site(site.action->before, "a restore would discard data on both"); !alone)
    return alone;
  if (site.action->before.pause)
    return give_up(Exit::refused, site.name() + " is paused", "pgdba cluster resume" + site.flag());
  return {};
}

Outcome<void> check_movable(const BackupSite& site, const Origin& origin, const backup::RestoreOrder& order) {
  if (auto allowed = check_cluster_state(site); !allowed) return allowed;
  const auto chosen = std::ranges::find(origin.catalog.stanza.backups, order.label, &backup::Backup::label);
  auto good = site.run_on_all(jobs::CheckMovable{origin.catalog.stanza.postgres, chosen->size});
  if (!good && good.error().next.empty()) good.error().next = "the same command without --in-place";
  return good;
}

// The restored data gets a place of its own in the repository.
wire::JsonValue patch_after(const BackupSite& site, const std::string& stanza, const std::string& id) {
  // The operator's own commands lead to the archive of the data that is replaced.
  wire::JsonValue patch =
      new_data_patch(site, stanza, wire::JsonValue().set("archive_command", "true").set("restore_command", nullptr));
  wire::JsonValue plan = patch[wire::kBackupKey];
  return patch.set(wire::kBackupKey, plan.set("restored", id));
}

// The staged data has the version, settings and passwords from the time at which the restore began.
Outcome<void> check_concurrent_changes(BackupSite& site, const Origin& origin, const MemberSight& source,
                                       const jobs::Staged& staged) {
  if (auto allowed = check_cluster_state(site); !allowed) return allowed;
  if (auto same = site.run(source, jobs::CheckMovable{origin.catalog.stanza.postgres}); !same)
    return std::unexpected(same.error());
  if (const auto plan = site.plan; !site.read_config() || plan != site.plan)
    return give_up(Exit::refused,
                   "the backup settings were changed concurrently or could not be read; nothing was changed",
                   "the same command again");
  const std::string& before = staged.password_digest;
  if (before.empty()) return {};  // there was no primary
  const std::string now = site.run(source, jobs::DigestPasswords()).value_or(jobs::PasswordDigest()).password_digest;
  if (now.empty()) {
    site.action->progress().warn(
        "could not read the current passwords; those from the start of the restore will be valid");
  } else if (now != before) {
    return give_up(Exit::refused,
                   "an application was created or a password was changed during the restore, which would undo it; "
                   "nothing was changed",
                   "the same command again");
  }
  return {};
}

Outcome<void> wait_replaced(BackupSite& site, const std::string& id, Duration timeout) {
  ClusterAction& action = *site.action;
  const auto late = [&](const char* what) {
    return give_up(Exit::timed_out, fmt::format("{} yet; the members continue in the background", what),
                   "pgdba status" + site.flag());
  };
  const int present = action.before.answers;
  const auto leads = [&](const Sight& status) {
    action.before = status;
    return status.leader_answers && site.read_config() && site.config[wire::kBackupKey].text("restored") == id;
  };
  if (!action.wait_until(leads, action.context.loop.after(timeout)))
    return late("no leader is running with the restored data");
  action.context.progress.phase(fmt::format("{} is the leader with the restored data", *action.before.leader));
  const auto whole = [&](const Sight& status) {
    return std::ranges::count_if(status.members,
                                 [&](const MemberSight& m) { return m.replicates() && !status.soon_in_sync(m); }) +
               1 >=
           present;
  };
  const auto status = action.wait_until(whole, action.context.loop.after(timeout));
  if (!status) return late("the restored cluster is available, but not all replicas have cloned it");
  action.before = *status;
  return {};
}

}  // namespace

Outcome<jobs::Staged> replace_data(BackupSite& site, const Origin& origin, const backup::RestoreOrder& order,
                                   Duration timeout, Replacement kind) {
  const bool ask = kind == Replacement::ask;
  Progress& progress = site.action->context.progress;
  MemberSight source = site.any_member();
  for (const MemberSight& member : site.action->before.members) {
    if (member.status && source.status && !source.status->tags.may_lead()) source = member;
  }
  const std::string stanza = backup::new_stanza(site.name());
  jobs::Stage stage{{origin.repository.plan, origin.repository.keys}, order.label, order.target, order.timeline};
  if (site.plan && site.plan->enabled) stage.new_stanza = stanza;
  auto staged = site.run(source, stage);
  if (!staged)
    return give_up(staged.error().exit, staged.error().text + "; nothing was changed",
                   "pgdba backup list" + site.flag());
  deploy::say_last_transaction(progress, staged->last_transaction);
  for (const std::string& warning : staged->warnings) progress.warn(warning);
  if (ask && progress.ask(fmt::format(
                 "All writes to {0} after the recovery target will be removed from it. Type {0} to continue: ",
                 site.name())) != site.name()) {
    (void)site.run(source, jobs::Discard());
    return give_up(Exit::refused, "not confirmed; nothing was changed");
  }
  site.action->before = site.action->look_again(2s);
  if (auto unchanged = check_concurrent_changes(site, origin, source, *staged); !unchanged) {
    (void)site.run(source, jobs::Discard());
    return std::unexpected(unchanged.error());
  }
  if (kind == Replacement::new_copy && staged->has_libraries.value_or(false)) {
    const wire::JsonValue disabled = wire::JsonValue().set(wire::kBackgroundWorkersKey, false);
    if (auto set = site.patch_config(wire::JsonValue().set(wire::kBackupKey, disabled)); !set)
      return std::unexpected(set.error());
  }
  // A member that does not take this order clones the leader.
  for (const MemberSight& member : site.action->before.members) {
    if (member.status && member.name != source.name)
      (void)site.run(member, origin_order(origin, order, staged->history));
  }
  const std::string id = staged->id;
  const auto ordered = site.run(source, jobs::Replace{id, site.action->before.names(), patch_after(site, stanza, id)});
  // Without an answer it may have been ordered all the same.
  if (!ordered && ordered.error().exit == Exit::refused) return std::unexpected(ordered.error());
  progress.phase(
      "stopping all members; writes after the recovery target remain only in the old data directories, which are kept");
  return wait_replaced(site, id, timeout).transform([&] { return *staged; });
}

Done restore_in_place(Context& context, const RestoreOptions& options, const backup::RecoveryTarget& target) {
  Progress& progress = context.progress;
  auto site = BackupSite::find(context, options.target);
  if (!site) return std::unexpected(site.error());
  if (auto primary = require_primary(*site->action, "restore in place"); !primary)
    return std::unexpected(primary.error());
  const bool ask = options.confirm != site->name();
  if (ask && !progress.dry_run() && (!options.confirm.empty() || !progress.interactive()))
    return give_up(Exit::refused, "an in-place restore must be confirmed with the cluster name; nothing was changed",
                   "the same command with --confirm " + site->name());
  const auto origin = origin_for(*site, options.place, true);
  if (!origin) return std::unexpected(origin.error());
  const auto order = choose_order(*origin, target, options.backup);
  if (!order) return std::unexpected(order.error());
  name_other_stanzas(progress, *origin, options, target);
  const bool has_gap = !origin->catalog.spans.empty() && !origin->catalog.spans.back().missing.empty();
  if (!ask && target.kind == backup::RecoveryTarget::Kind::latest && (has_gap || origin->lags))
    return give_up(Exit::refused,
                   "the archive lacks the newest WAL, so `latest` would not include the most recent writes",
                   "pgdba backup list" + site->flag() + "   then pass a timestamp to --to");
  if (auto good = check_movable(*site, *origin, *order); !good) return std::unexpected(good.error());
  const std::string what = fmt::format("{}, replacing the current data of {}", describe(*origin, *order), site->name());
  if (progress.dry_run()) {
    progress.plan(fmt::format("would restore {}\n", what));
    return Exit::done;
  }
  progress.say("restoring " + what);
  progress.restart_clock();
  const auto before = site->plan;
  const auto staged = replace_data(*site, *origin, *order, from_seconds(options.timeout_s),
                                   ask ? Replacement::ask : Replacement::confirmed);
  if (!staged) return std::unexpected(staged.error());
  if (!before || before->repo != origin->repository.plan.repo)
    take_settings(context, options.target, staged->parameters.value_or(nullptr));
  Done result = Exit::done;
  if (!staged->complete) result = std::unexpected(incomplete_restore(site->name()));
  progress.say(
      fmt::format("{} is restored. Each member keeps its old data until you run: pgdba restore{} --discard-old",
                  site->name(), site->flag()));
  site->action->say_if_strict_mode_is_suspended();
  if (before)
    progress.say(fmt::format("Earlier backups remain available: pgdba restore{} --stanza {} --to …", site->flag(),
                             before->stanza));
  if (!before || !before->enabled) {
    progress.warn(fmt::format("WAL archiving is disabled until you run: pgdba backup enable{}", site->flag()));
    return result;
  }
  BackupOptions first;
  first.target = options.target;
  first.on_backup = options.on_backup;
  auto made = backup_now(context, first);
  if (!made)
    return give_up(Exit::partly, "the cluster is restored, but has no new backup yet: " + made.error().text,
                   "pgdba backup" + site->flag());
  return result ? made : result;
}

Done discard_old_data(Context& context, const RestoreOptions& options) {
  const auto site = BackupSite::find(context, options.target);
  if (!site) return std::unexpected(site.error());
  const std::string what =
      fmt::format("the old data that the members of {} kept from an in-place restore", site->name());
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would delete {}\n", what));
    return Exit::done;
  }
  auto done = context.progress.confirm(fmt::format("Delete {}?", what));
  if (done) done = site->run_on_all(jobs::Discard{.kept = true});
  if (!done) return std::unexpected(done.error());
  for (const MemberSight& member : site->action->before.members) {
    if (!member.status)
      return give_up(Exit::partly, member.name + " is unreachable, so its old data was not deleted",
                     "the same command when the member is reachable");
  }
  context.progress.say("deleted " + what);
  return Exit::done;
}

}  // namespace pgdba::ops
