// A cluster of `pgdba node`, seen from one of its servers. The files and services of this server are accessible;
// the other members are reached like those of an external cluster.
#pragma once

#include "deploy/external/external_deployment.h"
#include "deploy/server/node_file.h"

namespace pgdba::deploy {

class ServerDeployment final : public ExternalDeployment {
 public:
  ServerDeployment(NodeFile node, ExternalDeployment remote)
      : ExternalDeployment(std::move(remote)), node_(std::move(node)) {}

  void check_etcd(Context& context, FullSight& full, Duration timeout) const override;
  void check_poolers(Context& context, Sight& status, Duration timeout) const override;
  Hints hints(const std::string& service) const override;
  LocalFiles files() const override;
  std::vector<CertificateExpiry> certificates(Context& context) const override;
  Outcome<Connections> connections() const override;
  size_t pooler_count() const override;
  DnsNames dns_names() const override { return node_.dns_names(); }
  Outcome<PsqlLaunch> psql(Context& context) const override;
  Outcome<void> check_not_a_copy(net::Loop& loop) const override;
  ConnectionInfo member_connection(const Sight& status, size_t index) const override;
  Outcome<PasswordStore> password_store() const override;
  Outcome<std::shared_ptr<PasswordHosts>> password_hosts() const override;
  Outcome<std::vector<std::string>> log_sources(const std::vector<std::string>& wanted) const override;
  Outcome<void> read_logs(const LogsOptions& options, const LogSink& sink) const override;
  std::optional<CapturedLog> capture_log() const override;
  Outcome<std::unique_ptr<ServiceControl>> control(Context& context, Verb verb, double timeout_s) const override;
  ProgramSurvey survey_services(net::Loop& loop, const Sight& status, Duration timeout) const override;
  Done down(Context& context, const DownOptions& options) const override;
  Outcome<void> check_repository(const std::string& directory) const override;

  // Commands call the agent's service by the name of its member.
  std::vector<std::string> service_names() const;  // in start order
  std::string service_of(const std::string& name) const { return name == node_.self.name ? "agent" : name; }
  std::string unit_of(const std::string& name) const;
  // Refuses the name of another server, and says where to run `command` instead.
  Outcome<std::string> resolve_service(const std::string& name, const char* command) const;

 private:
  Outcome<os::Identity> owner() const;

  NodeFile node_;
};

}  // namespace pgdba::deploy
