#include "ha/lock/read_only_service.h"

#include <fmt/format.h>

#include <set>
#include <string>

#include "ha/member/local_server.h"
#include "ha/primary/primary_health.h"
#include "ha/primary/tenure.h"
#include "ha/step/postgres.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::PgConfig;

static bool every_election_preserves_wal(const Step& step, bool sync_is_certain) {
  if (!step.rules.g8_reads_kept) return true;
  // A successor that demotes the cluster deletes `sync`.
  const bool replaced = step.keys().term && !step.term_is_ours();
  if (!step.sync_wanted() && !step.sync_active())
    return !replaced || step.config().synchronous_mode == model::SyncMode::off;
  if (!step.sync_active() || !sync_is_certain || step.sync().leader != step.self.name || !step.answers().wal_exhausted)
    return false;
  std::set<std::string> flushed;
  for (const model::ReplicationRow& row : step.answers().replication) {
    if (row.state == "streaming" && step.in_sync_set(row.application_name) && row.flush >= step.answers().flush_lsn)
      flushed.insert(row.application_name);
  }
  return std::ssize(flushed) >= std::ssize(step.sync().standbys) - step.sync().quorum;
}

bool ReadOnlyService::update(Step& step, const Conditions& conditions) {
  if (active_) {
    if (conditions.etcd_is_silent || !step.stopped() || !step.local_ready()) return true;
    active_ = false;
    tenure_.set_crashed(false);  // the handling of the crash begins now
    health_.restart_clock();
    return false;
  }
  const bool exited = tenure_.has_led() && !tenure_.stop_is_planned() && step.stopped() && step.pg().all_dead &&
                      !step.wal_may_be_incomplete();
  if (!conditions.etcd_is_silent || !exited || !step.present() || !conditions.may_begin) return false;
  active_ = !step.waits_until(server_.stopped_since() + waits::kEtcdReturns);
  return active_;
}

void ReadOnlyService::serve(Step& step, bool etcd_is_silent, bool sync_is_certain, const RemotePrimary& remote) const {
  step.observe(100ms);
  if (!etcd_is_silent) {
    step.say("etcd is reachable again: stopping the read-only server");
    if (!step.stopped()) stop_now(step, step.state());
    return;
  }
  if (step.stopped()) return server_.start_standby(step, "etcd is unreachable: starting in read-only mode");
  if (!step.running() || !step.local_ready()) return;
  PgConfig want = standby_config(step, PgConfig::Upstream::none);
  if (every_election_preserves_wal(step, sync_is_certain)) remote.admit_clients(step, want);
  if (want.gate_closed)
    step.say_more(fmt::format(", once enough members have flushed {}, the end of local WAL",
                              format_lsn(step.answers().flush_lsn)));
  configure(step, want, "allowing read-only clients");
}

}  // namespace pgdba::ha
