// The checks before an action that can interrupt clients or lose data. The command line calls them, also for Patroni
// clusters, and an agent calls them for the web page. The members make their own decision afterwards.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "model/condition.h"
#include "wire/sight.h"

namespace pgdba::wire {

// POST {"action", "member"} returns {"refusals", "warnings"}, and changes nothing.
inline constexpr std::string_view kActionCheck = "/pgdba/check";

inline constexpr std::string_view kDatabasesQuery =
    "SELECT datname AS name FROM pg_database WHERE datname <> 'template0' AND datconnlimit <> -2 "
    "ORDER BY NOT datallowconn, 1";
inline constexpr std::string_view kUnloggedTablesQuery =
    "SELECT oid::regclass AS name FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r' ORDER BY oid";
inline constexpr size_t kUnloggedTablesShown = 5;

struct Action {
  enum class Kind { switchover, failover, restart, reinitialize, pause, resume };
  Kind kind = Kind::switchover;
  std::vector<std::string> members{};  // of a switchover or failover: the candidate, or none for the best one
  bool force = false;                  // failover: accept data loss; reinitialize: also a standby leader

  // What the caller has looked up, because the status does not contain it.
  std::optional<Result<std::vector<std::string>>> unlogged_tables{};  // on the leader, as DATABASE.TABLE
  bool etcd_is_reachable = false;                                     // known to be, by the members
  std::vector<std::string> setting_errors{};                          // with which the members would not start

  bool allows_slot_loss = false;  // switchover: also to a member without a copy of a protected logical slot
};
std::optional<Action::Kind> parse_action_kind(std::string_view text);

struct ActionVerdict {
  model::Conditions refusals;
  model::Conditions warnings;  // empty if it is refused
};
ActionVerdict check_action(const Sight& status, const Action& action);

// Whether a switchover has to wait until its candidate, or any possible one, has a copy of each protected logical slot.
bool awaits_slot_copy(const Sight& status, const Action& action);
// The logical slots and subscriptions that the leader reports.
LogicalReplication logical_replication_of(const Sight& status);
// Whether the caller has to look up Action::unlogged_tables.
bool empties_unlogged_tables(const Sight& status, const Action& action);
// Whether the member runs as a primary without the leader lock, which is possible while the cluster is paused.
bool is_unlocked_primary(const Sight& status, const MemberSight& member);
// Whether the member accepts clients as the leader, or replicates.
bool is_in_service(const Sight& status, const std::string& name);

}  // namespace pgdba::wire
