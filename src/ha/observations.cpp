// Passes what is new in a view to the parts. The order matters where one part reads another.
#include "ha/parts.h"

namespace pgdba::ha {

namespace {

// Each part forgets what is valid for one tenure of the lock.
void begin_tenure(Parts& parts, const Step& step, const Acquisition::Acquired& acquired) {
  parts.lock.begin_tenure(step, acquired.leader_mod, acquired.term, acquired.etcd_term);
  parts.acquisition.forget_unanswered();
  parts.voter.end_freeze();
  parts.tenure.begin();
  parts.health.restart_clock();
  parts.sync.begin_tenure(step);
  parts.slots.begin_tenure();
  parts.replica_lease.begin_tenure();
  parts.failsafe.begin_tenure();
  parts.offer.begin_tenure();
  parts.read_only.begin_tenure();
  parts.streams.begin_tenure();
  parts.primary.begin_tenure();
  parts.checks.begin_tenure();
  parts.promotion.begin_tenure();
  parts.cluster_promotion.begin_tenure();
}

void observe_configuration(Parts& parts, const Step& step) {
  Background& background = parts.background;
  if (const auto& key = step.keys().config; key && key->mod != background.config_revision) {
    background.config = key->value;
    background.config_revision = key->mod;
  }
  const bool has_patroni =
      std::ranges::any_of(step.keys().members, [](const auto& m) { return !m.second.value.runs_pgdba(); });
  const Budgets previous =
      std::exchange(background.budgets, budgets_for(model::adjust(step.config().timings, has_patroni).ttl));
  parts.etcd.note_ttl(step, previous.ttl);
}

void observe_patroni(Parts& parts, const Step& step) {
  if (parts.mixed.observe(step, parts.lock.owns_lock())) {
    parts.leader_history.forget_leader();
    parts.missing_wal.clear();
    parts.unused_timelines.forget_leader();
    parts.replacement.forget_leader();
    parts.divergence.forget_leader();
    parts.rejoin.stay_in_sync_set();
  }
  parts.background.members_of_patroni = parts.mixed.termless() ? &parts.mixed.members() : nullptr;
  if (step.keys().leader) parts.mixed_election.note_leader();
}

}  // namespace

// An agent that starts beside a running primary continues with the lease, revision and term of the guardian's page. The
// next confirmation compares lease and revision, so a lock of another tenure is never mistaken for this one (L5).
void inherit_from_previous_agent(Parts& parts, Step& step) {
  step.note_term(step.view.guardian_page.term);
  parts.consent.start(step);
  if (!parts.fence.inherit(step)) return;
  parts.lock.inherit(step);
  parts.tenure.note_leading(step);
  parts.sync.inherit();
  parts.replica_lease.inherit();
  parts.failsafe.inherit();
}

void observe_completions(Parts& parts, Step& step) {
  for (const Completion& done : step.view.completed) {
    const std::optional<Finished> finished = parts.actions.finish(done, step.now);
    if (!finished) continue;
    parts.disk.completed(step, *finished);
    parts.server.completed(step, *finished);
    parts.requests.completed(step, *finished);
    parts.tenure.completed(*finished);
    parts.health.completed(step, *finished);
    parts.last_primary.completed(step, *finished);
    parts.lock.note_result(step, *finished);
    parts.slots.completed(step, *finished);
    parts.subscriptions.completed(step, *finished);
    parts.replica_lease.completed(step, *finished);
    parts.failsafe.completed(*finished);
    parts.reacquisition.completed(step, *finished);
    parts.offer.completed(*finished);
    parts.member_key.completed(*finished);
    parts.leader_watch.completed(*finished);
    parts.voter.completed(step, *finished);
    parts.missing_wal.completed(*finished);
    parts.replacement.completed(step, *finished);
    parts.remote.completed(step, *finished);
    parts.sync.completed(*finished);
    parts.primary.completed(*finished);
    parts.promotion.completed(*finished);
    parts.cluster_promotion.completed(*finished);
    if (const auto acquired = parts.acquisition.completed(step, *finished)) begin_tenure(parts, step, *acquired);
  }
}

void observe_keys(Parts& parts, Step& step) {
  observe_configuration(parts, step);
  if (parts.etcd.detect_reset(step)) {
    parts.actions.note_etcd_reset();
    parts.acquisition.forget_unanswered();
    parts.member_key.note_etcd_reset();
    parts.lock.note_etcd_reset(step);
  }
  parts.disk.note_terms(step);
  parts.etcd.observe(step);
  parts.last_primary.observe(step);
  parts.lock.observe(step);
  if (const auto acquired = parts.acquisition.observe(step)) begin_tenure(parts, step, *acquired);
  observe_patroni(parts, step);
  parts.leader_watch.observe(step, parts.tenure.crashed());
  parts.sync.observe(step);
  parts.shutdown.observe(step);
}

}  // namespace pgdba::ha
