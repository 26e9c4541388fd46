#include "ha/slots/slot_restart.h"

#include <algorithm>
#include <iterator>
#include <string>

#include "ha/waits.h"
#include "model/tags.h"

namespace pgdba::ha {

namespace {

bool can_confirm_commits(const model::Member& member) {
  return member.replication_state == "streaming" && !member.leaving_sync;
}

bool commits_depend_on_self(const SlotsInput& in) {
  if (!in.cluster->sync || !in.cluster->sync->value.standbys.contains(in.self)) return false;
  const model::SyncState& sync = in.cluster->sync->value;
  const auto others = std::ranges::count_if(in.cluster->members, [&](const auto& entry) {
    return entry.first != in.self && sync.standbys.contains(entry.first) && can_confirm_commits(entry.second.value);
  });
  return others < std::max<std::ptrdiff_t>(1, std::ssize(sync.standbys) - sync.quorum);
}

// In quorum mode, such a member joins the sync set anyway. It must have caught up, or the leader would commit alone.
bool has_replacement(const SlotsInput& in, bool caught_up) {
  if (in.config->synchronous_mode != model::SyncMode::priority || !in.cluster->status) return false;
  return std::ranges::any_of(in.cluster->members, [&](const auto& entry) {
    const model::Member& member = entry.second.value;
    return !in.cluster->sync->value.standbys.contains(entry.first) && can_confirm_commits(member) &&
           model::may_be_synchronous(member.tags) && model::replicates_from(member.tags).empty() &&
           (!caught_up || member.xlog_location >= in.cluster->status->value.optime);
  });
}

}  // namespace

SlotRestart::Verdict SlotRestart::request(const SlotsInput& in, BootTime now) {
  bool own = false, earlier = false, later = false;
  for (const auto& [name, member] : in.cluster->members) {
    if (member.value.restarts_for_slots) (name == in.self ? own : name < in.self ? earlier : later) = true;
  }
  const bool needed = commits_depend_on_self(in);
  if (earlier || (needed && !has_replacement(in, false))) {
    withdraw();
    return earlier || later ? Verdict::wait : Verdict::needed_for_commits;
  }
  const bool confirmed = own && announced(now);
  announced_until_ = now + waits::kRestartForSlots;
  if (!confirmed || later) return Verdict::wait;
  leaves_ = leaves_ || (needed && has_replacement(in, true));
  return needed || (leaves_ && in.cluster->sync && in.cluster->sync->value.standbys.contains(in.self))
             ? Verdict::wait
             : Verdict::proceed;
}

}  // namespace pgdba::ha
