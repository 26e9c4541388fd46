// What a server does by itself about its certificates, long before they end.
//
// A server's new certificate is for the key that it has (certificates.h). Who has the authority's key signs its own;
// others ask a server that has it, and show their present certificate. Programs take the new file for their next
// connection; only PostgreSQL and the pooler have to be told. The authority renews its certificate with its key, too.
// The first one to do so puts it into etcd, from where everybody takes it. etcd's members read it only when they start,
// so they are restarted, one at a time and only while all are well.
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

class Renewal {
 public:
  Renewal(net::Loop& loop, dcs::Store& store) : loop_(loop), store_(store) {}

  // Takes every step that is due now. What fails is logged once, and tried again by the next call.
  Task<void> look(NodeFile node);

 private:
  Task<Result<void>> renew_own(const NodeFile& node);
  Task<Result<void>> follow_authority(const NodeFile& node);
  Task<Result<void>> restart_etcd(const NodeFile& node);
  Task<Result<void>> restart_alone(const NodeFile& node);

  net::Loop& loop_;
  dcs::Store& store_;
  std::optional<net::TlsFiles> postgres_has_, pooler_has_;  // none: unknown, so they are told once
  std::string problem_;
};

}  // namespace pgdba::deploy
