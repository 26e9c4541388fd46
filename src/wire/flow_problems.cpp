#include "wire/flow_problems.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>

#include "base/human.h"
#include "model/tags.h"
#include "wire/data_flow.h"

namespace pgdba::wire {

namespace {

double seconds_of_ms(int64_t ms) {
  return static_cast<double>(ms) / 1000;
}

struct Stall {
  bool measured = false;
  int64_t ms = 0;
  std::string source;
};

// The source sees a stall sooner, and also that of a member that reports nothing. It can keep the connection of a
// member that has moved to another source, so it counts only if the member does not name a different one.
Stall stall_of(const Sight& status, const MemberSight& member) {
  const DataFlow* own = member.flow();
  Stall out;
  for (const MemberSight& reporter : status.members) {
    const DataFlow* flow = reporter.flow();
    if (flow == nullptr) continue;
    const bool itself = reporter.name == member.name;
    const bool connected =
        std::ranges::count(reporter.status->replication, member.name, &WalSender::application_name) > 0;
    if (!itself && (!connected || (own != nullptr && own->source != reporter.name))) continue;
    out.measured = true;
    const auto found = flow->stalled_ms.find(member.name);
    if (found == flow->stalled_ms.end() || found->second <= out.ms) continue;
    out.ms = found->second;
    out.source = itself ? flow->source : reporter.name;
  }
  return out;
}

void add_commit_problems(const MemberSight& primary, const DataFlow& flow, model::Conditions& out) {
  const auto add = [&](int64_t ms, const char* awaited) {
    if (ms < kCommitsHangAfter.count()) return;
    out.push_back(model::condition("commits_waiting", primary.name, human_seconds(seconds_of_ms(ms)), awaited));
  };
  add(flow.standby_wait_ms, "a synchronous standby");
  add(flow.disk_wait_ms, "its disk");
}

}  // namespace

void mark_stalled_members(Sight& status) {
  for (MemberSight& member : status.members) {
    const Stall stall = stall_of(status, member);
    if (!stall.measured) continue;
    member.stalled_seconds = seconds_of_ms(stall.ms);
    if (stall.ms > 0) member.lag_seconds = std::max(member.lag_seconds.value_or(0), seconds_of_ms(stall.ms));
  }
}

bool has_sync_candidate(const Sight& status) {
  return std::ranges::any_of(status.members, [&](const MemberSight& member) {
    if (status.leader == member.name || !model::may_be_synchronous(member.tags)) return false;
    const MemberSight* relay = status.find(model::replicates_from(member.tags));
    return relay == nullptr || relay->name == status.leader || relay->name == member.name || !relay->replicates();
  });
}

std::vector<std::string> members_in_a_circle(const Sight& status) {
  std::map<std::string, std::string> source;
  for (const MemberSight& member : status.members) {
    if (!member.status) continue;
    for (const WalSender& sender : member.status->replication) {
      if (sender.application_name != member.name) source[sender.application_name] = member.name;
    }
  }
  if (status.leader) source.erase(*status.leader);  // a member of another cluster can have the same name
  std::vector<std::string> out;
  for (const MemberSight& member : status.members) {
    auto link = source.find(member.name);
    for (size_t hops = 0; link != source.end() && link->second != member.name && hops < source.size(); ++hops)
      link = source.find(link->second);
    if (link != source.end() && link->second == member.name) out.push_back(member.name);
  }
  return out;
}

model::Conditions find_flow_problems(const Sight& status) {
  model::Conditions out;
  if (const MemberSight* leader = status.leader_sight(); leader != nullptr && leader->flow() != nullptr) {
    const DataFlow& flow = *leader->flow();
    add_commit_problems(*leader, flow, out);
    if (flow.no_sync_standby_ms >= kSyncStandbyDue.count() && has_sync_candidate(status)) {
      out.push_back(model::condition("no_sync_standby",
                                     flow.commits_alone ? "acknowledged writes are currently stored on one disk only"
                                                        : "commits cannot be acknowledged"));
    }
  }
  for (const MemberSight& member : status.members) {
    // Any other state is a problem already.
    if (!member.stalled() || member.state != "streaming") continue;
    const Stall stall = stall_of(status, member);
    out.push_back(
        model::condition("replica_stalled", member.name, human_seconds(seconds_of_ms(stall.ms)), stall.source));
  }
  return out;
}

}  // namespace pgdba::wire
