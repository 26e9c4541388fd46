// The options of the commands that find, create and stop clusters.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

namespace pgdba::deploy {

class Deployment;
struct FullSight;
// Receives the status of a cluster that has started and acknowledged a write.
using OnReady = std::function<void(const Deployment&, const FullSight&)>;

struct TargetOptions {
  std::string name;         // --name
  std::string patroni_url;  // --patroni-url URL[,URL…]
  std::string cacert;       // --cacert
};

struct UpOptions {
  std::string name = "local-ha";
  std::optional<int> nodes;
  std::string data_dir;
  std::string pg_bin_dir;
  std::optional<int> port_offset;
  std::string profile;  // empty: fast, or what the cluster has
  double timeout_s = 90;
  bool monitoring = false;   // Prometheus beside it, from now on
  bool secure_etcd = false;  // convert etcd to TLS even if the cluster is running
  bool docker = false;       // the compose project instead of processes
  std::string compose_dir;   // empty: deployments/docker of this program's own tree
  OnReady on_ready;
};

struct DownOptions {
  TargetOptions target;
  bool purge = false;
  std::string delete_volume;  // with `purge`: the backup volume of containers, which is otherwise kept
  double timeout_s = 60;      // for one node to stop by itself; then it is killed
};

struct LogsOptions {
  TargetOptions target;
  std::vector<std::string> sources;  // members, "etcd", "etcd1", "supervisor"; none: all
  bool follow = false;
  int lines = 200;  // of each source at the start; 0: all
};

struct ConnectOptions {
  std::string name;
  std::string patroni_url;
  std::string pg_host;
  int pg_port = 0;
  std::string cacert;
  bool replace = false;
  double timeout_s = 5;
};

}  // namespace pgdba::deploy
