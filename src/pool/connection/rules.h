// The pooler's promises as switches, all on. Only the simulator's mutation tests switch one off, to prove that its absence
// is noticed (as ha/rules.h does for the agent). No configuration sets them.
#pragma once

#include <optional>
#include <span>
#include <string_view>

namespace pgdba::pool {

struct Rules {
  bool newest_term_only = true;   // a server of an older term is closed and never lent
  bool fresh_view_only = true;    // nobody is lent on a view older than ttl/2
  bool supported_leader_only = true;  // under the replica lease, servers are assigned only while the leader confirms its support
  bool hold_in_switchover = true; // nobody is lent while a planned switchover drains
  bool owes_nothing = true;       // a server goes back only when every answer has come
  bool verify_first = true;       // what a new server says of itself, and answers, is looked at before it is lent
  bool waits_for_gate = true;     // a connection that is older than the promotion is not lent while the gate is closed
  bool verify_after_promotion = true;  // what a connection to the candidate has answered before it led counts for nothing
  bool standby_in_recovery = true;  // in a standby term, a server that has left recovery is not assigned
  bool doubt_is_said = true;      // a lost COMMIT is 08007, not 08006
  bool own_parameters = true;     // a server gets its client's parameters before the client's requests
  bool whole_messages = true;     // nothing of ours is said in the middle of a server's message
  bool id_before_commit = true;   // a commit is sent only after its transaction ID has arrived
  bool id_boundary = true;        // the status of an ID that a later start may have reused is not trusted
  bool replicated_commit = true;  // a recovered commit is reported only after the synchronous standbys have it
  bool proven_read = true;        // a commit without an ID is resolved only if the catalogs show that nothing can have written
  bool identical_results = true;  // a replayed transaction continues only if its results are the same
  bool replicated_changes = true;  // a logical consumer receives only changes that the synchronous standbys have
  bool sample_after_arrival = true;  // a read with max_staleness = 0 uses only a sample that was requested after it arrived
  bool sample_in_term = true;        // a sample counts only in its term, and while servers of the leader can be assigned
};

struct RuleName {
  std::string_view name;
  bool Rules::*flag;
};
std::span<const RuleName> rule_names();
// Nothing: no rule is called so.
std::optional<bool Rules::*> find_rule(std::string_view name);

}  // namespace pgdba::pool
