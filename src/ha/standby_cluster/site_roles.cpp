#include "ha/standby_cluster/site_roles.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/human.h"

namespace pgdba::ha {

namespace {

using model::SiteReport;
using model::SiteState;

SiteStep site_waits(std::string reason) {
  return {SiteStep::Kind::wait, std::move(reason)};
}

SiteStep site_refuses(std::string reason, std::string hint) {
  return {SiteStep::Kind::refuse, std::move(reason), std::move(hint)};
}

SiteStep site_stores(const SiteState& state) {
  return {.kind = SiteStep::Kind::store, .state = state};
}

// A mark that was derived from the position of the timeline says nothing about its origin.
bool same_site_timeline(const model::WalSpan& one, const model::WalSpan& other) {
  const auto known = [](const std::string& mark) { return !mark.empty() && mark.find('@') == std::string::npos; };
  return one.timeline == other.timeline &&
         (one.timeline == 1 || !known(one.mark) || !known(other.mark) || one.mark == other.mark);
}

bool has_final_position(const SiteReport& site) {
  return site.leader && !site.wal.empty() && site.wal.back().end >= site.demoted_at;
}

SiteState promoted_site(const SiteState& own, const OtherSite& other, Lsn required, const SiteRules& rules) {
  SiteState next;
  next.first = own.first;
  next.other_generation = std::max(own.other_generation, other ? other->state.generation : 0);
  next.generation = std::max(own.generation, next.other_generation) + 1;
  if (rules.x6_distinct_generations && (next.generation % 2 == 1) != own.first) ++next.generation;
  next.required_lsn = required;
  return next;
}

std::optional<SiteStep> site_promotion_obstacle(const SiteReport& own, const OtherSite& other, const SiteRules& rules) {
  if (!other || (rules.x2_confirmed_report && !other->confirmed)) {
    return site_refuses(other ? "the other site may be writable: its etcd did not confirm its role"
                              : "the other site may be writable: it is unreachable",
                        "pgdba cluster promote --force   if that site is lost");
  }
  if (own.state.superseded && other->state.primary())
    return site_refuses("the other site was promoted later and is the primary site", "pgdba cluster demote");
  if (rules.x1_other_stopped && other->state.primary())
    return site_refuses("the other site is the primary site", "pgdba cluster demote   on the other site, then retry");
  if (other->state.promoting)
    return site_refuses("the other site is being promoted", "pgdba cluster demote   on the other site cancels that");
  if (rules.x1_other_stopped && !other->stopped) return site_waits("the primary of the other site has not stopped yet");
  if (!rules.x4_all_wal || !other->demoted_at.valid()) return std::nullopt;
  if (!has_final_position(*other)) return site_waits("the other site has not reported the end of its WAL yet");
  const Lsn common = common_wal_end(own.wal, other->wal);
  if (common >= other->demoted_at) return std::nullopt;
  const std::string missing = human_bytes(lag_bytes(other->demoted_at, common));
  if (common < own.wal.back().end || own.state.superseded) {
    return site_refuses(fmt::format("the sites diverged at {}, and this one lacks {} of the other site's WAL",
                                    format_lsn(common), missing),
                        "pgdba cluster promote --force   on the site whose data you want to keep");
  }
  return site_waits(fmt::format("{} of WAL have not arrived from the other site yet", missing));
}

// The configuration is already that of a primary site.
SiteStep finish_site_promotion(const SiteReport& own) {
  if (!own.stopped) return own.serving ? SiteStep{} : site_waits("the primary does not accept clients yet");
  if (own.wal.empty() || own.wal.back().end >= own.state.required_lsn)
    return site_waits("the standby leader is replaying the remaining WAL");
  // The member that had all WAL has failed, so its successor must stream again.
  SiteState next = own.state;
  next.standby = true;
  return site_stores(next);
}

std::optional<SiteStep> site_demotion_obstacle(const OtherSite& other) {
  if (other && other->leader && (other->streaming || other->state.primary())) return std::nullopt;
  if (other && other->state.superseded)
    return site_refuses("the other site is superseded, so it could not take over",
                        "pgdba cluster demote   on the other site, then retry");
  return site_refuses(
      fmt::format("the other site is {}, so it could not take over", other ? "not streaming" : "unreachable"),
      "pgdba cluster demote --force   to stop accepting writes anyway");
}

}  // namespace

Lsn common_wal_end(const model::WalPath& one, const model::WalPath& other) {
  Lsn common;
  for (size_t i = 0; i < std::min(one.size(), other.size()) && same_site_timeline(one[i], other[i]); ++i) {
    common = std::min(one[i].end, other[i].end);
    if (one[i].end != other[i].end) break;
  }
  return common;
}

SiteState after_report(SiteState own, const SiteState& other, const SiteRules& rules) {
  own.other_generation = std::max(own.other_generation, other.generation);
  if (rules.x5_yield_to_later && own.primary() && other.primary() && other.generation > own.generation)
    own.superseded = true;
  return own;
}

bool must_stop_demoted_primary(const SiteReport& own, int64_t other_promotion, const SiteRules& rules) {
  return rules.x8_stop_demoted_primary && own.state.standby && !own.stopped && own.writable &&
         other_promotion > own.state.generation;
}

namespace {

SiteStep site_promotion_step(const SiteReport& own, const OtherSite& other, bool force, const SiteRules& rules) {
  if (own.state.primary()) {
    const SiteState informed = other ? after_report(own.state, other->state, rules) : own.state;
    return informed.superseded ? site_stores(informed) : finish_site_promotion(own);
  }
  if (!own.stopped) return site_waits("the demotion of this site has not finished");
  // A standby leader whose data is being replaced resigns when it sees the promotion.
  if (own.wal.empty() && !(force && own.successor))
    return site_waits("PostgreSQL is not running on the standby leader");
  if (force) return site_stores(promoted_site(own.state, other, {}, rules));
  SiteState next = own.state;
  if (auto obstacle = site_promotion_obstacle(own, other, rules)) {
    next.promoting = false;
    return own.state.promoting ? site_stores(next) : *obstacle;
  }
  next.promoting = true;
  if (rules.x3_announce_first && !own.state.promoting) return site_stores(next);
  return site_stores(promoted_site(own.state, other, rules.x4_all_wal ? other->demoted_at : Lsn{}, rules));
}

SiteStep site_demotion_step(const SiteReport& own, const OtherSite& other, bool force, const SiteRules& rules) {
  SiteState next = own.state;
  next.standby = true;
  next.superseded = next.promoting = false;
  if (own.state.primary()) {
    const auto obstacle = force ? std::nullopt : site_demotion_obstacle(other);
    return obstacle.value_or(site_stores(next));
  }
  if (!own.stopped) return site_waits("the primary has not stopped yet");
  if (!other && own.state.superseded) {
    return site_refuses("the other site is unreachable, so this site cannot follow it",
                        "pgdba cluster promote --force   if that site is lost");
  }
  const bool follows = other && other->state.primary();
  if (follows && (!other->confirmed || !other->leader || other->stopped || !other->serving || other->wal.empty()))
    return site_waits("the other site has no running primary");
  if (follows && own.demoted_at.valid() && own.demoted_at != own.state.saved_lsn && !own.streaming) {
    if (!has_final_position(own)) return site_waits("the standby leader has not read all of its WAL yet");
    const Lsn fork = common_wal_end(own.wal, other->wal);
    next.saved_lsn = own.demoted_at;
    if (rules.x7_save_first && fork < own.demoted_at)
      return {.kind = SiteStep::Kind::save, .state = next, .fork = fork};
  }
  if (next != own.state) return site_stores(next);
  if (own.wal.empty() || !own.serving) return site_waits("the standby leader does not accept clients yet");
  if (follows && (!own.streaming || !same_site_timeline(own.wal.back(), other->wal.back())))
    return site_waits("the standby leader does not stream from the other site yet");
  return {};
}

// A refusal must mean that nothing was changed, so a change that has begun waits for the end of the pause.
SiteStep hold_site_in_pause(const SiteReport& own, bool begun, SiteStep step) {
  if (!own.paused || step.kind == SiteStep::Kind::done) return step;
  return {begun ? SiteStep::Kind::wait : SiteStep::Kind::refuse, "the cluster is paused", "pgdba cluster resume"};
}

}  // namespace

SiteStep next_promotion_step(const SiteReport& own, const OtherSite& other, bool force, const SiteRules& rules) {
  const bool begun = own.state.promoting || own.state.primary();
  return hold_site_in_pause(own, begun, site_promotion_step(own, other, force, rules));
}

SiteStep next_demotion_step(const SiteReport& own, const OtherSite& other, bool force, const SiteRules& rules) {
  return hold_site_in_pause(own, own.state.standby, site_demotion_step(own, other, force, rules));
}

}  // namespace pgdba::ha
