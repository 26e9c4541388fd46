// The state of one client's session that outlives its transactions.
//
// Invariant: unless the client is pinned, this is all that another server needs to continue the session.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "pool/prepared/statements.h"
#include "pool/session/parameters.h"
#include "pool/session/session_objects.h"
#include "pool/settings.h"
#include "pool/sql/traces.h"

namespace pgdba::pool {

// The progress of a login's checks, which can continue after the client has been admitted.
struct Greeting {
  bool unproved = false;          // no server has accepted the startup parameters yet
  bool unchecked = false;         // LoginChecks has to run before the first statement
  bool has_read_catalog = false;  // CatalogReader::reads_for_login() has run
  uint32_t version = 0;           // of the pool's ParameterStatus values that the client has received
  uint64_t checked_by = 0;        // the id of the server whose running check covers this login
  std::vector<Setting> packet;    // until that check: the startup parameters in their order and spelling
};

// Tells a role from a later one of the same name. OIDs are comparable only within one database cluster.
struct RoleIdentity {
  uint32_t oid = 0;  // 0: not known
  uint32_t cluster = 0;
  [[nodiscard]] bool contradicts(const RoleIdentity& other) const {
    return oid != other.oid && oid != 0 && other.oid != 0 && cluster == other.cluster;
  }
};

struct Session {
  Tracking tracking = Tracking::off;
  RoleIdentity role;
  Greeting greeting;

  // Settings (session_settings.h).
  Parameters parameters;
  Parameters startup;              // of the startup packet; RESET returns to these
  Parameters before_call;          // before the first statement of the transaction that may have reset them
  uint32_t unlisted = 0;           // counts the transactions that may have set custom parameters of unknown names
  bool sets_temp_buffers = false;  // in its next message

  // Prepared statements (statement_relay.h).
  std::unique_ptr<ClientStatements> statements;
  StatementRef unnamed;                     // kept while it may be bound on another server, or leaves traces
  std::unique_ptr<Traces> prepared_traces;  // what an EXECUTE may leave
  std::vector<std::string> server_names;    // statements that may exist on its pinned server under these names
  std::vector<std::string> outdated_names;  // those of them whose columns differ from what the client was told

  // Objects that cannot move to another server (session_tracker.h).
  uint32_t pins = 0;          // of traces.h; the client is pinned while any is set
  uint32_t signal_holds = 0;  // calls that may signal its server (backend_signals.h)
  int64_t pinned_at = 0;
  bool has_pin_slot = false;  // pin_slots.h

  // Transaction recovery (recovery.h).
  std::unique_ptr<SessionObjects> objects;  // of a pinned client
  uint32_t repeated_reads = 0;              // coming transactions that may have committed once, and must not write
  bool repeated = false;                    // the current transaction is a second attempt
  bool warned_of_mode = false;
  bool has_baseline = false;    // CatalogReader::reads_baseline() has run
  bool ignores_errors = false;  // its program runs the rest of a script after an error

  // Sequences (sequence_values.h).
  uint32_t draw = 0;            // draw_key() of its last statement that may have drawn from a sequence
  bool asks_sequences = false;  // it has called lastval() or currval()
};

}  // namespace pgdba::pool
