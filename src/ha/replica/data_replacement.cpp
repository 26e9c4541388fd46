#include "ha/replica/data_replacement.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <utility>
#include <vector>

#include "ha/member/requests.h"
#include "ha/replica/topology.h"
#include "ha/step/postgres.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::DataDir;
using model::PgProcess;
using model::PgState;
using model::Role;

void DataReplacement::completed(Step& step, const Finished& finished) {
  if (!finished.is<Clone, Rewind>()) return;
  const bool ok = finished.ok();
  copies_.done_in = ok ? copies_.begun_in : -1;
  if (std::exchange(retry_in_, step.current_term()) != step.current_term()) {
    clones_.reset();
    rewinds_.reset();
  }
  // A clone that succeeds but never streams is as expensive as one that fails.
  retry_at_ = step.now + (finished.is<Clone>() ? clones_.next() : rewinds_.next());
  if (requests_.take_canceled_copy()) return;
  if (const auto* clone = finished.as<Clone>()) {
    // A failed copy of a replica is repeated from the leader.
    if (!ok && cloned_from_replica() && clone->from == cloned_replica_) return;
    return requests_.answer_reinitialization(
        step, ok, ok ? "reinitialized" : "reinitialize failed: " + finished.done.text, "clone finished", true);
  }
  if (std::exchange(copies_.rewinds_failed_in, copies_.begun_in) != copies_.begun_in) copies_.failed_rewinds = 0;
  copies_.failed_rewinds = ok ? 0 : copies_.failed_rewinds + 1;
}

bool DataReplacement::copied_from_leader(const Step& step) const {
  return (step.keys().term || step.termless()) && copies_.done_in == step.current_term();
}

bool DataReplacement::rewind_keeps_failing(const Step& step) const {
  return copies_.rewinds_failed_in == step.current_term() && copies_.failed_rewinds >= 3;
}

void DataReplacement::note_replicating() {
  cloned_replica_.clear();
  retry_in_ = -1;
}

// Another leader, or the operator, may have removed the cause of the failures.
BootTime DataReplacement::retry_at(const Step& step) const {
  return retry_in_ == step.current_term() && !requests_.reinitialization() ? retry_at_ : BootTime{};
}

std::string DataReplacement::source(const Step& step) const {
  if (step.under_way<Rewind>() && step.led_by_standby()) return model::kRemotePrimary;
  return cloned_from_replica() && !step.under_way<Rewind>() ? cloned_replica_ : step.leader_name();
}

void DataReplacement::say_progress(Step& step) const {
  step.say("{} from {}", step.under_way<Rewind>() ? "rewinding" : "cloning", source(step));
}

// The clonefrom tag. If a copy from a replica fails or never streams, the next one is taken from the leader.
void DataReplacement::clone_member(Step& step, const std::string& why) {
  const bool from_leader = requests_.reinitialization() && requests_.reinitialization()->from_leader;
  std::vector<std::string> preferred;
  for (const auto& [name, member] : step.keys().members) {
    if (name != step.self.name && member.value.tags.clonefrom && is_current_standby(step.keys(), member.value))
      preferred.push_back(name);
  }
  const bool from_replica = !from_leader && !preferred.empty() && !cloned_from_replica();
  cloned_replica_ =
      from_replica ? preferred[(std::hash<std::string>{}(step.self.run_id) + step.actions.next_id()) % preferred.size()]
                   : "";
  const std::string from = source(step);
  step.say("cloning from " + from);
  step.emit(Clone{from, step.keys().members.at(from).value.conn_url, from_leader},
            from_replica ? fmt::format("{}; bootstrap from replica '{}'", why, from) : why);
}

void DataReplacement::clone_leader(Step& step, const std::string& why) {
  const model::Member* leader = step.member(step.leader_name());
  const bool serves = leader != nullptr && (leader->role == Role::primary || leader->role == Role::standby_leader) &&
                      leader->state == PgState::running;
  step.say("waiting until {} can be cloned", step.leader_name());
  step.observe(100ms);
  if (!serves || !step.keys().config || step.no_cluster()) return;
  if (step.in_sync_set(step.self.name) && step.rules.w9_no_clone_of_voter && !step.termless()) {
    return step.say("waiting until the leader has dropped this member from the sync set");
  }
  if (!step.local_ready() || !step.dcs_ready() || step.waits_until(retry_at(step))) return;
  copies_.begun_in = step.current_term();
  clone_member(step, why);
}

void DataReplacement::replace(Step& step, const std::string& why, bool by_clone, const std::string& from,
                              const std::string& conn_url) {
  if (step.waits_until(retry_at(step))) return;
  if (!step.stopped()) {
    if (step.pg().process != PgProcess::stopping) stop_fast(step, why);
    return;
  }
  if (step.processes_remain()) return;
  if (step.pg().data == DataDir::present && !step.pg().novote) return void(step.emit(MarkNovote{}, why));
  copies_.begun_in = step.current_term();
  if (by_clone && from == step.leader_name()) return clone_member(step, why);
  by_clone ? step.emit(Clone{from, conn_url}, why) : step.emit(Rewind{from, conn_url}, why);
}

void DataReplacement::clone_without_leader(Step& step, bool etcd_doubted) {
  step.say("waiting for a leader to clone from");
  if (!step.self.has_no_leader_method || step.unreadable() || etcd_doubted) return;
  const bool listed =
      step.keys().sync && (step.sync().leader == step.self.name || step.sync().standbys.contains(step.self.name));
  if ((listed || step.term_is_ours()) && step.rules.w15_no_backup_as_voter) {
    return step.say_more(
        ": a backup could lack writes that this member has acknowledged; if all data is lost, start a member with a "
        "new name, then run: pgdba cluster recover");
  }
  step.say("bootstrap (without leader) in progress");
  if (!step.local_ready() || !step.dcs_ready() || step.now > step.keys().as_of + step.budgets.ttl) return;
  if (retry_at_ != BootTime{} && step.now < retry_at_ + waits::kRetryLater) {
    return step.say("no leader, and " +
                    (step.pg().unusable_why.empty() ? "the last clone failed" : step.pg().unusable_why));
  }
  replace(step, "trying to bootstrap (without leader)", true, "a backup", "");
  copies_.begun_in = -1;  // the copy must be compared with the next leader's history
}

}  // namespace pgdba::ha
