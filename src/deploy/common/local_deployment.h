// What processes and containers share: a cluster.json, a passfile, and members on ports of 127.0.0.1.
#pragma once

#include <set>

#include "deploy/common/cluster_file.h"
#include "deploy/deployment.h"
#include "os/files.h"

namespace pgdba::deploy {

class LocalDeployment : public Deployment {
 public:
  LocalDeployment(ClusterFile cluster, os::Identity identity);
  const ClusterFile& cluster() const { return cluster_; }
  // For polling: it may omit the state of the services.
  virtual FullSight quick_status(Rest& rest, Duration timeout) const { return status(rest, timeout); }

  Hints hints(const std::string& service) const override;
  LocalFiles files() const override;
  Urls urls(const Sight& status) const override;
  Outcome<Connections> connections() const override;
  ConnectionInfo member_connection(const Sight& status, size_t index) const override;
  BackupEnvironment backup_environment() const override;

 protected:
  FullSight query_members(Rest& rest, Duration timeout, std::optional<MachineSight> machine) const;
  static void add_service_problems(FullSight& full);
  // `unknown` starts the message about a name that is not in `all`. "etcd" selects all etcd members.
  Outcome<std::vector<std::string>> select_services(const std::vector<std::string>& all,
                                                    const std::vector<std::string>& wanted, const char* unknown) const;

 private:
  ClusterFile cluster_;
};

net::PgTarget superuser_at(const ClusterFile& cluster, uint16_t port);
// Serializes the commands that change the cluster in this directory.
Outcome<os::FileLock> lock_cluster(const Progress& progress, const std::string& root, Duration timeout);
std::set<uint16_t> registered_ports(const client::Registry& registry);  // includes those of stopped clusters
bool several_known(const Context& context);  // if so, a suggested command must name its cluster

}  // namespace pgdba::deploy
