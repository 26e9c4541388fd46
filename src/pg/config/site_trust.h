// The CA certificates with which replication and pg_rewind verify servers once a cluster has a second site.
// etcd and the REST API never trust the other site's CA.
#pragma once

#include "os/files.h"
#include "pg/settings.h"

namespace pgdba::pg {

inline std::string site_trust_file(const Layout& layout) {
  return layout.in_state("both-sites.crt");
}

inline void use_site_trust(Settings& settings) {
  const std::string file = site_trust_file(settings.layout);
  if (os::exists(file)) settings.replication.options["sslrootcert"] = settings.rewind.options["sslrootcert"] = file;
}

}  // namespace pgdba::pg
