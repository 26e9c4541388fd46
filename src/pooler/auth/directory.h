// Who may come in and where they are led, by the configuration: the core's questions (pool/pools/directory.h) answered for one
// worker.
//
// Keeps one pool::Database and pool::User per name for as long as the worker lives, so that pools may point at them; a
// reload changes what is in them. Users that auth_file does not know are looked up by auth_query, through a client of our
// own in the pool of auth_user; the answer is kept, for logins while no server can be asked.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>

#include "conf/pooler_rules.h"
#include "pool/core.h"
#include "pool/pools/directory.h"
#include "pooler/auth/secrets.h"
#include "pooler/cluster/crash_reports.h"
#include "pooler/cluster/leader_watch.h"
#include "pooler/config/config.h"
#include "pooler/workers/worker.h"

namespace pgdba::pooler {

// What a client may do on the console.
enum class ConsoleRights : uint8_t { none, read, all };

// How long the newest change of the primary took, as this worker saw it.
struct LeaderChange {
  int64_t at = 0;       // microseconds since 1970; 0: there was none yet
  int64_t held_us = 0;  // no server could be lent meanwhile
};

class ClientDirectory : public pool::Directory {
 public:
  ClientDirectory(std::shared_ptr<const Loaded> loaded, std::string seed, SecretCache& secrets);
  ~ClientDirectory() override;
  void attach(Worker& worker);
  // The cluster has changed, or has been proved not to have.
  void apply(const ClusterNews& news);
  std::optional<bool> admits_clients(const std::string& name) override;
  [[nodiscard]] const ClusterNews& cluster() const { return news_; }
  void reload(std::shared_ptr<const Loaded> loaded);
  [[nodiscard]] const pool::Settings& settings() const { return settings_; }
  [[nodiscard]] const Loaded& loaded() const { return *loaded_; }
  // Pools and databases of "*" that nobody has used for long go (pool_idle_timeout, autodb_idle_timeout).
  void drop_unused(pool::TimePoint now);
  // The pool of a server that another worker gives us; null: its database has left the file.
  pool::Pool* pool_of(const std::string& database, const std::string& user);
  // Whether a server of that worker still leads where its database does.
  [[nodiscard]] bool is_current(const pool::Server& server, const pool::Pool& pool) const;
  [[nodiscard]] const LeaderChange& last_change() const { return change_; }
  // All time in which no server of a primary could be lent.
  [[nodiscard]] int64_t closed_us() const;
  [[nodiscard]] ConsoleRights console_rights(const pool::Client& client) const;
  // The databases that are configured, and the ones that "*" has made.
  void each_database(const std::function<void(const pool::Database&, const conf::DatabaseEntry&)>& call) const;
  // The entry that a database with a pool was created from; null if there is none.
  [[nodiscard]] const conf::DatabaseEntry* entry_in_use(const std::string& name) const;
  // Whether a client may ask for it. Makes none of "*".
  [[nodiscard]] bool has_database(std::string_view name) const;
  // A "*_suffix" entry fits this name, but the server has a database that is called so.
  [[nodiscard]] bool is_real(std::string_view name) const { return real_names_.contains(name); }
  // The address of the next server for this entry; hosts take turns.
  // `advances`: the next call chooses the next of several hosts.
  Result<Target> target_of(const pool::Pool& pool, bool advances = true);
  [[nodiscard]] Result<Target> candidate_target(const std::string& name) const;

  // What a client of our own gets (auth_query), and that it has ended.
  void own_output(pool::Client& own, std::string_view bytes);
  void own_closed(pool::Client& own);
  // Three times a second: questions that nobody answers are answered from what is known.
  void tick(pool::TimePoint now);

  // pool::Directory
  pool::Tls tls_policy(const pool::Client& client) override;
  bool follows_cluster(std::string_view name) const override;
  bool leads_to_primary(std::string_view name) const override;
  std::string may_begin(const pool::Client& client) override;
  pool::Database* database(std::string_view name) override;
  const pool::User* settings_of(std::string_view user) override;
  pool::Method method_for(const pool::Client& client, std::string_view database, std::string_view user) override;
  Lookup secret_of(pool::Client& client, std::string_view database, std::string_view user) override;
  void check_password(pool::Client& client, const Secret& password) override;
  wire::ScramVerifier mock(std::string_view user) override;
  bool mostly_scram() override;
  std::string certificate_digest(const pool::Client& client) override;
  std::optional<wire::ScramKeys> derived_keys(std::string_view user, const Secret& password, const wire::ScramChallenge& challenge) override;
  void keep_derived(std::string_view user, const Secret& password, const pool::KnownKeys& keys) override;
  void remember(std::string_view user, const pool::KnownKeys& keys) override;
  void remember_password(std::string_view user, const Secret& password) override;
  std::vector<pool::Database*> filled() override;
  pool::Credentials credentials(const pool::Pool& pool) override;
  std::string may_use_console(const pool::Client& client, bool authenticated) override;
  std::string admit_client(const pool::Client& client, const pool::Database& database) override;
  std::string verify_query(const pool::Pool& pool) override;
  std::string verify_result(const pool::Server& server, const std::vector<std::optional<std::string>>& row) override;
  std::string next_address(const pool::Pool& pool, const std::string& member) override;
  pool::PoolerDemand pooler_demand() override { return news_.demand; }
  [[nodiscard]] bool has_user_idle_timeouts() const override;
  pool::ReadMembers read_members(const pool::Pool& pool) override;
  pool::Database& member_database(pool::Database& home, const std::string& member) override;
  uint32_t timeline_of(const std::string& member) override;
  pool::CrashReport crash_report(const std::string& member, uint32_t backend_pid) override { return crashes_.lookup(member, backend_pid); }
  void forget_client(const pool::Client& client, const pool::Database& database) override;

 private:
  static constexpr std::string_view kConsole = "pgbouncer";  // its database, and the user that needs no password

  struct Question {
    uint64_t waiting = 0;  // the client's id; 0: another member has answered
    std::string user{};      // whose secret is asked for, or
    std::string database{};  // of which it is asked whether it exists
    bool there = false;      // in the client's own database
    bool console = false;    // the client logs in to the console
    std::string answer{};    // bytes so far
    pool::TimePoint asked_at = 0;
    uint64_t leadership = 0;
  };
  struct MemberDatabase {
    pool::Database database;
    std::string member;
  };
  static constexpr std::string_view kMemberDatabasePrefix = "pgdba_lookup/", kReadsDatabasePrefix = "pgdba_reads/";  // not available to clients
  struct Entry {
    pool::Database database;
    const conf::DatabaseEntry* conf = nullptr;
    size_t next_host = 0;
    uint64_t changed_in = 0;     // the configuration since which it leads where it does
    std::vector<std::string> former_users;  // forced ones, before a reload: their clients have to log in anew
    pool::TimePoint used_at = 0;    // one of "*": looked up, or with a pool in use, when last seen
    pool::TimePoint failed_at = 0;  // with load_balance_hosts = disable: of the failure that made it go on to the next host
  };
  const conf::HbaRule* rule_for(const pool::Client& client, std::string_view database, std::string_view user) const;
  // Who judges the password of a client with Method::outside. Neither: the rules have changed meanwhile.
  struct Judge {
    bool pam = false;
    std::shared_ptr<const conf::LdapOptions> ldap;
  };
  [[nodiscard]] Judge judge_of(const pool::Client& client) const;
  pool::Method by_certificate(const pool::Client& client, std::string_view map, std::string_view user);
  void reconnect_servers(const std::string& why);
  // The entry for a name: its own, else the longest "*_suffix" (ours: leads to the name without the suffix), else "*".
  struct Found {
    const conf::DatabaseEntry* conf = nullptr;
    std::string_view name;  // on the server, unless the entry has a dbname
  };
  [[nodiscard]] Found find_entry(std::string_view name) const;
  [[nodiscard]] Found by_suffix(std::string_view name) const;
  // directory_access.cpp
  [[nodiscard]] bool exempt_from_policy(const pool::Client& client) const;
  bool wait_for_policy(pool::Client& client);
  void resume_logins();
  [[nodiscard]] std::string policy_refusal(const pool::Client& client, std::string_view database) const;  // empty: allowed
  // directory_lookups.cpp
  [[nodiscard]] bool uses_any_member(const pool::Database& database) const;
  void query_all_members(pool::Client& client, const pool::Database& database, const std::string& user, std::string_view sql, const Question& question);
  void repeat_lookup(pool::Client* own, uint64_t client_id);
  bool awaits_rotated_password(const pool::Pool& pool);
  void redirect_lookups();
  bool decides_login(pool::Client& own, bool closed, const Question& question, bool failed);
  // directory_reads.cpp
  [[nodiscard]] std::vector<std::string> replicas_for_routing() const;
  void reload_read_databases();
  // real_names.cpp
  bool ask_whether_real(pool::Client& client, std::string_view name);
  void name_answered(pool::Client* own, const Question& question, std::optional<bool> real);
  void note_real(const std::string& name, bool real);

  static pool::Database make_database(const Found& found, std::string_view requested);
  void settle_servers(const Entry& entry);
  // The members that may serve this route now. `slack`: by how much max_lag may be exceeded.
  [[nodiscard]] std::vector<const ClusterMember*> members_for(pool::Route route, const Entry& entry, int slack) const;
  void retire_readers();
  void abandon_lost_members();
  bool owns_process(const pool::Client& client) const;
  void note_change(const pool::RouteState& before, bool moved);
  Result<Target> cluster_target(const pool::Pool& pool, const Entry& entry, bool advances);
  Lookup find_secret(pool::Client& client, std::string_view database, std::string_view user);
  void ask(pool::Client& client, pool::Database& asked, const std::string& as, std::string_view sql, Question question);
  [[nodiscard]] bool follows_server(std::string_view user) const;
  [[nodiscard]] std::optional<Secret> last_secret(std::string_view user) const;
  bool was_answered_before(const Question& question);
  void answer_from_memory();
  void derive_stored(const std::string& last);
  void answered(pool::Client& own, bool ended, std::optional<Secret> secret, std::string_view problem, bool of_config = false);

  std::shared_ptr<const Loaded> loaded_;
  pool::Settings settings_;
  std::shared_ptr<const conf::LdapOptions> ldap_;  // auth_ldap_options
  std::string seed_;
  SecretCache& secrets_;
  ClusterNews news_;
  CrashReports crashes_;
  std::vector<uint64_t> awaiting_policy_;  // client ids
  size_t next_replica_ = 0;
  LeaderChange change_;
  int64_t closed_since_ = 0;  // when lending to the primary stopped; 0: it goes on
  int64_t closed_before_ = 0;  // how long it stood still until then, in all
  Worker* worker_ = nullptr;
  bool scram_in_file_ = false;  // what most of auth_file's secrets are
  uint64_t derivation_ = 0;     // counts the reloads
  std::map<std::string, std::unique_ptr<Entry>, std::less<>> databases_;
  std::map<std::string, std::unique_ptr<pool::User>, std::less<>> users_;
  std::map<std::string, MemberDatabase, std::less<>> member_databases_;
  std::vector<uint64_t> deferred_logins_;  // clients whose lookup is repeated at the next tick
  struct {
    size_t credentials = 0;
    pool::TimePoint since = 0;
  } rejected_;  // the password of auth_user that PostgreSQL rejected last
  std::set<std::string, std::less<>> real_names_;
  std::unordered_map<pool::Client*, Question> questions_;     // by our own client
  std::unordered_map<pool::Pool*, pool::TimePoint> empty_since_;
  pool::TimePoint swept_at_ = 0;
};

}  // namespace pgdba::pooler
