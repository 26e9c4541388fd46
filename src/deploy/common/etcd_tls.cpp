#include "deploy/common/etcd_tls.h"

#include "net/certificates.h"
#include "net/tls_files.h"
#include "os/clock.h"
#include "os/durable.h"

namespace pgdba::deploy {

CommonConfig::Tls etcd_tls_files(const ClusterFile& cluster) {
  const std::string directory = cluster.root + "/tls";
  return {directory + "/etcd-ca.crt", directory + "/etcd.crt", directory + "/etcd.key"};
}

std::shared_ptr<net::TlsContext> etcd_tls_context(const ClusterFile& cluster) {
  if (!cluster.secure_etcd) return nullptr;
  const auto files = etcd_tls_files(cluster);
  net::TlsClientOptions options;
  options.ca_file = files.ca;
  options.cert_file = files.certificate;
  options.key_file = files.key;
  return net::TlsContext::client(options).value_or(nullptr);
}

Duration etcd_certificate_validity(const ClusterFile& cluster) {
  const auto context = etcd_tls_context(cluster);
  if (!context) return Duration::zero();
  const WallTime now = os::wall_now();
  return net::ends_of(*context).certificate.value_or(now) - now;
}

Result<void> create_etcd_certificate(const ClusterFile& cluster) {
  const auto authority = net::make_authority(cluster.name);
  if (!authority) return std::unexpected(authority.error());
  const auto keys = net::make_key_pair();
  if (!keys) return std::unexpected(keys.error());
  const auto certificate = net::sign_server(*authority, keys->public_key, "etcd", "127.0.0.1", net::kAuthorityDays);
  if (!certificate) return std::unexpected(certificate.error());
  const auto files = etcd_tls_files(cluster);
  // The certificate is removed first and written last, so an incomplete set of files never loads.
  auto done = os::make_private_folder(os::folder_of(files.key));
  if (done) done = os::remove_durably(files.certificate);
  if (done) done = os::write_atomic(files.ca, authority->certificate);
  if (done) done = os::write_atomic(files.key, keys->private_key.reveal());
  if (done) done = os::write_atomic(files.certificate, *certificate);
  return done;
}

}  // namespace pgdba::deploy
