#include "wire/sight.h"

#include <algorithm>
#include <map>

#include "model/tags.h"
#include "wire/flow_problems.h"
#include "wire/health.h"
#include "wire/removed_tag.h"

namespace pgdba::wire {

namespace {

bool runs_as_leader(const NodeStatus& status) {
  return runs_as_primary(status) ||
         (status.role == model::Role::standby_leader && status.state == model::PgState::running);
}

// Behind a closed gate it lets no client in yet.
bool serves_as_leader(const NodeStatus& status) {
  return runs_as_leader(status) && (!status.pgdba || status.pgdba->gate_open);
}

std::string state_text(const NodeStatus& status) {
  if (!status.state) return "unknown";
  bool replica = status.role != model::Role::primary && *status.state == model::PgState::running;
  return replica && !status.replication_state.empty() ? status.replication_state
                                                      : std::string(model::to_string(*status.state));
}

void fill_from_report(MemberSight& member, const MemberReport& report) {
  member.api_url = report.api_url;
  member.host = report.host;
  member.port = report.port;
  member.role = report.role;
  member.state = report.state;
  member.timeline = report.timeline;
  member.lsn = report.replay_lsn ? report.replay_lsn : report.lsn;
  member.received = report.receive_lsn;
  member.lag_bytes = report.replay_lag ? report.replay_lag : report.lag;
  member.pending_restart = report.pending_restart;
  member.tags = report.tags;
}

void fill_from_itself(MemberSight& member, const NodeStatus& status) {
  member.state = state_text(status);
  if (status.timeline) member.timeline = status.timeline;
  member.lsn = status.primary   ? std::optional(status.primary->location)
               : status.replica ? std::optional(status.replica->replayed)
                                : std::nullopt;
  member.received = status.replica ? std::optional(status.replica->received) : std::nullopt;
  member.lag_bytes.reset();
  member.pending_restart = status.pending_restart;
  member.tags = status.tags;
  if (!member.role) member.role = status.role == model::Role::primary ? "primary" : "replica";
  // The report follows the configuration, which is ahead of the server during a promotion or demotion.
  if (member.role == "leader" && status.role == model::Role::standby_leader) member.role = "standby_leader";
  if (member.role == "standby_leader" &&
      (status.pgdba ? status.role != model::Role::standby_leader : runs_as_primary(status)))
    member.role = "leader";
  if (status.sync_role == SyncRole::quorum_standby) member.role = "quorum_standby";
  if (status.sync_role == SyncRole::sync_standby) member.role = "sync_standby";
  // In a pause, etcd keeps the former role of a member that was promoted by hand.
  if (status.pause && runs_as_primary(status) && member.role != "leader") member.role = "primary";
}

void judge_lag(MemberSight& member, const MemberSight* leader, WallTime now) {
  if (!member.status || !member.status->replica) return;
  const auto& replica = *member.status->replica;
  std::optional<Lsn> ahead = leader && leader->status && leader->status->primary
                                 ? std::optional(leader->status->primary->location)
                                 : std::nullopt;
  if (!ahead && leader && leader->role == "standby_leader") ahead = leader->received;
  if (ahead) member.lag_bytes = lag_bytes(*ahead, replica.replayed);
  bool streams = member.state == "streaming";
  bool nothing_left = (ahead && replica.replayed >= *ahead) || (streams && replica.replayed >= replica.received);
  if (nothing_left) {
    member.lag_seconds = 0;
  } else if (const DataFlow* flow = member.flow(); flow != nullptr && flow->replay_lag_ms) {
    member.lag_seconds = static_cast<double>(*flow->replay_lag_ms) / 1000;
  } else if (replica.replayed_timestamp) {
    // An upper bound: it includes the time in which nothing was written, and the offset between the clocks.
    member.lag_seconds = std::max(0.0, std::chrono::duration<double>(now - *replica.replayed_timestamp).count());
  }
}

// A Patroni member before 3.1 does not report that it streams; its leader does.
void ask_leader_about(MemberSight& member, const MemberSight* leader) {
  if (member.state != "running" || !member.status || !member.status->replica || !leader || !leader->status) return;
  auto row = std::ranges::find(leader->status->replication, member.name, &WalSender::application_name);
  if (row != leader->status->replication.end() && row->state == "streaming") member.state = "streaming";
}

std::optional<std::string> sync_state_of(const MemberSight& member) {
  if (!member.role) return std::nullopt;
  if (*member.role == "quorum_standby") return "quorum";
  if (*member.role == "sync_standby") return "sync";
  if (*member.role == "replica") return "async";
  return std::nullopt;
}

// History has a line for each promotion; on timeline 1 there was none, and this primary leads at least since its start.
std::optional<WallTime> since(const Sight& status) {
  const MemberSight* leader = status.leader_sight();
  if (!leader || status.standby_cluster()) return std::nullopt;
  for (auto line = status.history.rbegin(); line != status.history.rend(); ++line) {
    if (line->new_leader.empty()) continue;
    return line->new_leader == *status.leader ? parse_utc(line->timestamp) : std::nullopt;
  }
  return leader->status && leader->timeline == 1u ? leader->status->postmaster_start_time : std::nullopt;
}

// Under the replica lease or in failsafe mode, a primary keeps serving although etcd does not confirm its lock.
void find_supported_leader(Sight& out, std::map<std::string, MemberSight>& members) {
  for (auto& [name, member] : members) {
    const auto& status = member.status;
    const bool failsafe = status && status->failsafe_mode_is_active && runs_as_primary(*status);
    if (!failsafe && (!status || !status->pgdba || status->pgdba->support_ms.value_or(0) <= 0)) continue;
    if (!status->cluster_unlocked || (out.leader && out.leader != name)) continue;
    out.leader = name;
    member.role = "leader";
    out.conditions.push_back(
        model::condition("lock_unconfirmed", name, failsafe ? "in failsafe mode" : "under the replica lease"));
  }
}

// A removed server that runs again registers itself and streams. It stays in the list while commits depend on it.
void drop_removed_servers(Sight& out, std::map<std::string, MemberSight>& members) {
  std::erase_if(members, [&](const auto& entry) {
    const auto& [name, member] = entry;
    if (!member.tags.other.contains(kRemovedTag)) return false;
    const bool needed = out.leader == name || member.in_sync();
    out.conditions.push_back(needed ? model::condition("removed_server_needed", name)
                                    : model::condition("removed_server_running", name));
    return !needed;
  });
}

// Lag and sync state of a member depend on what the leader says, so the leader is found first.
void judge_members(Sight& out, std::map<std::string, MemberSight>& members, const ClusterReport* report, WallTime now) {
  const MemberSight* leader = nullptr;
  for (auto& [name, status] : members) {
    bool in_report =
        report && std::ranges::any_of(report->members, [&](const MemberReport& m) { return m.name == name; });
    if (!status.status && !status.endpoint.empty()) {
      status.state = in_report ? "unreachable" : "missing";
    } else if (!status.status && !in_report) {
      status.state = "missing";
    }
    if (out.leader == name) leader = &status;
    if (!out.leader && status.role && (*status.role == "leader" || *status.role == "standby_leader"))
      status.role = "replica";
  }
  out.leader_answers = leader && leader->status && serves_as_leader(*leader->status);
  for (auto& [name, status] : members) {
    ask_leader_about(status, leader);
    judge_lag(status, leader, now);
    status.sync_state = sync_state_of(status);
    out.members.push_back(status);
  }
}

// From the agent with the most recent view of etcd.
ProgramVersions reported_versions(const std::vector<MemberAnswers>& answers) {
  ProgramVersions versions;
  int64_t newest = -1;
  for (const MemberAnswers& answer : answers) {
    const auto& status = answer.status;
    if (!answer.report || !status || !status->pgdba) continue;
    if (status->dcs_last_seen.value_or(0) <= newest) continue;
    newest = status->dcs_last_seen.value_or(0);
    versions = answer.report->versions;
  }
  return versions;
}

}  // namespace

bool runs_as_primary(const NodeStatus& status) {
  return status.role == model::Role::primary && status.state == model::PgState::running && status.primary.has_value();
}

// The members' responses lag behind etcd by different amounts. Prefers the report of the primary that holds the lock,
// then one that names a leader, then any.
const ClusterReport* best_report(const std::vector<MemberAnswers>& answers) {
  const ClusterReport* best = nullptr;
  int best_rank = -1;
  for (const MemberAnswers& answer : answers) {
    if (!answer.report) continue;
    const MemberReport* leader = answer.report->leader();
    bool own = leader && answer.status && leader->name == answer.status->name && runs_as_leader(*answer.status) &&
               !answer.status->cluster_unlocked;
    int rank = own ? 2 : leader ? 1 : 0;
    if (rank > best_rank) {
      best = &*answer.report;
      best_rank = rank;
    }
  }
  return best;
}

bool MemberSight::stays_stopped_in_pause() const {
  if (!status || !status->pause || !status->pgdba) return false;
  const bool stopped = status->state == model::PgState::stopped || status->state == model::PgState::crashed;
  return stopped && status->pgdba->situation_name == "paused";
}

bool MemberSight::replicates() const {
  return state == "streaming" || (state == "in archive recovery" && status && model::is_nostream(status->tags));
}

bool Sight::healthy() const {
  return judge_health(*this) <= Health::paused;
}

std::vector<std::string> Sight::problems() const {
  return model::texts_of(conditions, model::Severity::problem, model::Severity::critical);
}

std::vector<std::string> Sight::warnings() const {
  return model::texts_of(conditions, model::Severity::warning, model::Severity::warning);
}

const MemberSight* Sight::find(std::string_view name) const {
  auto found = std::ranges::find(members, name, [](const MemberSight& m) { return std::string_view(m.name); });
  return found == members.end() ? nullptr : &*found;
}

bool Sight::standby_cluster() const {
  const MemberSight* member = leader_sight();
  return member != nullptr && member->role == "standby_leader";
}

std::string Sight::remote_source() const {
  const MemberSight* member = leader_sight();
  return member != nullptr && member->status && member->status->pgdba ? member->status->pgdba->remote_source : "";
}

std::vector<std::string> Sight::names() const {
  std::vector<std::string> out;
  for (const MemberSight& member : members) out.push_back(member.name);
  return out;
}

bool Sight::may_be_synchronous(const MemberSight& member) const {
  if (!member.status || !model::may_be_synchronous(member.status->tags)) return false;
  const MemberSight* relay = find(model::replicates_from(member.status->tags));
  return relay == nullptr || relay->name == leader || relay->name == member.name || !relay->replicates();
}

bool Sight::soon_in_sync(const MemberSight& member) const {
  if (member.in_sync() || member.state != "streaming" || !may_be_synchronous(member)) return false;
  return std::ranges::any_of(members, [](const MemberSight& other) { return other.role == "quorum_standby"; });
}

Sight compose_sight(const std::vector<AskedMember>& expected, const std::vector<MemberAnswers>& answers, WallTime now) {
  Sight out;
  std::map<std::string, MemberSight> members;
  auto member_named = [&](const std::string& name) -> MemberSight& {
    MemberSight& subject = members[name];
    subject.name = name;
    return subject;
  };
  for (const auto& member : expected) {
    if (!member.name.empty()) member_named(member.name).endpoint = member.endpoint;
  }
  const ClusterReport* report = best_report(answers);
  if (report) {
    out.scope = report->scope;
    out.pause = report->pause;
    out.scheduled_switchover = report->scheduled_switchover;
    for (const MemberReport& member : report->members) fill_from_report(member_named(member.name), member);
    if (const MemberReport* leader = report->leader()) out.leader = leader->name;
  }
  bool all_unlocked = true;
  for (const MemberAnswers& answer : answers) {
    if (answer.history && answer.history->size() >= out.history.size()) out.history = *answer.history;
    if (!answer.status) continue;
    const NodeStatus& status = *answer.status;
    ++out.answers;
    all_unlocked = all_unlocked && status.cluster_unlocked;
    const std::string& name = status.name.empty() ? answer.asked.name : status.name;
    if (name.empty()) continue;
    MemberSight& subject = member_named(name);
    subject.endpoint = answer.asked.endpoint;
    subject.status = status;
    fill_from_itself(subject, status);
    if (out.scope.empty()) out.scope = status.scope;
    if (out.system_identifier.empty()) out.system_identifier = status.system_identifier;
    out.pause = out.pause || status.pause;
    if (status.dcs_last_seen) {
      WallTime seen{std::chrono::seconds(*status.dcs_last_seen)};
      out.dcs_last_seen = std::max(out.dcs_last_seen.value_or(seen), seen);
    }
  }
  // All responding members report that the lock is free, so the name in the report is outdated.
  if (out.answers > 0 && all_unlocked) out.leader.reset();
  find_supported_leader(out, members);
  drop_removed_servers(out, members);
  judge_members(out, members, report, now);
  mark_stalled_members(out);
  out.leader_since = since(out);
  out.versions = reported_versions(answers);
  if (report && report->superseded) out.conditions.push_back(model::condition("other_site_promoted"));
  add_member_conditions(out);
  return out;
}

}  // namespace pgdba::wire
