// Turns a copy of a member's data directory into data for another cluster. Blocking; call it as the owner of the data.
//
// Invariant: the copy never acts for its former cluster. It is not writable before its subscriptions are disabled and
// its archive settings are gone. A marker in the data directory exists from the first change of separate() to its last;
// no agent starts while it exists, and every step can be repeated.
#pragma once

#include <optional>
#include <string>

#include "base/error.h"
#include "net/loop.h"
#include "net/process.h"
#include "pg/layout.h"
#include "pg/server/install.h"

namespace pgdba::pg {

// The scope of the cluster that the data belongs to, in the data directory (agent/cluster_record.h).
inline std::string scope_file(const Layout& layout) {
  return layout.in_data("pgdba.scope");
}
inline std::string dynamic_config_file(const Layout& layout) {
  return layout.in_data("patroni.dynamic.json");
}
// Contains the agent's files from the former cluster, including its backup keys.
inline std::string former_state(const Layout& layout) {
  return layout.in_state("former");
}
bool is_being_separated(const Layout& layout);

// Fails if PostgreSQL runs on this data, or if it shares a tablespace or WAL directory with a running server or with
// the data directory `original`, which can be empty.
Result<void> check_unused(const Layout& layout, const std::string& original);

// Removes the former cluster's configuration, records and slots. The data stays that of a standby, and does not vote
// before a leader has confirmed it (W9). The recorded scope is removed last.
Result<void> forget_cluster(const Layout& layout);

struct Separation {
  Layout layout;
  Install install;
  std::string default_config = "{}";  // the dynamic configuration, if the data directory has none
  std::optional<net::RunAs> run_as{};
};
// Fails if separate() could not start PostgreSQL. Changes nothing.
Result<void> check_separation(net::Loop& loop, const Separation& separation);
// Leaves a stopped primary on a new timeline, which an agent adopts like any existing server (newcomer.h).
Result<void> separate(net::Loop& loop, const Separation& separation);

}  // namespace pgdba::pg
