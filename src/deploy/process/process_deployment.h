// A cluster of `pgdba up`: processes on this machine, run by pgdba's supervisor.
#pragma once

#include "deploy/common/local_deployment.h"

namespace pgdba::deploy {

class ProcessDeployment final : public LocalDeployment {
 public:
  using LocalDeployment::LocalDeployment;

  FullSight status(Rest& rest, Duration timeout) const override;
  Hints hints(const std::string& service) const override;
  LocalFiles files() const override;
  std::optional<Recommendation> check_etcd_access() const override;
  Outcome<PsqlLaunch> psql(Context& context) const override;
  Outcome<PasswordStore> password_store() const override;
  Outcome<std::shared_ptr<PasswordHosts>> password_hosts() const override;
  Outcome<std::vector<std::string>> log_sources(const std::vector<std::string>& wanted) const override;
  Outcome<void> read_logs(const LogsOptions& options, const LogSink& sink) const override;
  Outcome<std::unique_ptr<ServiceControl>> control(Context& context, Verb verb, double timeout_s) const override;
  ProgramSurvey survey_services(net::Loop& loop, const Sight& status, Duration timeout) const override;
  Done down(Context& context, const DownOptions& options) const override;
  Outcome<std::string> resolve_repository(const std::string& directory) const override;
  Outcome<void> create_repository(const std::string& directory) const override;
  Outcome<backup::Restored> restore_as_new(Context& context, RestoreRequest request) const override;

  // Stops everything as down() does. The caller holds the lock and acts as the cluster's user.
  Outcome<void> stop_services(Context& context) const;
};

Done up_processes(Context& context, const UpOptions& options);
// `down --purge` of a registered cluster without files. In any other case it returns `not_found`.
Done forget_unmade(Context& context, const DownOptions& options, const Failure& not_found);
bool has_unfinished_restore(const std::string& root);
Done purge_unfinished_restore(Context& context, const std::string& root);

}  // namespace pgdba::deploy
