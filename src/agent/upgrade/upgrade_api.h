// The REST requests of `pgdba cluster upgrade`. They follow the protocol of backup jobs (agent/backups.h).
#pragma once

#include "agent/upgrade/upgrade_driver.h"
#include "net/http_server.h"
#include "wire/upgrade_json.h"

namespace pgdba::agent {

class UpgradeApi {
 public:
  UpgradeApi(net::Loop& loop, rest::Node& node, LocalPg& local, UpgradeDriver& driver)
      : loop_(loop), node_(node), local_(local), driver_(driver) {}

  static bool takes(const net::Request& request) { return request.target.starts_with(wire::kUpgradePath); }
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

 private:
  Task<Result<wire::JsonValue>> perform(wire::JsonValue order);
  wire::JsonValue state(const wire::JsonValue& order);
  Result<wire::JsonValue> start_job(wire::JsonValue order);
  [[nodiscard]] Result<void> check_cluster() const;
  [[nodiscard]] Result<ha::UpgradeWrite> announcement(const wire::JsonValue& order) const;
  [[nodiscard]] Result<ha::UpgradeWrite> amendment(const wire::JsonValue& order) const;

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  UpgradeDriver& driver_;
  std::shared_ptr<BackupJob> job_;  // a new one replaces it
  std::string job_id_;
};

}  // namespace pgdba::agent
