// Polls the agents of the other site, and keeps this site's record of it current.
//
// Invariant: a site only reads from the other one, over TLS that is verified with that site's CA. It holds no
// credential for the other site's etcd or REST API.
// Invariant (X5): a later promotion takes effect at once, and is stored both on this member's disk and in etcd.
#pragma once

#include <functional>
#include <map>

#include "agent/local_pg.h"
#include "agent/rest/node.h"
#include "ha/standby_cluster/site_roles.h"
#include "net/http_client.h"
#include "wire/json_value.h"

namespace pgdba::agent {

class SiteLink {
 public:
  struct Callbacks {
    std::function<void()> standing_changed, trust_changed;
  };
  SiteLink(net::Loop& loop, rest::Node& node, LocalPg& local, const std::string& settings_file, Callbacks callbacks);

  void configure(const std::string& config_json);
  Task<void> run();  // until cancelled

  [[nodiscard]] const std::optional<model::SiteConfig>& config() const { return config_; }
  [[nodiscard]] ha::SiteStanding standing() const;
  [[nodiscard]] model::SiteReport own_report() const;
  Task<void> load_history();  // own_report() has no WAL path on a new timeline until this has run
  Task<ha::OtherSite> query(bool confirm);
  // Errc::conflict: the configuration no longer has this revision.
  Task<Result<void>> store(wire::JsonValue patch, model::Revision revision);

  // site_status.cpp
  [[nodiscard]] wire::JsonValue status() const;
  void describe(wire::PgdbaStatus& out) const;
  [[nodiscard]] std::vector<wire::OwnMetric> with_metrics(std::vector<wire::OwnMetric> metrics) const;

 private:
  struct Round;
  struct Contact {
    model::SiteReport report;
    BootTime at;
    std::optional<uint64_t> lag;  // at that time
  };

  [[nodiscard]] model::SiteState informed_state() const;
  [[nodiscard]] model::SiteReport own_role() const;  // only `state`, `stopped`, `paused` and `writable`
  [[nodiscard]] std::optional<uint64_t> lag_against(const model::SiteReport& other) const;
  [[nodiscard]] bool reachable() const;
  [[nodiscard]] bool streaming() const;
  Task<void> refresh_files();
  Task<void> query_host(std::string host, std::shared_ptr<Round> round);
  Task<void> record_promotion();
  Task<void> update_config();

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  std::string directory_;  // of node.json and ca.crt
  Callbacks callbacks_;
  net::Event wake_;

  std::string config_json_;
  std::optional<model::SiteConfig> config_;
  model::SiteAddress address_;
  std::pair<uint64_t, uint32_t> history_of_;  // the postmaster's incarnation and the timeline
  std::map<uint32_t, Lsn> history_;

  std::string trusted_;  // the CA certificate that http_ uses
  std::shared_ptr<net::HttpClient> http_;
  std::string leader_host_;
  bool checked_ = false;
  int64_t promotion_ = 0;  // the highest generation in which the other site was seen as the primary site
  int64_t recorded_promotion_ = 0;
  std::optional<Contact> contact_;
  std::string error_;  // of the last query
  BootTime healthy_at_;
};

}  // namespace pgdba::agent
