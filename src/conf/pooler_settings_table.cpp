// The one table of the pooler's settings. What each does is said to somebody who has never seen the code. "Not done" says
// what a user would expect of a setting and does not get; one that has such a text and does nothing at all is accepted and
// warned about. Keep it honest, and the rows sorted.
#include <algorithm>
#include <limits>
#include <type_traits>

#include "conf/pooler_settings.h"
#include "conf/pooler_values.h"

namespace pgdba::conf {

namespace {

using S = PoolerSettings;

constexpr std::optional<std::string_view> kUnset = std::nullopt;
constexpr bool Y = true;   // a reload may change it
constexpr bool N = false;  // fixed at start
constexpr Mark E = Mark::essential;
constexpr Mark U = Mark::useful;
constexpr Mark R = Mark::rare;

// Everything is qualified: the connection's search_path must not decide what is looked up.
constexpr std::string_view kAuthQuery =
    "SELECT rolname, CASE WHEN rolvaliduntil IS NULL OR rolvaliduntil >= pg_catalog.now() THEN rolpassword END "
    "FROM pg_catalog.pg_authid WHERE rolcanlogin AND rolname = $1";

template <typename Value>
constexpr std::string_view type_word() {
  if (std::is_same_v<Value, bool>) return "0 or 1";
  if (std::is_integral_v<Value>) return "integer";
  if (std::is_enum_v<Value>) return "word";
  if (std::is_same_v<Value, seconds>) return "whole seconds";
  if (std::is_same_v<Value, microseconds>) return "seconds";
  if (std::is_same_v<Value, NameList> || std::is_same_v<Value, TlsProtocols>) return "list";
  if (std::is_base_of_v<Endpoints, Value>) return "addresses";
  return std::is_same_v<Value, std::optional<Address>> ? "address" : "text";
}

constexpr int64_t kLeast = std::numeric_limits<int64_t>::min();
constexpr int64_t kMost = std::numeric_limits<int64_t>::max();

template <auto Member, int64_t Low, int64_t High>
ReadProblem read(PoolerSettings& settings, std::string_view text) {
  auto value = settings.*Member;
  if (auto problem = read_value(text, value)) return problem;
  if constexpr (Low != kLeast) {
    int64_t number = 0;
    if constexpr (requires { value.count(); }) {
      number = value.count();
    } else {
      number = value;
    }
    if (number < Low || number > High) return "out of range";
  }
  settings.*Member = std::move(value);
  return std::nullopt;
}

template <auto Member>
std::string write(const PoolerSettings& settings) {
  return write_value(settings.*Member);
}

template <auto Member>
void copy(const PoolerSettings& from, PoolerSettings& to) {
  to.*Member = from.*Member;
}

template <auto Member, int64_t Low = kLeast, int64_t High = kMost>
constexpr SettingRow row(std::string_view name, std::optional<std::string_view> default_text, bool reloadable, Mark mark,
                         std::string_view does, std::string_view not_done = "") {
  return {name,
          default_text,
          reloadable,
          mark,
          does,
          not_done,
          not_done.empty(),
          type_word<std::remove_cvref_t<decltype(std::declval<S>().*Member)>>(),
          read<Member, Low, High>,
          write<Member>,
          copy<Member>};
}

ReadProblem read_auth_dbname(PoolerSettings& settings, std::string_view text) {
  if (text == "pgbouncer") return "cannot use the reserved \"pgbouncer\" database as an auth_dbname: that is the console, which has no passwords";
  settings.auth_dbname = text;
  return std::nullopt;
}

constexpr SettingRow kRows[] = {
    row<&S::admin_users>("admin_users", "", Y, E, "Users allowed to run all admin console commands."),
    row<&S::application_name_add_host>("application_name_add_host", "0", Y, U, "Adds a client's address and port to its application_name."),
    {"auth_dbname", kUnset, Y, E, "Database in which auth_query runs, if not the client's own.",
     "", true, "text", read_auth_dbname, write<&S::auth_dbname>, copy<&S::auth_dbname>},
    row<&S::auth_file>("auth_file", kUnset, Y, E, "File with the names and passwords of users."),
    row<&S::auth_hba_file>("auth_hba_file", "", Y, E, "File with the client authentication rules for auth_type=hba."),
    row<&S::auth_ident_file>("auth_ident_file", kUnset, Y, U, "File that maps certificate names and system users to database users."),
    row<&S::auth_ldap_options>("auth_ldap_options", kUnset, Y, R, "Server and options for LDAP authentication."),
    row<&S::auth_query>("auth_query", kAuthQuery, Y, E, "Query that looks up the password of a user not in auth_file."),
    row<&S::auth_seed_file>("auth_seed_file", "", N, U, "File with a secret that makes unknown users indistinguishable from existing ones."),
    row<&S::auth_type>("auth_type", "md5", Y, E, "Client authentication method."),
    row<&S::auth_user>("auth_user", kUnset, Y, E, "User that runs auth_query; if unset, the query is not run."),
    row<&S::autodb_idle_timeout>("autodb_idle_timeout", "3600", Y, U, "Idle time after which a database entry created by * is removed."),
    row<&S::cancel_wait_timeout>("cancel_wait_timeout", "10", Y, U, "Maximum time a cancel request waits to be forwarded."),
    row<&S::client_idle_timeout>("client_idle_timeout", "0", Y, E, "Closes client connections that are idle for this long."),
    row<&S::client_login_timeout>("client_login_timeout", "60", Y, E, "Maximum time for a client to log in."),
    row<&S::client_tls13_ciphers>("client_tls13_ciphers", kUnset, Y, R, "Ciphers that clients may use with TLS 1.3."),
    row<&S::client_tls_ca_file>("client_tls_ca_file", "", Y, E, "CA certificates used to verify client certificates."),
    row<&S::client_tls_cert_file>("client_tls_cert_file", "", Y, E, "Certificate presented to clients."),
    row<&S::client_tls_ciphers>("client_tls_ciphers", "default", Y, U, "Ciphers that clients may use up to TLS 1.2."),
    row<&S::client_tls_dheparams>("client_tls_dheparams", "auto", Y, R, "Strength of the older (DHE) key exchange with clients.",
        "DH parameters are always chosen by OpenSSL"),
    row<&S::client_tls_ecdhcurve>("client_tls_ecdhcurve", "auto", Y, R, "Curve for the key exchange with clients."),
    row<&S::client_tls_key_file>("client_tls_key_file", "", Y, E, "Private key of client_tls_cert_file."),
    row<&S::client_tls_protocols>("client_tls_protocols", "secure", Y, U, "TLS versions that clients may use."),
    row<&S::client_tls_sslmode>("client_tls_sslmode", "disable", Y, E, "Whether TLS and client certificates are allowed or required."),
    row<&S::cluster_agents>("cluster_agents", "", N, U, "REST API addresses of agents that relay the cluster state from etcd."),
    row<&S::cluster_api>("cluster_api", "", N, E, "REST API addresses of the agents, used to find the primary."),
    row<&S::cluster_dcs>("cluster_dcs", "", N, E, "Addresses of etcd, used to find the primary."),
    row<&S::cluster_dcs_ca_file>("cluster_dcs_ca_file", "", N, U, "CA certificates used to verify etcd's certificate."),
    row<&S::cluster_dcs_cert_file>("cluster_dcs_cert_file", "", N, U, "Client certificate presented to etcd, if required."),
    row<&S::cluster_dcs_credentials>("cluster_dcs_credentials", "", N, U, "File with one line, user:password, to log in to etcd."),
    row<&S::cluster_dcs_key_file>("cluster_dcs_key_file", "", N, U, "Private key of cluster_dcs_cert_file."),
    row<&S::cluster_namespace>("cluster_namespace", "/service/", N, U, "Prefix of the cluster's keys in etcd."),
    row<&S::cluster_scope>("cluster_scope", "", N, E, "Name of the cluster to follow."),
    row<&S::conffile>("conffile", kUnset, Y, R, "File that the next reload reads."),
    row<&S::default_pool_size>("default_pool_size", "20", Y, E, "Server connections for each pair of user and database."),
    row<&S::disable_pqexec>("disable_pqexec", "0", N, R, "Refuses simple queries, in which SQL injection can add statements."),
    row<&S::dns_max_ttl>("dns_max_ttl", "15", Y, E, "How long successful DNS lookups are cached."),
    row<&S::dns_nxdomain_ttl>("dns_nxdomain_ttl", "15", Y, U, "How long failed DNS lookups are cached."),
    row<&S::dns_zone_check_period>("dns_zone_check_period", "0", Y, R, "Interval between checks for DNS zone changes.",
                                   "zone serials are not polled; only dns_max_ttl applies"),
    row<&S::failover_hold_timeout>("failover_hold_timeout", "30", Y, E, "How long clients wait while there is no primary."),
    row<&S::http_listen>("http_listen", "", Y, U, "Listen address for /metrics and /health."),
    row<&S::idle_transaction_timeout>("idle_transaction_timeout", "0", Y, E, "Closes client connections that are idle in a transaction for this long."),
    row<&S::ignore_startup_parameters>("ignore_startup_parameters",
        "", Y, E, "Startup parameters that are not forwarded to the server."),
    row<&S::job_name>("job_name", "pgbouncer", N, R, "Name of the service on Windows.", "the name is not used; see syslog_ident"),
    row<&S::listen_addr>("listen_addr", "", N, E, "Addresses to listen on; * means all, empty means Unix socket only."),
    row<&S::listen_backlog>("listen_backlog", "128", N, U, "Maximum number of new connections queued in the kernel."),
    row<&S::listen_port, 0, 65535>("listen_port", "6432", N, E, "Port to listen on; the Unix socket is named after it."),
    row<&S::log_connections>("log_connections", "1", Y, E, "Logs each new connection."),
    row<&S::log_disconnections>("log_disconnections", "1", Y, E, "Logs each disconnection and its reason."),
    row<&S::log_pooler_errors>("log_pooler_errors", "1", Y, E, "Logs the errors that clients get from the pooler itself."),
    row<&S::log_stats>("log_stats", "1", Y, E, "Logs statistics once per stats_period."),
    row<&S::logfile>("logfile", "", Y, E, "File to log to."),
    row<&S::login_notify_message>("login_notify_message", "", Y, R, "Message sent to each client as a NOTICE after login."),
    row<&S::max_client_conn>("max_client_conn", "100", Y, E, "Maximum number of client connections."),
    row<&S::max_db_client_connections>("max_db_client_connections", "0", Y, U, "Maximum client connections per database; 0 is unlimited."),
    row<&S::max_db_connections>("max_db_connections", "0", Y, E, "Maximum server connections per database, across all users; 0 is unlimited."),
    row<&S::max_packet_size>("max_packet_size", "2147483647", Y, R, "Maximum size of a protocol message, in bytes."),
    row<&S::max_pinned_servers, 0>("max_pinned_servers", "0", Y, U, "Pinned server connections allowed beyond the pool size; 0 is automatic."),
    row<&S::max_prepared_statements>("max_prepared_statements", "200", Y, E, "Prepared statements cached per server connection; 0 disables support for them."),
    row<&S::max_user_client_connections>("max_user_client_connections", "0", Y, U, "Maximum client connections per user; 0 is unlimited."),
    row<&S::max_user_connections>("max_user_connections", "0", Y, E, "Maximum server connections per user, across all databases; 0 is unlimited."),
    row<&S::min_pool_size>("min_pool_size", "0", Y, E, "Minimum number of server connections kept open in a pool."),
    row<&S::peer_id, 0, 16383>("peer_id", "0", Y, U, "ID of this process in [peers], used to route cancel requests."),
    row<&S::pidfile>("pidfile", "", N, E, "File that stores the process ID; required by -d."),
    row<&S::pkt_buf, 256, 16777216>("pkt_buf", "4096", N, U, "Size of a connection's buffer, in bytes.",
        "buffers have a fixed size, and idle clients have none"),
    row<&S::pool_idle_timeout>("pool_idle_timeout", "0", Y, R, "Idle time after which a pool is removed."),
    row<&S::pool_mode>("pool_mode", "session", Y, E, "How long a server connection stays assigned: session, transaction or statement."),
    row<&S::prepared_statement_refresh>("prepared_statement_refresh",
        "1", Y, U, "Parses a cached statement again to detect table changes."),
    row<&S::query_timeout>("query_timeout", "0", Y, E, "How long a query may run, or a COPY may go without data."),
    row<&S::query_wait_notify, 0>("query_wait_notify", "5", Y, U, "After this wait for a server, the client receives a notice with the reason."),
    row<&S::query_wait_timeout>("query_wait_timeout", "120", Y, E, "How long a query may wait for a server."),
    row<&S::reserve_pool_size>("reserve_pool_size", "0", Y, E, "Additional server connections for a pool whose clients wait too long."),
    row<&S::reserve_pool_timeout>("reserve_pool_timeout", "5", Y, U, "How long a client waits before the reserve is used."),
    row<&S::resolv_conf>("resolv_conf", "", N, R, "File with the settings for DNS.",
        "the resolver of the system is used with its own configuration"),
    row<&S::restore_listen>("restore_listen", "0", Y, U, "Restores LISTEN after a lost server connection; notifications can be missed."),
    row<&S::sbuf_loopcnt>("sbuf_loopcnt", "5", Y, R, "Maximum iterations on one connection before serving the next.",
        "the limit per socket is not configurable"),
    row<&S::scram_iterations, 1>("scram_iterations", "4096", Y, R, "SCRAM iteration count for plain-text passwords in auth_file."),
    row<&S::server_check_delay>("server_check_delay", "30", Y, U, "Idle time after which a server connection is checked before use."),
    row<&S::server_check_query>("server_check_query", "<empty>", Y, U, "Query used to check a server connection; `<empty>` is an empty query."),
    row<&S::server_connect_timeout>("server_connect_timeout", "15", Y, E, "How long connecting to a server may take."),
    row<&S::server_fast_close>("server_fast_close", "0", Y, U, "Closes server connections marked for closing without waiting for the session to end."),
    row<&S::server_give_way>("server_give_way", "1", Y, U, "Closes servers whose database a client drops, renames or copies."),
    row<&S::server_idle_timeout>("server_idle_timeout", "600", Y, E, "Closes server connections that are idle for this long."),
    row<&S::server_lifetime>("server_lifetime", "3600", Y, E, "Closes server connections older than this as soon as they are released."),
    row<&S::server_login_retry>("server_login_retry", "15", Y, E, "Delay before retrying a failed server connection."),
    row<&S::server_reset_query>("server_reset_query", "DISCARD ALL", Y, E, "Query that resets a released server connection in session mode."),
    row<&S::server_reset_query_always>("server_reset_query_always", "0", Y, U, "Runs server_reset_query in the other pool modes, too."),
    row<&S::server_round_robin>("server_round_robin", "0", Y, U, "Assigns server connections round-robin instead of most recently used first."),
    row<&S::server_socket_dirs>("server_socket_dirs", "", Y, U, "Directories with Unix sockets to use for servers on this host."),
    row<&S::server_tls13_ciphers>("server_tls13_ciphers", kUnset, Y, R, "Ciphers for server connections with TLS 1.3."),
    row<&S::server_tls_ca_file>("server_tls_ca_file", "", Y, E, "CA certificates used to verify server certificates."),
    row<&S::server_tls_cert_file>("server_tls_cert_file", "", Y, E, "Client certificate presented to servers."),
    row<&S::server_tls_ciphers>("server_tls_ciphers", "default", Y, U, "Ciphers for server connections up to TLS 1.2."),
    row<&S::server_tls_key_file>("server_tls_key_file", "", Y, E, "Private key of server_tls_cert_file."),
    row<&S::server_tls_protocols>("server_tls_protocols", "secure", Y, U, "TLS versions for server connections."),
    row<&S::server_tls_sslmode>("server_tls_sslmode", "prefer", Y, E, "Whether server connections use TLS and verify certificates."),
    row<&S::session_pinning>("session_pinning", "keep", Y, U, "Whether a client can pin a server connection or receives an error instead."),
    row<&S::session_reset>("session_reset", "1", Y, U, "Resets the session of a server connection before it serves another client."),
    row<&S::session_tracking>("session_tracking", "catalog", Y, E, "How the pooler detects a client's session state."),
    row<&S::so_reuseport>("so_reuseport", "0", N, E, "Several processes may listen on the same port."),
    row<&S::stats_period, 1>("stats_period", "60", Y, U, "Interval for computing and logging average statistics."),
    row<&S::stats_users>("stats_users", "", Y, E, "Users allowed to run read-only admin console commands."),
    row<&S::suspend_timeout>("suspend_timeout", "10", Y, R, "How long SUSPEND waits for buffers to be flushed.",
                             "there is no SUSPEND or -R; use --replace, or so_reuseport and peers"),
    row<&S::switchover_drain_timeout>("switchover_drain_timeout", "2", Y, U, "How long a switchover waits for open transactions to finish."),
    row<&S::syslog>("syslog", "0", Y, U, "Logs to syslog."),
    row<&S::syslog_facility>("syslog_facility", "daemon", Y, U, "Syslog facility, such as daemon or local0."),
    row<&S::syslog_ident>("syslog_ident", "pgbouncer", Y, U, "Name of the pooler in syslog."),
    row<&S::tcp_defer_accept>("tcp_defer_accept", "1", Y, R, "Accepts a connection only after the client has sent data."),
    row<&S::tcp_keepalive>("tcp_keepalive", "1", Y, E, "Enables TCP keepalive probes to detect and close dead connections."),
    row<&S::tcp_keepcnt>("tcp_keepcnt", "0", Y, E, "Maximum number of unanswered keepalive probes; 0 uses the system default."),
    row<&S::tcp_keepidle>("tcp_keepidle", "0", Y, E, "Idle seconds before the first keepalive probe; 0 uses the system default."),
    row<&S::tcp_keepintvl>("tcp_keepintvl", "0", Y, E, "Seconds between keepalive probes; 0 uses the system default."),
    row<&S::tcp_socket_buffer>("tcp_socket_buffer", "0", Y, R, "Kernel buffer size per connection, in bytes; 0 uses the system default."),
    row<&S::tcp_user_timeout>("tcp_user_timeout", "0", Y, U, "Milliseconds that sent data can remain unacknowledged; 0 uses the system default."),
    row<&S::track_extra_parameters>("track_extra_parameters", "IntervalStyle", N, U, "Additional client parameters restored on each assigned server connection."),
    row<&S::transaction_recovery>("transaction_recovery", "off", Y, E, "Recovers transactions after a lost server connection: off, retry or replay."),
    row<&S::transaction_recovery_size, 0>("transaction_recovery_size", "1048576", Y, U, "Maximum bytes kept per transaction for running it again."),
    row<&S::transaction_timeout>("transaction_timeout", "0", Y, U, "How long a transaction may take."),
    row<&S::unix_socket_dir>("unix_socket_dir", "/tmp", N, E, "Directory of the Unix socket; empty disables the socket."),
    row<&S::unix_socket_group>("unix_socket_group", "", N, U, "Group that owns the Unix socket."),
    row<&S::unix_socket_mode, 0, 07777>("unix_socket_mode", "0777", N, U, "Permissions of the Unix socket."),
    row<&S::user>("user", kUnset, N, E, "System user to switch to when started as root."),
    row<&S::verbose>("verbose", kUnset, Y, U, "Log verbosity; 0 is normal."),
    row<&S::workers, 1, 64>("workers", "1", N, U, "Number of worker threads."),
    row<&S::workers_share_thread>("workers_share_thread", "1", Y, R, "Runs all workers in one thread under light load."),
};

}  // namespace

std::span<const SettingRow> setting_rows() {
  return kRows;
}

const SettingRow* find_setting(std::string_view name) {
  const SettingRow* found = std::ranges::lower_bound(kRows, name, {}, &SettingRow::name);
  return found != std::end(kRows) && found->name == name ? found : nullptr;
}

}  // namespace pgdba::conf
