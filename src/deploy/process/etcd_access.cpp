// What `up` and doctor recommend about the access to a local cluster's etcd.
#include <fmt/format.h>

#include "deploy/common/etcd_tls.h"
#include "deploy/process/process_deployment.h"

namespace pgdba::deploy {

std::optional<Recommendation> ProcessDeployment::check_etcd_access() const {
  const std::string up = "pgdba up --name " + cluster().name;
  if (!cluster().secure_etcd)
    return Recommendation{"other users of this machine can write to etcd", up + " --secure-etcd"};
  const Duration validity = etcd_certificate_validity(cluster());
  if (validity <= Duration::zero()) return Recommendation{"the certificate of etcd is expired or unreadable", up, true};
  if (validity > 24h * 180) return std::nullopt;
  return Recommendation{fmt::format("the certificate of etcd expires in {} days", validity / 24h),
                        fmt::format("pgdba down --name {} && {}", cluster().name, up), true};
}

}  // namespace pgdba::deploy
