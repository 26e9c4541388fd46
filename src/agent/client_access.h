// Applies the cluster's access rules (conf/access_rules.h) to a member whose patroni.yml was generated.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "agent/rest/api.h"
#include "agent/rest/node.h"
#include "conf/access_rules.h"
#include "conf/file_profile.h"
#include "dcs/store.h"
#include "net/http_server.h"
#include "pg/settings.h"
#include "wire/access_settings.h"

namespace pgdba::agent {

class ClientAccess {
 public:
  // `prefix`: of the cluster's keys in `store`.
  ClientAccess(net::Loop& loop, rest::Node& node, dcs::Store& store, std::string prefix,
               const std::string& settings_file);

  [[nodiscard]] bool generated() const { return profile_.generated; }
  [[nodiscard]] rest::ApiAccess api_access() const;

  // The servers of `pgdba node` are taken from both sources: a pooler outlives the member key of its server, and a
  // server that joins has a member key before node.json lists it.
  bool update_members(const model::ClusterView& view);  // true if the addresses changed
  Task<void> reload_servers();

  // Sets pg_hba and pg_ident of `inputs`. Returns a message for each setting that cannot be applied.
  std::vector<std::string> apply(std::string_view config_json, pg::FileInputs& inputs) const;

  static bool takes(const net::Request& request) {
    return request.method == "POST" && request.target == wire::kAccessStatus;
  }
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

 private:
  void set_hosts(const std::string& node_json);
  [[nodiscard]] std::vector<std::string> internal_rules(const conf::Hba& hba, wire::RequireTls require_tls) const;

  net::Loop& loop_;
  rest::Node& node_;
  dcs::Store& store_;
  std::string prefix_, node_file_;
  conf::FileProfile profile_;
  std::set<std::string> servers_, members_, pooler_hosts_;  // in CIDR notation
};

}  // namespace pgdba::agent
