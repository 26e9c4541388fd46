// The input and the output of one step, as every part of the core receives them. It gives no access to another part.
//
// Only a function that takes `Step&` can request actions.
#pragma once

#include <fmt/format.h>

#include <map>
#include <string>
#include <utility>

#include "ha/rules.h"
#include "ha/settings.h"
#include "ha/step/action_queue.h"
#include "ha/view.h"

namespace pgdba::ha {

using MemberKeys = std::map<std::string, model::Keyed<model::Member>>;

// What the conditions of many parts depend on, and no single view shows. The core updates it at the start of a step.
struct Background {
  model::DynamicConfig config;  // the last one seen in etcd
  model::Revision config_revision = 0;
  Budgets budgets = budgets_for(30s);
  model::Term newest_term = 0;                     // ever seen by this member; see Step::note_term()
  const MemberKeys* members_of_patroni = nullptr;  // set while pgdba/term does not describe the leader (M1)
  bool pause_suspended = false;                    // an operator's request is carried out despite a pause
};

class Step {
 public:
  Step(const Self& member, const Rules& enabled, const View& input, Background& background, ActionQueue& queue,
       Decision& decision);
  // The same step with other keys, such as those that failsafe mode completes.
  [[nodiscard]] Step with_keys(const model::ClusterView& other) const;

  const Self& self;
  const Rules& rules;
  const View& view;  // read the keys through keys()
  const Budgets& budgets;
  const ActionQueue& actions;
  const BootTime now;

  // PostgreSQL and its data directory.
  [[nodiscard]] const model::LocalPg& pg() const { return view.pg; }
  [[nodiscard]] const model::PgAnswers& answers() const { return *pg().answers; }  // only if running()
  [[nodiscard]] bool present() const { return pg().data == model::DataDir::present && pg().control.has_value(); }
  [[nodiscard]] bool unreadable() const { return pg().data == model::DataDir::present && !pg().control; }
  [[nodiscard]] bool running() const { return pg().process == model::PgProcess::running && pg().answers.has_value(); }
  [[nodiscard]] bool stopped() const { return pg().process == model::PgProcess::stopped; }
  [[nodiscard]] bool is_primary() const { return running() && !answers().in_recovery; }
  [[nodiscard]] bool is_standby() const { return running() && answers().in_recovery; }
  [[nodiscard]] bool streams_from(const std::string& name) const {
    return running() && answers().streaming_from == name;
  }
  [[nodiscard]] bool admits_clients() const { return pg().loaded && !pg().loaded->gate_closed; }
  [[nodiscard]] bool processes_remain() const { return !pg().all_dead && rules.g1_all_dead; }
  // The disk may lack WAL that was acknowledged (H4).
  [[nodiscard]] bool wal_may_be_incomplete() const;
  // A primary of this term that accepts clients but refuses the agent.
  [[nodiscard]] bool serves_unobserved() const;

  // The cluster. Everything here requires has_keys().
  [[nodiscard]] bool has_keys() const { return keys_ != nullptr; }
  [[nodiscard]] const model::ClusterView& keys() const { return *keys_; }
  // If the `config` key is deleted, the last configuration stays in force. The defaults would end synchronous mode.
  [[nodiscard]] const model::DynamicConfig& config() const {
    return keys().config ? keys().config->value : last_config();
  }
  [[nodiscard]] const model::DynamicConfig& last_config() const { return background_.config; }
  [[nodiscard]] bool no_cluster() const { return !keys().initialize || keys().initialize->value.empty(); }
  // The data has a different system identifier than the cluster, or comes from another bootstrap.
  [[nodiscard]] bool of_another_cluster() const;
  [[nodiscard]] bool paused() const { return config().pause && !pause_suspended() && !site_superseded(); }
  [[nodiscard]] bool pause_suspended() const { return background_.pause_suspended; }
  [[nodiscard]] std::string leader_name() const { return keys().leader ? keys().leader->value : ""; }
  [[nodiscard]] bool lock_was_released() const;  // by the leader of the current term
  [[nodiscard]] bool failover_requested() const { return keys().failover && keys().failover->value.present(); }

  // Terms.
  [[nodiscard]] model::Term current_term() const { return keys().term ? keys().term->value.term : 0; }
  [[nodiscard]] model::Term newest_term() const { return background_.newest_term; }
  void note_term(model::Term term) { background_.newest_term = std::max(background_.newest_term, term); }
  [[nodiscard]] bool term_is_ours() const { return keys().term && keys().term->value.leader == self.name; }
  [[nodiscard]] bool term_began_by(std::string_view cause) const {
    return keys().term && keys().term->value.cause == cause;
  }
  // pgdba/term describes neither the current leader nor the last one, because Patroni may have led (M1).
  [[nodiscard]] bool termless() const { return background_.members_of_patroni != nullptr; }
  [[nodiscard]] uint32_t leader_timeline() const {
    return keys().term && !termless() ? keys().term->value.timeline : 0;
  }

  // Synchronous replication.
  [[nodiscard]] bool sync_wanted() const;
  [[nodiscard]] bool sync_active() const { return keys().sync && !keys().sync->value.leader.empty(); }
  [[nodiscard]] const model::SyncState& sync() const { return keys().sync->value; }
  [[nodiscard]] bool in_sync_set(const std::string& name) const {
    return sync_active() && sync().standbys.contains(name);
  }
  [[nodiscard]] bool has_voters() const { return sync_wanted() && sync_active() && !sync().standbys.empty(); }
  // Also with the nosync tag: a former leader is listed by name, and has the acknowledged writes.
  [[nodiscard]] bool is_voter() const { return in_sync_set(self.name) && present() && !pg().novote; }
  [[nodiscard]] int sync_node_count() const;

  // Standby clusters.
  [[nodiscard]] bool site_superseded() const {
    return config().site.superseded || view.site == SiteStanding::superseded;
  }
  [[nodiscard]] bool of_remote_primary() const;  // as configured; a pause defers a promotion (C10)
  [[nodiscard]] bool in_standby_term() const;    // as in effect
  [[nodiscard]] bool led_by_standby() const;     // the same, or under a standby leader that runs Patroni

  // Other members. The pointers are null if there is no such key or response.
  [[nodiscard]] const model::Member* member(const std::string& name) const;
  [[nodiscard]] const Peer* peer(const std::string& name) const;
  [[nodiscard]] bool runs_patroni(const std::string& name) const;
  // Whether the keys allow handing the lock to that member.
  [[nodiscard]] bool may_take_over(const std::string& name, const model::Member& candidate) const;
  void probe(const std::string& name, Duration interval);
  void probe_all(Duration interval);

  // Earlier actions.
  template <class A>
  [[nodiscard]] bool under_way() const {
    return actions.under_way<A>();
  }
  [[nodiscard]] bool copying() const { return under_way<Clone>() || under_way<Rewind>(); }
  [[nodiscard]] bool pg_is_current() const { return pg().measured_at >= actions.local_done_at(); }
  [[nodiscard]] bool keys_are_current() const { return keys().revision >= actions.written_revision(); }
  // The lane is idle, and the view shows the effects of its last action.
  [[nodiscard]] bool local_ready() const;
  [[nodiscard]] bool dcs_ready() const;

  // Output. emit() is instantiated in step.cpp, because the variant of all actions is slow to compile.
  template <class A>
  ActionId emit(A action, std::string reason, TxnFor purpose = TxnFor::other);
  void emit_first(SetDeadline action, std::string reason);
  void read_keys_if_uncertain();
  void exit(int code, std::string reason);
  ActionId reserve_id() { return actions_.reserve_id(); }
  uint64_t next_nonce() { return actions_.next_nonce(); }
  // The latest time of the next step, and the longest interval between observations of PostgreSQL.
  void wake(BootTime at) { decision_.wake_at = std::min(decision_.wake_at, at); }
  void observe(Duration every) { decision_.observe_every = std::min(decision_.observe_every, every); }
  // Returns true, and schedules a step, if that time has not come yet.
  bool waits_until(BootTime at);

  [[nodiscard]] const Decision& decision() const { return decision_; }
  void set_situation(Situation situation) { decision_.situation = situation; }
  // The line that the log and `status` show.
  [[nodiscard]] const std::string& state() const { return decision_.state; }
  void say(std::string state) { decision_.state = std::move(state); }
  void say(Situation situation);
  template <class First, class... Rest>
  void say(fmt::format_string<First, Rest...> text, First&& first, Rest&&... rest) {
    say(fmt::format(text, std::forward<First>(first), std::forward<Rest>(rest)...));
  }
  void say_more(std::string_view text) { decision_.state += text; }
  void report(model::Condition condition) { decision_.conditions.push_back(std::move(condition)); }
  template <class... Values>
  void report(model::CodeWithFields<sizeof...(Values)> code, Values&&... values) {
    report(model::condition(code, std::forward<Values>(values)...));
  }

 private:
  const model::ClusterView* keys_;
  Background& background_;
  ActionQueue& actions_;
  Decision& decision_;
};

}  // namespace pgdba::ha
