// The other site in GET /patroni and GET /metrics.
#include <fmt/format.h>

#include "agent/sites/site_link.h"
#include "base/text.h"
#include "wire/site_json.h"

namespace pgdba::agent {

namespace {

constexpr Duration kSiteWarningDelay = 10s;  // longer than a failover on either site

}  // namespace

bool SiteLink::reachable() const {
  return contact_ && error_.empty();
}

// Whether the standby site receives WAL. On that site, only the leader knows.
bool SiteLink::streaming() const {
  if (config_->state.standby) return node_.believes_leader() && own_report().streaming;
  return reachable() && contact_->report.leader && contact_->report.streaming;
}

// The WAL of the primary site that the other site lacks. If neither is the primary site, the WAL that this one lacks.
std::optional<uint64_t> SiteLink::lag_against(const model::SiteReport& other) const {
  const model::SiteReport own = own_report();
  if (own.wal.empty() || other.wal.empty()) return std::nullopt;
  return lag_bytes((own.state.primary() ? own : other).wal.back().end, ha::common_wal_end(own.wal, other.wal));
}

wire::JsonValue SiteLink::status() const {
  wire::JsonValue out, other;
  if (!config_) return out;
  other.set("cluster", config_->other.cluster).set("hosts", join(config_->other.hosts, ","));
  other.set("reachable", reachable());
  std::optional<uint64_t> lag;
  if (contact_) {
    other.set("role", wire::site_role_name(contact_->report.state));
    if (contact_->report.leader) other.set("leader", contact_->report.member);
    other.set("last_contact_seconds", to_ms(loop_.now() - contact_->at) / 1000);
    if (reachable()) {
      lag = contact_->lag;
    } else if (config_->state.primary()) {
      lag = lag_against(contact_->report);
    } else {
      out.set("last_known_lag_bytes", lag_against(contact_->report));
    }
  }
  if (!error_.empty()) other.set("error", error_);
  out.set("role", wire::site_role_name(informed_state())).set("generation", config_->state.generation);
  return out.set("streaming", streaming()).set("lag_bytes", lag).set("other", other);
}

void SiteLink::describe(wire::PgdbaStatus& out) const {
  if (!config_) return;
  out.site = wire::format_json_value(status(), JsonStyle::compact);
  if (standing() == ha::SiteStanding::superseded) {
    out.conditions.push_back(model::condition("site_superseded"));
    return;
  }
  const model::SiteReport own = own_role();
  const bool changing = own.stopped == own.state.primary();
  if (changing && own.paused && (own.writable || node_.believes_leader())) {
    out.conditions.push_back(model::condition("site_change_paused", own.stopped ? "promotion" : "demotion",
                                              own.writable ? ", and its primary still accepts writes" : ""));
  } else if (own.state.standby && !own.stopped && own.writable) {
    out.conditions.push_back(model::condition("site_demoting"));
  }
  if (!node_.believes_leader()) return;
  if (!changing && !own.writable && reachable() && !config_->state.primary() && !contact_->report.state.primary()) {
    out.conditions.push_back(model::condition(
        "no_primary_site", contact_->report.stopped
                               ? "neither site accepts writes; on one of them, run: pgdba cluster promote"
                               : "the other site may accept writes; its status shows the reason"));
  } else if (loop_.now() >= healthy_at_ + kSiteWarningDelay) {
    if (!reachable()) out.conditions.push_back(model::condition("site_unreachable", error_));
    if (reachable() && config_->state.primary()) out.conditions.push_back(model::condition("site_not_streaming"));
  }
}

std::vector<wire::OwnMetric> SiteLink::with_metrics(std::vector<wire::OwnMetric> metrics) const {
  if (!config_) return metrics;
  const wire::JsonValue site = status();
  metrics.push_back(wire::valued(wire::own_metric("pgdba_site_role"), "1", site.text("role")));
  metrics.push_back(wire::valued(wire::own_metric("pgdba_site_reachable"), reachable() ? "1" : "0"));
  if (!node_.believes_leader()) return metrics;
  metrics.push_back(wire::valued(wire::own_metric("pgdba_site_streaming"), streaming() ? "1" : "0"));
  if (const auto lag = site["lag_bytes"].as_integer())
    metrics.push_back(wire::valued(wire::own_metric("pgdba_site_lag_bytes"), std::to_string(*lag)));
  return metrics;
}

}  // namespace pgdba::agent
