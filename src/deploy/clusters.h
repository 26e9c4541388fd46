// Finds, lists, creates and removes the clusters that are known on this machine.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "deploy/deployment.h"

namespace pgdba::deploy {

// By --name or --patroni-url. Without either, the only cluster, or the one that this server belongs to.
Outcome<std::shared_ptr<Deployment>> find_deployment(const Context& context, const TargetOptions& options);
// Calls Context::on_select, as find_deployment() does. The cluster need not exist.
Selection select_cluster(const Context& context, const std::string& name);
void select_server_cluster(const Context& context, const std::string& name);  // empty: the only one of this server
// The user that root acts as for the cluster or repository in this directory.
Outcome<os::Identity> identity_at(const std::string& root);

struct ClusterListing {
  std::string name, kind, scope;
  bool managed = false;
  std::string location;
  std::optional<std::string> data_dir, compose_dir;
  std::vector<std::string> endpoints;
  std::optional<WallTime> added;
};
Outcome<std::vector<ClusterListing>> list_clusters(const Context& context);

Done up(Context& context, const UpOptions& options);
Done down(Context& context, const DownOptions& options);
Done connect(Context& context, const ConnectOptions& options);
Done forget(Context& context, const std::string& name);

}  // namespace pgdba::deploy
