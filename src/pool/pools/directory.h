// Who may come in, how they prove it, and where they are led: what the core's login asks. The shell answers from
// pgbouncer.ini, userlist.txt, the HBA file and auth_query.
//
// Invariant: nothing here reaches the client before its authentication is over, so that no answer tells whether a user or a
// database exists.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/secret.h"
#include "pool/pools/connections.h"
#include "wire/scram.h"

namespace pgdba::pool {

enum class Method : uint8_t {
  any,       // no proof, the name is not looked at
  trust,     // no proof, but the user has to be known
  password,  // clear text
  md5,       // or SCRAM where that is what is stored
  scram,
  external,  // a certificate or the socket's peer: the directory has checked it, and the user has to be known
  outside,   // clear text, and somebody else says whether it is right (PAM, LDAP)
  reject,    // the rules say no
  none,      // no rule fits
};

enum class Tls : uint8_t { accept, refuse };

// What the pooler shows a server.
struct Credentials {
  Secret secret;  // plain, or "md5…"; empty: none
  std::optional<KnownKeys> keys;
};

class Directory {
 public:
  virtual ~Directory() = default;

  virtual Tls tls_policy(const Client& client) = 0;
  // A text to refuse with, before authentication ("SSL required"); empty: go on.
  virtual std::string may_begin(const Client& client) = 0;

  // The entry, or one that "*" makes; null: there is none.
  virtual Database* database(std::string_view name) = 0;
  // Whether the entry has a role. Unlike database(), this creates nothing.
  virtual bool follows_cluster(std::string_view /*name*/) const { return true; }
  // The same for role=primary.
  virtual bool leads_to_primary(std::string_view /*name*/) const { return true; }
  // Its entry in [users]; null: none.
  virtual const User* settings_of(std::string_view user) = 0;
  // False: no entry in [users] has a client_idle_timeout.
  [[nodiscard]] virtual bool has_user_idle_timeouts() const { return true; }
  virtual Method method_for(const Client& client, std::string_view database, std::string_view user) = 0;

  // What is stored for this user. `pending`: Core::secret_found() follows, also when nothing is found.
  struct Lookup {
    bool pending = false;
    std::optional<Secret> secret;  // none: unknown to us
  };
  virtual Lookup secret_of(Client& client, std::string_view database, std::string_view user) = 0;

  // Method::outside: whether this is the user's password. Core::secret_found() follows, with nothing where it is not.
  virtual void check_password(Client& client, const Secret& password) { static_cast<void>(client), static_cast<void>(password); }

  // Salt and iterations for users without a verifier of their own, known or not; secret, and the same at each try.
  virtual wire::ScramVerifier mock(std::string_view user) = 0;
  virtual bool mostly_scram() = 0;  // what a user of whom nothing is known is asked for
  virtual std::string certificate_digest(const Client& client) = 0;  // for channel binding; empty without TLS

  // The keys of a password that is stored in clear text, where they have been derived already; and what has been derived.
  virtual std::optional<wire::ScramKeys> derived_keys(std::string_view user, const Secret& password, const wire::ScramChallenge& challenge) {
    static_cast<void>(user), static_cast<void>(password), static_cast<void>(challenge);
    return std::nullopt;
  }
  virtual void keep_derived(std::string_view user, const Secret& password, const KnownKeys& keys) {
    static_cast<void>(user), static_cast<void>(password), static_cast<void>(keys);
  }

  // A client has shown these keys; they log in to servers that have the same verifier.
  virtual void remember(std::string_view user, const KnownKeys& keys) = 0;
  // The password that a client has typed in clear text, when it is right: it logs in to servers, too.
  virtual void remember_password(std::string_view user, const Secret& password) {
    static_cast<void>(user), static_cast<void>(password);
  }
  // Entries whose pool is to be filled (min_pool_size) even while it has no client: those with a forced user.
  virtual std::vector<Database*> filled() { return {}; }
  virtual Credentials credentials(const Pool& pool) = 0;
  // The query that verifies each new server of this pool. Empty: there is none.
  virtual std::string verify_query(const Pool& pool) = 0;
  // Its answer, one row. Empty: it is; else why not.
  virtual std::string verify_result(const Server& server, const std::vector<std::optional<std::string>>& row) = 0;

  // Where Host::connect() would lead a server with this Server::member now. Empty: not known.
  virtual std::string next_address(const Pool& /*pool*/, const std::string& /*member*/) { return {}; }
  virtual PoolerDemand pooler_demand() { return {}; }

  // For a pool of Route::replica or Route::any; nothing preferred: any server will do. For Route::primary, the replicas of routed reads.
  virtual ReadMembers read_members(const Pool& /*pool*/) { return {}; }
  // The copy of `home` that leads to one of those replicas.
  virtual Database& member_database(Database& home, const std::string& /*member*/) { return home; }
  // The timeline that a member has reported; 0: none.
  virtual uint32_t timeline_of(const std::string& /*member*/) { return 0; }

  // Whether this member is the leader and has stopped blocking clients (G4). Nothing: it leads, but that is not known.
  virtual std::optional<bool> admits_clients(const std::string& /*member*/) { return false; }

  virtual CrashReport crash_report(const std::string& /*member*/, uint32_t /*backend_pid*/) { return CrashReport::unavailable; }

  // The console "pgbouncer": empty text: it may; else why not.
  virtual std::string may_use_console(const Client& client, bool authenticated) = 0;
  // Too many clients (max_client_conn and its like): why; empty: one more is fine, and counted until forget_client().
  virtual std::string admit_client(const Client& client, const Database& database) = 0;
  virtual void forget_client(const Client& client, const Database& database) = 0;
};

}  // namespace pgdba::pool
