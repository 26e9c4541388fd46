// The two ways to end an upgrade that has kept a member on the old version.
#include <fmt/format.h>

#include <algorithm>

#include "base/human.h"
#include "ops/upgrade/upgrade_session.h"

namespace pgdba::ops {

namespace {

Outcome<void> rehearse_rollback(UpgradeSession& session, const MemberSight& kept) {
  session.progress().phase(fmt::format("starting PostgreSQL {} on {} as a test", session.record.from, kept.name));
  const auto rehearsed = session.site.run(kept, jobs::Rehearse{session.record.id});
  if (!rehearsed)
    return give_up(Exit::refused, rehearsed.error().text + "; nothing was changed",
                   "the same command, after correcting the cause");
  session.add_warnings(rehearsed->warnings);
  return {};
}

// Empty unless backups were enabled or moved after the upgrade.
std::string abandoned_repository(const UpgradeSession& session) {
  const auto& plan = session.site.plan;
  if (!plan || !plan->enabled || session.record.phase != model::Upgrade::Phase::upgraded) return {};
  const auto earlier =
      wire::parse_backup_plan(wire::parse_json_value(session.record.undo_patch).value_or(nullptr)[wire::kBackupKey]);
  return earlier && earlier->enabled && earlier->repo == plan->repo ? "" : plan->repo;
}

// The rollback may have resumed the backups to an earlier repository.
std::string command_to_return_to(const std::string& repository) {
  return "pgdba backup disable && pgdba backup enable --repo " + repository + "   (repeat options such as --encrypt)";
}

// The repository needs the backup to show which history is current.
Outcome<void> complete_rollback(UpgradeSession& session) {
  const model::Upgrade& record = session.record;
  auto started = session.wait_for_members(record.from, "");
  if (started) session.progress().phase(fmt::format("all members run PostgreSQL {} again", record.from));
  Outcome<void> done;
  if (const MemberSight* kept = session.status().find(record.kept); kept != nullptr && kept->status) {
    const auto restored = session.site.run(*kept, jobs::RestorePasswords{record.id});
    if (restored) session.add_warnings(restored->warnings);
    if (!restored)
      done = give_up(Exit::partly,
                     "the cluster is rolled back, but roles may have their earlier passwords: " + restored.error().text,
                     "the same command again");
  }
  if (!started && started.error().exit != Exit::partly) return started;
  if (const auto taken = session.back_up_if_enabled(false); !taken && done)
    done = give_up(Exit::partly, "the cluster is rolled back, but has no new backup yet: " + taken.error().text,
                   "pgdba backup" + session.site.flag());
  return done ? started : done;
}

Outcome<void> request_rollback(UpgradeSession& session) {
  const model::Upgrade& record = session.record;
  Progress& progress = session.progress();
  const MemberSight* kept = session.status().find(record.kept);
  if (kept == nullptr || !kept->status)
    return give_up(Exit::refused, record.kept + " has the old data, but its agent is not running", "pgdba status");
  if (!kept->status->tags.may_lead())
    return give_up(Exit::refused,
                   record.kept + " has the old data, but cannot be promoted; remove its nofailover tag first");
  if (session.status().pause) return give_up(Exit::refused, "the cluster is paused", "pgdba cluster resume");
  if (auto rehearsed = rehearse_rollback(session, *kept); !rehearsed) return rehearsed;
  if (const std::string repository = abandoned_repository(session); !repository.empty()) {
    session.add_warning(
        fmt::format("backups to {0} began after the upgrade, and end with the rollback. Their newest data is then "
                    "the discarded data, until you run: {1}",
                    repository, command_to_return_to(repository)));
  }
  const double age =
      std::chrono::duration<double>(session.site.action->context.loop.wall_now() - record.stopped_at).count();
  const std::string what = fmt::format(
      "return to PostgreSQL {} with the data of {}, and lose all writes since {} ({} ago) and the contents of unlogged "
      "tables",
      record.from, record.kept, format_utc(record.stopped_at), human_seconds(age));
  if (progress.dry_run()) {
    session.plan(what);
    return {};
  }
  const std::string name = session.site.name();
  progress.warn("this will " + what);
  if ((session.options.confirm.empty() ? progress.ask(fmt::format("Type {} to continue: ", name))
                                       : session.options.confirm) != name)
    return give_up(Exit::refused, "a rollback must be confirmed with the cluster name; nothing was changed",
                   "the same command with --confirm " + name);
  progress.restart_clock();
  // A pause can have begun during the rehearsal or the prompt. The kept member would then not be promoted.
  if (session.site.action->look_again(2s).pause)
    return give_up(Exit::refused, "the cluster is paused", "pgdba cluster resume");
  if (const auto saved = session.site.run(*kept, jobs::SavePasswords{record.id}); !saved)
    return std::unexpected(saved.error());
  return session.request<jobs::RollBack>(record.kept);
}

Outcome<void> await_rollback_decision(UpgradeSession& session) {
  const model::Upgrade& record = session.record;
  ClusterAction& action = *session.site.action;
  const auto decided = [&](const Sight& now) {
    action.before = now;
    const bool read = std::ranges::any_of(now.members, [&](const MemberSight& member) {
      return member.status && session.request<jobs::ReadUpgrade>(member.name);
    });
    return read && !record.open();
  };
  if (record.open()) session.progress().phase(fmt::format("stopping PostgreSQL {}", record.to));
  if (!action.wait_until(decided, action.context.loop.after(from_seconds(session.options.timeout_s))))
    return give_up(Exit::timed_out, fmt::format("the cluster is down until {} completes the rollback", record.kept),
                   "start the members that are down, or cancel the rollback: pgdba cluster upgrade --finish");
  if (record.phase == model::Upgrade::Phase::reverted) return {};
  return give_up(Exit::failed, record.error.empty() ? "the rollback was canceled" : record.error,
                 action.status_command());
}

}  // namespace

Outcome<void> finish_upgrade(UpgradeSession& session) {
  const model::Upgrade& record = session.record;
  const bool cancels = record.phase == model::Upgrade::Phase::reverting;
  if (!record.on_new_version() && !cancels)
    return give_up(Exit::refused, "there is no upgrade to finish", "pgdba status");
  if (record.phase != model::Upgrade::Phase::finished) {
    if (cancels) session.progress().warn("this cancels the rollback that is in progress");
    if (!cancels && !session.status().leader_answers)
      return give_up(Exit::refused, "the new version has no primary, so the old data may still be needed",
                     "pgdba status");
    const std::string what = fmt::format(
        "the PostgreSQL {} data of {} and clone it, after which a rollback is impossible", record.from, record.kept);
    if (session.progress().dry_run()) {
      session.plan("delete " + what);
      return {};
    }
    if (auto confirmed = session.progress().confirm("Delete " + what + "?"); !confirmed) return confirmed;
    // A cancellation restarts the agent, possibly before it has responded.
    const std::string member = session.site.any_member().name;
    auto requested =
        cancels ? session.request<jobs::CancelRollback>(member) : session.request<jobs::FinishUpgrade>(member);
    if (!requested && (!cancels || requested.error().exit != Exit::unreachable)) return requested;
  }
  return session.wait_for_members(record.to, "").transform([&] {
    session.progress().phase(fmt::format("all members run PostgreSQL {}", record.to));
  });
}

Outcome<void> roll_back_upgrade(UpgradeSession& session) {
  using Phase = model::Upgrade::Phase;
  const model::Upgrade& record = session.record;
  if (record.phase == Phase::finished)
    return give_up(Exit::refused, "no member has the old data any more; restore a backup instead",
                   "pgdba restore --help");
  if (record.phase < Phase::upgraded) return give_up(Exit::refused, "there is no upgrade to roll back", "pgdba status");
  const std::string repository = abandoned_repository(session);
  if (record.phase == Phase::upgraded) {
    if (auto requested = request_rollback(session); !requested || session.progress().dry_run()) return requested;
  }
  if (session.progress().dry_run()) {
    session.plan(fmt::format("complete what remains of the rollback to PostgreSQL {}", record.from));
    return {};
  }
  auto done = await_rollback_decision(session).and_then([&] { return complete_rollback(session); });
  if (!repository.empty() && record.phase == Phase::reverted)
    session.add_warning(
        fmt::format("the cluster no longer archives to {}; run: {}", repository, command_to_return_to(repository)));
  return done;
}

}  // namespace pgdba::ops
