// `pgdba backup drill`: a member restores the newest backup and checks all of it (backup/job_drill.cpp).
//
// The leader first commits and archives a transaction that changes no data. The restored server must know that commit,
// which proves that all WAL was replayed.
#include <fmt/format.h>

#include <algorithm>

#include "base/human.h"
#include "ops/backup/backup_parts.h"
#include "ops/standby_cluster.h"

namespace pgdba::ops {

namespace {

// On a replica, which has less to do; on the next member if one is lost.
Outcome<jobs::DrillPassed> drill_somewhere(const BackupSite& site, int64_t xid) {
  Sight status = site.action->look_again(2s);
  std::ranges::stable_partition(status.members,
                                [&](const MemberSight& member) { return status.leader != member.name; });
  Outcome<jobs::DrillPassed> done = give_up(Exit::unreachable, "no member is reachable", site.action->status_command());
  for (const MemberSight& member : status.members) {
    if (!member.status) continue;
    done = site.run(member, jobs::Drill{xid});
    if (done || done.error().exit != Exit::unreachable) break;
    site.action->context.progress.phase(done.error().text);
  }
  return done;
}

}  // namespace

Done backup_drill(Context& context, const BackupOptions& options) {
  const auto site = BackupSite::find_enabled(context, options.target);
  if (!site) return std::unexpected(site.error());
  if (auto primary = require_primary(*site->action, "run a restore test"); !primary)
    return std::unexpected(primary.error());
  context.progress.restart_clock();
  auto done = site->run_on_leader(jobs::Flush()).and_then([&](const jobs::Flushed& flushed) {
    return drill_somewhere(*site, flushed.xid);
  });
  // Every member records the result, since any may become the leader. A drill that did not run has no result.
  jobs::RecordDrill note;
  if (done || done.error().exit == Exit::failed) note.ok = done.has_value();
  site->action->before = site->action->look_again(2s);
  const auto earlier = leader_backup_status(site->action->before).value_or(jobs::BackupFigures()).drill;
  const auto shows_drill = [&](const jobs::BackupFigures& status) {
    return status.drill && status.drill != earlier && status.drill->ok == note.ok;
  };
  if (auto noted = site->run_on_all(note); !noted)
    context.progress.warn("could not record this restore test for `status`: " + noted.error().text);
  else if (note.ok.has_value())
    site->wait_for_status(shows_drill);
  if (!done && done.error().exit == Exit::failed && done.error().next.empty())
    done.error().next =
        fmt::format("pgdba backup{} --full   takes a backup that does not depend on older ones", site->flag());
  if (!done) return std::unexpected(done.error());
  context.progress.say(fmt::format("{} passed the restore test: {}, checked in {}", done->label,
                                   human_bytes(done->bytes), human_seconds(context.progress.elapsed_seconds())));
  return Exit::done;
}

}  // namespace pgdba::ops
