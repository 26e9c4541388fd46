// A cluster of `pgdba up --docker`: the containers of a Compose project.
#pragma once

#include "deploy/common/local_deployment.h"

namespace pgdba::deploy {

class ComposeDeployment final : public LocalDeployment {
 public:
  using LocalDeployment::LocalDeployment;
  std::vector<std::string> services() const;

  FullSight quick_status(Rest& rest, Duration timeout) const override { return query_members(rest, timeout, {}); }
  FullSight status(Rest& rest, Duration timeout) const override;
  Hints hints(const std::string& service) const override;
  Outcome<PsqlLaunch> psql(Context& context) const override;
  Outcome<PasswordStore> password_store() const override;
  Outcome<std::shared_ptr<PasswordHosts>> password_hosts() const override;
  Outcome<std::vector<std::string>> log_sources(const std::vector<std::string>& wanted) const override;
  Outcome<void> read_logs(const LogsOptions& options, const LogSink& sink) const override;
  std::optional<CapturedLog> capture_log() const override;
  Outcome<std::unique_ptr<ServiceControl>> control(Context& context, Verb verb, double timeout_s) const override;
  Done down(Context& context, const DownOptions& options) const override;
  BackupEnvironment backup_environment() const override;
  Outcome<backup::Restored> restore_as_new(Context& context, RestoreRequest request) const override;
};

Done up_docker(Context& context, const UpOptions& options);

}  // namespace pgdba::deploy
