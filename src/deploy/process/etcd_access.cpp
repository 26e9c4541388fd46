// What `up` and doctor recommend about the access to a local cluster's etcd.
#include <fmt/format.h>
#include <pwd.h>

#include <cstdlib>

#include "deploy/common/etcd_tls.h"
#include "deploy/process/process_deployment.h"

namespace pgdba::deploy {

namespace {

// The user who ran sudo already controls the cluster.
bool has_other_login_users(uid_t owner) {
  constexpr uid_t kFirstRegularUid = 1000, kOverflowUid = 65534;
  const char* sudo_uid = std::getenv("SUDO_UID");
  bool found = false;
  ::setpwent();
  while (const passwd* user = found ? nullptr : ::getpwent()) {
    if (user->pw_uid < kFirstRegularUid || user->pw_uid == kOverflowUid || user->pw_uid == owner) continue;
    if (sudo_uid != nullptr && std::to_string(user->pw_uid) == sudo_uid) continue;
    const std::string_view shell = user->pw_shell != nullptr ? user->pw_shell : "";
    found = !shell.ends_with("/nologin") && !shell.ends_with("/false");
  }
  ::endpwent();
  return found;
}

}  // namespace

std::optional<Recommendation> ProcessDeployment::check_etcd_access() const {
  const std::string up = "pgdba up --name " + cluster().name;
  if (!cluster().secure_etcd) {
    if (!has_other_login_users(identity().uid)) return std::nullopt;
    return Recommendation{"other users of this machine can write to etcd", up + " --secure-etcd"};
  }
  const Duration validity = etcd_certificate_validity(cluster());
  if (validity <= Duration::zero()) return Recommendation{"the certificate of etcd is expired or unreadable", up, true};
  if (validity > 24h * 180) return std::nullopt;
  return Recommendation{fmt::format("the certificate of etcd expires in {} days", validity / 24h),
                        fmt::format("pgdba down --name {} && {}", cluster().name, up), true};
}

}  // namespace pgdba::deploy
