// The certificate that protects the etcd of a local cluster. etcd and all its clients run as one user and share it.
// The key of its authority is never stored, so renewal replaces all files.
#pragma once

#include <memory>

#include "deploy/common/cluster_file.h"
#include "deploy/config/generator.h"
#include "net/tls.h"

namespace pgdba::deploy {

CommonConfig::Tls etcd_tls_files(const ClusterFile& cluster);
// Null if the cluster's etcd does not use TLS, or if the files cannot be loaded.
std::shared_ptr<net::TlsContext> etcd_tls_context(const ClusterFile& cluster);
// Negative after the expiry, and zero if the files cannot be loaded.
Duration etcd_certificate_validity(const ClusterFile& cluster);
// The cluster must be stopped, because etcd reads the authority's certificate only at startup.
Result<void> create_etcd_certificate(const ClusterFile& cluster);

}  // namespace pgdba::deploy
