// Renews this server's certificates automatically, long before they expire, and when the service names change.
//
// A server's new certificate is issued for its existing key (certificates.h). A server with the authority's key signs
// its own; the others request one from such a server and authenticate with their current certificate. Programs use the
// new file for their next connection; only PostgreSQL and the pooler need a reload. The authority's certificate is also
// renewed with the same key. The first server to do so stores it in etcd, from where the others fetch it. etcd members
// read it only at startup, so they are restarted one at a time, and only while all are healthy.
#pragma once

#include <optional>
#include <string>

#include "dcs/store.h"
#include "deploy/server/node_file.h"
#include "net/loop.h"
#include "net/tls_files.h"

namespace pgdba::deploy {

// Signs a certificate for this server, or requests one from a server that has the CA key.
Task<Result<std::string>> new_certificate(net::Loop& loop, const NodeFile& node, std::string public_key);
// The certificate will expire, or its names differ from this host's copy of the service names.
bool needs_renewal(const NodeFile& node, WallTime now);
// An issuer of release 1.0.0 omits the additional names. Its certificate is installed only to prevent an expiry.
Result<void> install_renewed(const NodeFile& node, Result<std::string> certificate, WallTime now);

class Renewal {
 public:
  Renewal(net::Loop& loop, dcs::Store& store) : loop_(loop), store_(store) {}

  // Performs every step that is due. A failure is logged once, and the next call retries.
  Task<void> look(NodeFile node);

 private:
  Task<Result<void>> renew_own(const NodeFile& node);
  Task<Result<void>> follow_service_names(const NodeFile& node);
  Task<Result<void>> follow_authority(const NodeFile& node);
  Task<Result<void>> restart_etcd(const NodeFile& node);
  Task<Result<void>> restart_alone(const NodeFile& node);

  net::Loop& loop_;
  dcs::Store& store_;
  std::optional<net::TlsFiles> postgres_has_, pooler_has_;  // nullopt: unknown, so they are reloaded once
  std::string problem_;
};

}  // namespace pgdba::deploy
