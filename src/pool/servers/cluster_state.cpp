#include "pool/servers/cluster_state.h"

#include <algorithm>
#include <array>

#include "model/published_settings.h"
#include "pool/pools/connections.h"

namespace pgdba::pool {

std::span<const RuleName> rule_names() {
  static constexpr std::array<RuleName, 20> names{{{"newest_term_only", &Rules::newest_term_only},
                                                   {"fresh_view_only", &Rules::fresh_view_only},
                                                   {"supported_leader_only", &Rules::supported_leader_only},
                                                   {"hold_in_switchover", &Rules::hold_in_switchover},
                                                   {"owes_nothing", &Rules::owes_nothing},
                                                   {"verify_first", &Rules::verify_first},
                                                   {"waits_for_gate", &Rules::waits_for_gate},
                                                   {"standby_in_recovery", &Rules::standby_in_recovery},
                                                   {"verify_after_promotion", &Rules::verify_after_promotion},
                                                   {"doubt_is_said", &Rules::doubt_is_said},
                                                   {"own_parameters", &Rules::own_parameters},
                                                   {"whole_messages", &Rules::whole_messages},
                                                   {"id_before_commit", &Rules::id_before_commit},
                                                   {"id_boundary", &Rules::id_boundary},
                                                   {"replicated_commit", &Rules::replicated_commit},
                                                   {"proven_read", &Rules::proven_read},
                                                   {"identical_results", &Rules::identical_results},
                                                   {"replicated_changes", &Rules::replicated_changes},
                                                   {"sample_after_arrival", &Rules::sample_after_arrival},
                                                   {"sample_in_term", &Rules::sample_in_term}}};
  return names;
}

std::optional<bool Rules::*> find_rule(std::string_view name) {
  for (const RuleName& rule : rule_names()) {
    if (rule.name == name) return rule.flag;
  }
  return std::nullopt;
}

Leadership leadership_of(const std::optional<LeaderKey>& leader, const std::optional<TermKey>& term) {
  Leadership out;
  if (leader) out.leader = leader->leader;
  if (term) out.last_own = term->term;
  if (leader && (!term || leader->create > term->mod)) {
    out.term = static_cast<uint64_t>(leader->create);
    return out;
  }
  out.own_term = term.has_value();
  out.term = out.last_own;
  out.standby = term && term->standby;
  if (leader && term->leader != leader->leader) out.leader.clear();  // cannot be; so nobody is lent
  return out;
}

uint64_t Succession::number_of(Leadership& now, uint64_t etcd, uint64_t system_identifier) {
  const uint64_t created = now.own_term || now.leader.empty() ? 0 : now.term;
  const bool other_etcd = etcd != etcd_;
  const bool other_cluster = system_identifier != 0 && system_identifier_ != 0 && system_identifier != system_identifier_;
  const bool older = number_ != 0 && !other_cluster && !(created != 0 && other_etcd) &&
                     (now.last_own < last_own_ || (now.last_own == last_own_ && created < created_));
  if (older) {
    now.leader.clear();
    return number_;
  }
  const bool same_patroni = created != 0 && created_ != 0 && now.leader == leader_ && !other_etcd;
  const bool same_term = now.last_own == last_own_ || (now.standby && now.leader == leader_);
  const bool same = number_ != 0 && !other_cluster && same_term && now.standby == standby_ && (created == created_ || same_patroni) &&
                    !(created != 0 && other_etcd);
  if (!same) ++number_;
  leader_ = now.leader;
  last_own_ = now.last_own;
  created_ = created;
  standby_ = now.standby;
  etcd_ = etcd;
  if (system_identifier != 0) system_identifier_ = system_identifier;
  return number_;
}

Micros LockTtl::follow(Micros configured, int64_t lock_mod) {
  const bool longer_counts = ttl_.count() == 0 || lock_mod != lock_mod_;
  ttl_ = longer_counts ? configured : std::min(ttl_, configured);
  lock_mod_ = lock_mod;
  return ttl_;
}

// What applies to all routes of a cluster.
static RouteState with_cluster_state(RouteState route, const ClusterState& state) {
  route.standby = state.standby;
  if (state.superseded) {
    route.open = false;
    route.rejects = true;
    route.why = "this site does not accept connections because the other site was promoted";
    return route;
  }
  if (state.upgrade_until == 0) return route;
  route.open = false;
  route.why = "a major upgrade";
  route.upgrade_until = state.upgrade_until;
  return route;
}

RouteState primary_route(const ClusterState& state, const Rules& rules) {
  RouteState route;
  const bool switching = state.switching && rules.hold_in_switchover;
  route.term = state.number;
  route.fresh_until = state.fresh_until;
  route.leader = state.leader;
  route.candidate = state.candidate;
  route.open = state.known && state.leader_reachable && !switching;
  if (!route.open) route.why = !state.known ? "the cluster is not known yet" : switching ? kSwitchover : "no leader";
  if (state.unreachable && !state.switching && state.upgrade_until == 0 && !state.superseded) {
    route.open = false;
    route.unreachable = true;
    route.why = kPrimaryUnreachable;
  }
  return with_cluster_state(std::move(route), state);
}

RouteState reader_route(const ClusterState& state) {
  RouteState route;
  route.open = state.known && state.any_member;
  return with_cluster_state(std::move(route), state);
}

std::string_view verify_sql() {
  static const std::string text = std::string(kReadCommitted) +
                                  "SELECT pg_catalog.pg_is_in_recovery(), (SELECT system_identifier FROM pg_catalog.pg_control_system()), " +
                                  model::published_setting("pgdba.term") + ", " + model::published_setting("pgdba.ha_config") +
                                  " OPERATOR(pg_catalog.~~) '% gate=closed %', " + model::published_setting("pgdba.starts");
  return text;
}

std::string starts_of(const std::vector<std::optional<std::string>>& row) {
  return row.size() > 4 && row[0] == "f" && row[3] != "t" ? row[4].value_or("") : "";
}

std::string verify_server(const Server& server, const std::vector<std::optional<std::string>>& row, const Expected& expected, const Rules& rules) {
  if (row.size() < 4 || !row[0] || !row[1]) return "the server did not report its role";
  if (expected.system_identifier != 0 && *row[1] != std::to_string(expected.system_identifier)) return "the server belongs to another cluster";
  if (!is_of_leader(server)) return {};
  if (expected.standby && *row[0] != "t" && rules.standby_in_recovery) return "the server is not the standby leader";
  if (!expected.standby && *row[0] != "f") return std::string(kNotYetPrimary);
  if (server.term != expected.number) return "the primary has moved";
  // Its own word for which term it serves; written before it was promoted (G5).
  if (expected.own_term && !expected.standby && row[2] != std::to_string(expected.term)) return "the server serves another term";
  if (expected.own_term && row[3] == "t" && rules.waits_for_gate) return std::string(kNotYetOpen);
  return {};
}

SwitchoverHold::Change SwitchoverHold::follow(const std::optional<SwitchoverKey>& key, const std::optional<std::string>& leader,
                                              uint64_t term, TimePoint now) {
  // One that drains, of the leader that we follow: hold. Anything else: do not; also one that its agent did not live to end.
  if (!key || key->step == SwitchoverKey::Step::over || key->term < term) seen_ = 0;
  else if (key->step == SwitchoverKey::Step::draining || seen_ == 0) seen_ = key->mod;
  const bool holds = seen_ != 0 && seen_ != given_up_ && leader && *leader == key->from;
  Change change = Change::none;
  if (holds && draining_ != seen_) {
    // Our key may still say "drained" for the one before, and be taken for an answer to this one: who holds goes on with it.
    holds_from_ = holding_for() != 0 ? now : now + key->notice;
    draining_ = seen_;
    until_ = now + key->hold;
    candidate_ = key->to == key->from ? std::string() : key->to;  // a restart in place has none
    change = Change::announced;
  }
  if (holds && holds_from_ && (now >= *holds_from_ || key->step == SwitchoverKey::Step::stopped)) {
    holds_from_.reset();
    change = Change::begins;
  }
  // While nobody owns the key, the switchover is in its last step: the route is closed anyway.
  if (draining_ != 0 && !holds) {
    draining_ = 0;
    change = Change::over;
  }
  if (draining_ != 0 && now >= until_) {
    given_up_ = draining_;
    draining_ = 0;
    change = Change::gives_up;
  }
  if (draining_ == 0) {
    holds_from_.reset();
    candidate_.clear();
  }
  return change;
}

TimePoint UpgradeHold::follow(int64_t revision, int64_t hold_ms, TimePoint now) {
  constexpr int64_t kDayMs = 86'400'000;
  if (revision != revision_) until_ = now + std::clamp<int64_t>(hold_ms, 0, kDayMs) * 1000;
  revision_ = revision;
  if (now >= until_) until_ = 0;
  return until_;
}

Micros terminate_after(Micros drain) {
  constexpr Micros kDefaultDrain = 2s, kMargin = 500ms;
  const Micros timeout = drain.count() == 0 ? kDefaultDrain : drain;
  return timeout - std::min(kMargin, timeout / 2);
}

Part part_of(int64_t holding_for, int in_flight) {
  if (holding_for == 0) return Part::open;
  return in_flight == 0 ? Part::drained : Part::holding;
}

bool must_write(int64_t written_at, Part written, uint64_t written_term, Part wanted, uint64_t wanted_term, int64_t holding_for) {
  if (written_at == 0 || wanted != written || wanted_term != written_term) return true;
  return wanted == Part::drained && written_at <= holding_for;
}

}  // namespace pgdba::pool
