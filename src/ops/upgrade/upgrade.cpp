#include "ops/upgrade/upgrade.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "ops/sites/cluster_role.h"
#include "ops/slot_copies.h"
#include "ops/upgrade/upgrade_session.h"
#include "os/files.h"

namespace pgdba::ops {

namespace {

using UpgradePhase = model::Upgrade::Phase;

std::string upgrade_activity(const model::Upgrade& record) {
  using Step = model::Upgrade::Step;
  if (record.phase == UpgradePhase::announced) return "notifying the poolers";
  if (record.phase == UpgradePhase::draining) return "holding the clients";
  const Step step = record.members.at(record.source).step;
  if (step == Step::pending) return "stopping PostgreSQL";
  return step == Step::stopped ? "running pg_upgrade on " + record.source : "upgrading the replicas";
}

// After a failure, the next upgrade removes it.
void drop_unused_stanza(UpgradeSession& session) {
  const MemberSight* source = session.status().find(session.record.source);
  if (source == nullptr || !session.site.plan || !session.site.plan->enabled) return;
  if (const auto dropped = session.site.run(*source, jobs::DropStanza()); !dropped)
    session.progress().warn("an empty stanza may remain in the repository: " + dropped.error().text);
}

// Replicas have no data in unlogged tables.
void warn_after_failover(UpgradeSession& session) {
  const std::string leader = session.status().leader.value_or(session.record.source);
  if (leader == session.record.source) return;
  session.add_warning(
      fmt::format("{} replaced {} as the primary after the last upgrade began, which empties unlogged tables", leader,
                  session.record.source));
}

// An agent restarts when it has installed the upgraded data, which can interrupt a command's first requests.
template <class Request>
auto repeat_while_unreachable(Context& context, const std::string& phase, const Request& request) {
  const BootTime deadline = context.loop.after(10s);
  auto result = request();
  const auto interrupted = [&] {
    return !result && result.error().exit == Exit::unreachable && context.loop.now() < deadline;
  };
  if (interrupted()) context.progress.phase(phase);
  while (interrupted()) {
    std::this_thread::sleep_for(100ms);
    result = request();
  }
  return result;
}

Outcome<void> read_upgrade_record(UpgradeSession& session) {
  const std::string member = session.site.any_member().name;
  return repeat_while_unreachable(session.site.action->context, "waiting for the agent of " + member,
                                  [&] { return session.request<jobs::ReadUpgrade>(member); });
}

// The source aborts the upgrade when these requests stop.
Outcome<void> await_upgrade_decision(UpgradeSession& session) {
  const net::Loop& loop = session.site.action->context.loop;
  const std::string id = session.record.id, source = session.record.source;
  std::string shown;
  for (BootTime answered_at = loop.now(), shown_at = loop.now(); session.record.undecided();
       std::this_thread::sleep_for(25ms)) {
    if (const std::string activity = upgrade_activity(session.record);
        activity != shown || loop.now() > shown_at + 10s) {
      session.progress().phase(shown = activity);
      shown_at = loop.now();
    }
    if (session.request<jobs::ReadUpgrade>(source)) answered_at = loop.now();
    for (const std::string& other : session.status().names()) {
      if (loop.now() < answered_at + 2s || (other != source && session.request<jobs::ReadUpgrade>(other))) break;
    }
    if (session.record.id != id)
      return give_up(Exit::failed, "another command has replaced this upgrade", "pgdba status");
    if (loop.now() > answered_at + 1min)
      return give_up(Exit::unreachable, source + " is not responding; the agents will complete or abort the upgrade",
                     "pgdba status");
  }
  if (session.record.phase != UpgradePhase::aborted) return {};
  const bool blocked = session.record.blocked_by_clients;
  const std::string why = "the upgrade was aborted: " + session.record.error;
  session.progress().phase(fmt::format("returning to PostgreSQL {}", session.record.from));
  const auto resumed = session.wait_for_members(session.record.from, "");
  warn_after_failover(session);
  if (!resumed) return give_up(Exit::failed, fmt::format("{}; {}", why, resumed.error().text), resumed.error().next);
  drop_unused_stanza(session);
  return give_up(
      Exit::failed, fmt::format("{}; the cluster runs PostgreSQL {} as before", why, session.record.from),
      blocked ? "the same command later, or with --terminate-clients" : "the same command, after correcting the cause");
}

Outcome<void> analyze_and_back_up(UpgradeSession& session) {
  session.progress().phase("rebuilding statistics");
  const auto analyzed = session.site.run_on_leader(jobs::Analyze());
  if (analyzed) session.add_warnings(analyzed->warnings);
  // The backup does not depend on the statistics.
  auto done = session.back_up_if_enabled(true);
  if (done && !analyzed) return std::unexpected(analyzed.error());
  return done ? session.request<jobs::CompleteUpgrade>(session.site.any_member().name) : done;
}

Outcome<void> complete_upgrade(UpgradeSession& session) {
  const model::Upgrade& record = session.record;
  std::unique_ptr<client::WriteProbe> probe =
      record.phase == UpgradePhase::announced ? session.site.action->deployment->start_write_probe(record.to) : nullptr;
  if (auto decided = await_upgrade_decision(session); !decided) return decided;
  const std::string kept = record.phase == UpgradePhase::upgraded ? record.kept : "";
  auto started = session.wait_for_members(record.to, kept);
  if (!record.completed) warn_after_failover(session);
  if (!started && started.error().exit != Exit::partly) return started;
  if (probe && probe->wait_acknowledged(1, 5s))
    session.summary.wait_s = std::chrono::duration<double>(probe->longest_gap().value_or(0s)).count();
  session.progress().phase(fmt::format("the cluster runs PostgreSQL {}{}", record.to, gap_text(probe.get())));
  probe.reset();
  if (const std::string warning = copy_slots_to_only_standby(*session.site.action, session.options.target);
      !warning.empty())
    session.add_warning(warning);
  if (const auto done = record.completed ? Outcome<void>() : analyze_and_back_up(session); !done)
    return give_up(Exit::partly,
                   "the cluster is upgraded, but its statistics or its first backup are missing: " + done.error().text,
                   "the same command again");
  const std::string stanza =
      wire::parse_json_value(record.undo_patch).value_or(nullptr)[wire::kBackupKey].text("stanza");
  if (!stanza.empty())
    session.progress().say(fmt::format("Earlier backups remain available: pgdba restore --stanza {} --to …", stanza));
  if (!kept.empty())
    session.progress().say(
        fmt::format("{} is kept on PostgreSQL {}, so redundancy is reduced. Test the application, then run one of:\n"
                    "  pgdba cluster upgrade --finish\n  pgdba cluster upgrade --rollback",
                    kept, record.from));
  return started;
}

bool continues_upgrade(const UpgradeSession& session) {
  const model::Upgrade& record = session.record;
  if (record.id.empty() || (!record.undecided() && !record.on_new_version())) return false;
  // A record in a restored etcd may describe other data.
  const MemberSight& member = session.site.any_member();
  if (!record.open() && member.status && member.status->server_version.value_or(0) / 10000 == record.from) return false;
  if (session.options.to != 0) return session.options.to == record.to;
  return os::absolute(session.options.bin_dir) == record.members.at(record.source).bin_dir;
}

Outcome<void> upgrade_to_version(UpgradeSession& session) {
  const model::Upgrade& record = session.record;
  Progress& progress = session.progress();
  if (continues_upgrade(session)) {
    if (!progress.dry_run()) return complete_upgrade(session);
    session.plan(fmt::format("complete what remains of the upgrade to PostgreSQL {}", record.to));
    return {};
  }
  if (!record.id.empty() && record.open())
    return give_up(Exit::refused, fmt::format("the upgrade to PostgreSQL {} is not finished", record.to),
                   "pgdba cluster upgrade --finish");
  if (!record.id.empty() && record.hold != Duration{}) {
    if (auto resumed = session.wait_for_members(record.on_new_version() ? record.to : record.from, ""); !resumed)
      return resumed;
  }
  if (!record.id.empty() && record.phase == UpgradePhase::aborted) warn_after_failover(session);
  const MemberSight& member = session.site.any_member();
  session.summary.from = session.summary.to = member.status ? member.status->server_version.value_or(0) / 10000 : 0;
  if (session.options.to != 0 && session.options.to == session.summary.from) {
    session.summary.state = "unchanged";
    progress.say(fmt::format("the cluster already runs PostgreSQL {}", session.options.to));
    return {};
  }
  if (auto planned = plan_upgrade(session); !planned) return planned;
  const std::string way_back = session.options.without_backup ? "with no way back" : "after a backup";
  const std::string what = fmt::format(
      "{} from PostgreSQL {} to {}, {}", session.site.name(), record.from, record.to,
      record.kept.empty() ? way_back : fmt::format("keeping {} on {} for a rollback", record.kept, record.from));
  if (progress.dry_run()) {
    session.plan("upgrade " + what);
    return {};
  }
  if (auto confirmed =
          progress.confirm("Upgrade " + what + "? Pooled clients will wait, and direct connections will be closed.");
      !confirmed)
    return confirmed;
  auto started = start_upgrade(session);
  // Without a response, the upgrade may have begun.
  if (!started && started.error().exit != Exit::unreachable) drop_unused_stanza(session);
  return started.and_then([&] { return complete_upgrade(session); });
}

}  // namespace

Outcome<UpgradeSummary> upgrade(Context& context, const UpgradeOptions& options) {
  auto site = repeat_while_unreachable(context, "waiting for a member to respond",
                                       [&] { return BackupSite::find(context, options.target); });
  if (!site) return std::unexpected(site.error());
  const auto alone = refuse_with_second_site(site->action->before, "both must run the same major version");
  if (!alone && !options.finish) return std::unexpected(alone.error());
  site->service = {wire::kUpgradePath, "upgrade"};
  UpgradeSession session{options, std::move(*site)};
  auto done = read_upgrade_record(session);
  if (done && options.finish) done = finish_upgrade(session);
  if (done && options.rollback) done = roll_back_upgrade(session);
  if (done && !options.finish && !options.rollback) done = upgrade_to_version(session);
  if (!done) return std::unexpected(done.error());
  UpgradeSummary summary = std::move(session.summary);
  if (summary.state == "unchanged") return summary;
  summary.from = session.record.from;
  summary.to = session.record.to;
  if (session.record.open()) summary.kept = session.record.kept;
  if (summary.state.empty()) summary.state = wire::name_of(session.record.phase);
  return summary;
}

Outcome<void> refuse_during_upgrade(ClusterAction& action) {
  // The members' status is not enough, because the kept member may be down.
  const auto response =
      action.send(client::best_endpoint(action.before), "POST", std::string(wire::kUpgradePath),
                  wire::format_json_value(jobs::encode_order(jobs::ReadUpgrade()), JsonStyle::compact), 15s);
  if (!response) return std::unexpected(response.error());
  // Patroni has no such route, and no upgrades.
  const auto report = wire::decode_text<jobs::Report>(response->body).value_or(jobs::Report());
  const auto record =
      wire::decode<jobs::UpgradeState>(report.result.value_or(nullptr)).value_or(jobs::UpgradeState()).record;
  const auto takes_part = [](const MemberSight& member) {
    const std::string situation = member.status && member.status->pgdba ? member.status->pgdba->situation_name : "";
    return situation == wire::kKeptBack || situation == wire::kUpgrading;
  };
  const bool is_open = record && record->open() && !record->kept.empty();
  if (!is_open && std::ranges::none_of(action.before.members, takes_part)) return {};
  const char* ending = record && record->phase == UpgradePhase::reverting ? "--rollback" : "--finish";
  return give_up(Exit::refused, "a major upgrade is not finished; nothing was changed",
                 fmt::format("pgdba cluster upgrade {}{}", ending, action.target.flag()));
}

}  // namespace pgdba::ops
