// The REST requests of `pgdba cluster upgrade`. They follow the protocol of backup jobs (agent/backups.h).
#pragma once

#include "agent/upgrade/upgrade_driver.h"
#include "net/http_server.h"
#include "wire/upgrade_jobs.h"

namespace pgdba::agent {

class UpgradeApi {
 public:
  UpgradeApi(net::Loop& loop, rest::Node& node, LocalPg& local, UpgradeDriver& driver)
      : loop_(loop), node_(node), local_(local), driver_(driver) {}

  static bool takes(const net::Request& request) { return request.target.starts_with(wire::kUpgradePath); }
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

 private:
  using Report = wire::jobs::Report;
  // A process that has started, or a change of the record, or neither.
  struct Action {
    std::optional<std::string> job_id{};
    std::optional<ha::UpgradeWrite> write{};
  };

  Task<Result<Report>> perform(wire::JsonValue json);
  Result<Action> act(const wire::jobs::CheckUpgrade& order);
  Result<Action> act(const wire::jobs::PrepareUpgrade& order);
  Result<Action> act(const wire::jobs::DropStanza& order);
  Result<Action> act(const wire::jobs::Analyze& order);
  Result<Action> act(const wire::jobs::Rehearse& order);
  Result<Action> act(const wire::jobs::SavePasswords& order);
  Result<Action> act(const wire::jobs::RestorePasswords& order);
  Result<Action> act(const wire::jobs::ReadUpgrade& order);
  Result<Action> act(const wire::jobs::StartUpgrade& order);
  Result<Action> act(const wire::jobs::CompleteUpgrade& order);
  Result<Action> act(const wire::jobs::FinishUpgrade& order);
  Result<Action> act(const wire::jobs::RollBack& order);
  Result<Action> act(const wire::jobs::CancelRollback& order);
  Result<Action> start_job(wire::JsonValue order, const PlannedSettings& planned = {});
  [[nodiscard]] Result<void> check_cluster() const;
  [[nodiscard]] Result<void> check_old_data(const std::string& id) const;
  [[nodiscard]] bool is_in(const std::string& id, model::Upgrade::Phase phase) const;
  // The record, if it is that of a committed upgrade with this ID.
  [[nodiscard]] Result<model::Upgrade> committed(const std::string& id) const;

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  UpgradeDriver& driver_;
  std::shared_ptr<BackupJob> job_;  // a new one replaces it
  std::string job_id_;
};

}  // namespace pgdba::agent
