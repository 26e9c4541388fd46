// The files that `up` generates for each member, and the command lines of its processes. Pure text: what goes where is
// decided in cluster_file.h, the passwords come from secrets.h.
//
// patroni.yml is valid for Patroni as well. It and the pgpass files hold passwords: the caller writes them 0600.
#pragma once

#include <string>
#include <vector>

#include "deploy/common/cluster_file.h"
#include "deploy/common/secrets.h"
#include "deploy/config/generator.h"
#include "deploy/supervisor/supervised.h"

namespace pgdba::deploy {

CommonConfig common_config(const ClusterFile& cluster);
// `new_cluster`: no node has data, so nobody waits for one that does before a database is made.
std::string patroni_yaml(const ClusterFile& cluster, const ClusterFile::Node& node, const Secrets& secrets, bool new_cluster);

std::string passfile_field(const Secret& password);  // escaped
// libpq's password file: the superuser on every node and on the pooler's port.
std::string passfile_text(const ClusterFile& cluster, const Secrets& secrets);
// For `curl -K FILE`: the credentials of the REST API.
std::string curl_config_text(const Secrets& secrets);

Spec etcd_spec(const ClusterFile& cluster, const ClusterFile::Etcd& member);
Spec agent_spec(const ClusterFile& cluster, const ClusterFile::Node& node);

// Writes all files and folders except the specs: repeatable, nothing that exists is lost. Passwords that are missing
// are made.
Result<void> write_node_files(const ClusterFile& cluster);
// Each node's patroni.yml alone. For a new cluster it says `delay: 0`, so it has to be written again once there is
// data: a node that was emptied then waits for those that have some, even when etcd has lost the cluster.
Result<void> write_patroni_files(const ClusterFile& cluster);
// Hands these processes (nodes, etcd members) to the supervisor, which starts each as soon as its spec is there.
Result<void> write_specs(const ClusterFile& cluster, const std::vector<std::string>& names);

}  // namespace pgdba::deploy
