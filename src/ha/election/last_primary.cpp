#include "ha/election/last_primary.h"

#include "ha/step/timelines.h"

namespace pgdba::ha {

namespace {

// Longer than the interval and the time limit of a query together.
constexpr Duration kResultLifetime = 3s;

}  // namespace

void LastPrimary::observe(const Step& step) {
  const model::PgConfig& standby = step.pg().on_disk;
  if (const model::Member* leader = step.member(step.leader_name())) {
    note_address(step.leader_name(), leader->conn_url);
  } else if (step.keys().term && step.keys().term->value.leader == standby.upstream_member &&
             !knows(standby.upstream_member)) {
    note_address(standby.upstream_member, standby.upstream_conn_url);  // this agent started after the lock had expired
  }
}

void LastPrimary::completed(const Step& step, const Finished& finished) {
  const auto* query = finished.as<FetchHistory>();
  if (query == nullptr) return;
  const UpstreamHistory* response = upstream(step);
  // A server that refuses the login, for example during a smart shutdown, is still the one that this member streams
  // from.
  const bool is_primary = finished.ok()
                              ? response != nullptr && response->from == query->from && !response->in_recovery
                              : finished.done.text.find("FATAL") != std::string::npos && step.streams_from(query->from);
  completed(*query, step.now, is_primary);
}

// An agent with that name proves nothing, because it may belong to another server.
bool LastPrimary::may_run(Step& step, const std::string& leader) {
  if (!step.rules.l9_last_primary_stopped || !knows(leader)) return false;
  if (auto query = next_query(step.now)) step.emit(std::move(*query), "checking whether the last primary has stopped");
  step.wake(step.now + kQueryInterval);
  return !was_queried(step.now) || responded_as_primary(step.now, step.budgets.ttl);
}

void LastPrimary::note_address(const std::string& name, const std::string& conn_url) {
  if (name == name_ && conn_url == conn_url_) return;
  *this = {};
  name_ = name;
  conn_url_ = conn_url;
}

std::optional<FetchHistory> LastPrimary::next_query(BootTime now) {
  if (in_flight_ || (sent_at_ && now < *sent_at_ + kQueryInterval)) return std::nullopt;
  in_flight_ = true;
  sent_at_ = now;
  return FetchHistory{name_, conn_url_};
}

void LastPrimary::completed(const FetchHistory& query, BootTime now, bool is_primary) {
  if (!in_flight_ || query.from != name_) return;
  in_flight_ = false;
  completed_at_ = now;
  if (is_primary) primary_at_ = now;
}

bool LastPrimary::was_queried(BootTime now) const {
  return completed_at_ && now < *completed_at_ + kResultLifetime;
}

bool LastPrimary::responded_as_primary(BootTime now, Duration ttl) const {
  return primary_at_ && now < *primary_at_ + ttl;
}

}  // namespace pgdba::ha
