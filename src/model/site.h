// Two sites: a cluster and its standby cluster, each with its own etcd.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/lsn.h"

namespace pgdba::model {

// The role of a site, as stored in its dynamic configuration.
struct SiteState {
  bool first = false;            // it issued the token
  int64_t generation = 0;        // of its latest promotion; 0: it was never promoted
  int64_t other_generation = 0;  // the highest that the other site is known to have reached
  bool standby = false;          // `standby_cluster` is set
  bool superseded = false;       // this and the positions are those of SiteLink
  bool promoting = false;        // a planned promotion is checking the other site
  Lsn required_lsn;
  Lsn saved_lsn;

  [[nodiscard]] bool primary() const { return !standby && !superseded; }
  bool operator==(const SiteState&) const = default;
};

struct SiteAddress {
  std::string cluster;
  std::vector<std::string> hosts;  // its data servers
  std::string authority;           // its CA certificate
  bool operator==(const SiteAddress&) const = default;
};

// The section `pgdba_site`.
struct SiteConfig {
  std::string link;  // an identifier that both sites share
  SiteState state;
  SiteAddress other;
  bool operator==(const SiteConfig&) const = default;
};

// The part of a server's WAL that is on one timeline.
struct WalSpan {
  uint32_t timeline = 0;
  std::string mark;  // empty: unknown
  Lsn end;
  bool operator==(const WalSpan&) const = default;
};
using WalPath = std::vector<WalSpan>;  // oldest first; empty: unknown

// What one member reports about its site.
struct SiteReport {
  std::string link;
  SiteState state;
  SiteAddress address;
  std::string member;
  bool leader = false;
  bool confirmed = false;  // a quorum read after the request showed that the state and the term are current
  bool stopped = false;    // the site is in a standby term, so it has no primary
  bool serving = false;    // this member accepts clients in the role of that term
  bool streaming = false;
  bool successor = false;  // another member has data and can lead; not sent to the other site
  bool writable = false;   // this member's server may be a primary; if so, the other site is not sent `stopped`
  bool paused = false;     // not sent to the other site
  Lsn demoted_at;          // see TermRecord
  WalPath wal;
  bool operator==(const SiteReport&) const = default;
};

}  // namespace pgdba::model
