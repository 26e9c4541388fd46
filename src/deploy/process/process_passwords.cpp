// Password rotation in a cluster of `pgdba up`, whose members share one secrets directory.
#include <csignal>

#include "deploy/common/rotation_files.h"
#include "deploy/config/monitoring.h"
#include "deploy/config/node_files.h"
#include "deploy/config/pooler_files.h"
#include "deploy/password_hosts.h"
#include "deploy/process/process_deployment.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

class ProcessPasswordHosts final : public PasswordHosts {
 public:
  explicit ProcessPasswordHosts(const ClusterFile& cluster) : cluster_(cluster), supervised_(cluster.supervised()) {}

  Result<std::vector<PasswordHost>> survey() override {
    if (!supervised_.running(kPooler)) return std::vector<PasswordHost>();
    PasswordHost host;
    host.name = "this machine";
    host.step = os::read_file(cluster_.pooler_folder() + wire::kPoolerRotationFile).value_or("");
    host.pooler = superuser_at(cluster_, cluster_.pooler_port);
    return std::vector{host};
  }

  Result<void> publish(const wire::PasswordRotation& rotation, const std::string& previous_step) override {
    const auto lock = os::FileLock::take(cluster_.root + "/lock", 30s);
    if (!lock) return std::unexpected(lock.error());
    if (auto same = expect_rotation_step(cluster_.secrets(), previous_step); !same) return same;
    return store_rotation(cluster_.secrets(), rotation, {}, [&] {
      if (!rotation.in_progress()) restart_exporters();
      return write_node_files(cluster_);
    });
  }

 private:
  // They read their password only at startup.
  void restart_exporters() const {
    for (const auto& member : cluster_.nodes) {
      if (const auto process = supervised_.running(exporter_name(member))) os::send_signal(*process, SIGTERM);
    }
  }

  ClusterFile cluster_;
  Supervised supervised_;
};

}  // namespace

Outcome<std::shared_ptr<PasswordHosts>> ProcessDeployment::password_hosts() const {
  return std::make_shared<ProcessPasswordHosts>(cluster());
}

}  // namespace pgdba::deploy
