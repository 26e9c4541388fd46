// The tables that the command line fills without asking PostgreSQL, and what their rows have. Each row also has the
// commands that fit this kind of cluster: `flag` (" --name x"), `start`, `logs`, `psql` of its member.
#pragma once

namespace pgdba::doctor {

inline constexpr const char* kQuorum = "quorum";  // one row while etcd has no quorum: text, fix
inline constexpr const char* kProblems =
    "problems";  // the problems in `pgdba status`: code, text, part, state; remedy, if the cause is known
inline constexpr const char* kFlow = "flow";  // the problems of wire/flow_problems.h: code, text
inline constexpr const char* kUnchecked =
    "unchecked";  // a running PostgreSQL that could not be queried: text, refused, no_credentials, remedy
inline constexpr const char* kIneffective = "ineffective";  // stored settings without effect: text, removal, mistake
inline constexpr const char* kAccess = "access";            // one row: inactive_rules (an assignment), tls_unset
inline constexpr const char* kWarnings = "warnings";        // a member's own warnings: code, text, subject
inline constexpr const char* kEtcd = "etcd";                // reported by etcd's members: code, text
inline constexpr const char* kEtcdAccess = "etcd access";   // text, remedy, urgent
inline constexpr const char* kMembers = "members";  // waits_for: settings that need a restart; lag_bytes, lag_seconds
inline constexpr const char* kCluster =
    "cluster";  // one row: members, in_sync, mode, paused; programs, servers: versions, if they differ
inline constexpr const char* kBackups =
    "backups";  // one row: archives; of `pgdba backup`: age, too_old (seconds), drilled, completed
inline constexpr const char* kDisks = "disks";  // place, free, total
inline constexpr const char* kFarDisks =
    "far disks";                                  // the same, reported by an agent; look: a command that shows details
inline constexpr const char* kClocks = "clocks";  // ahead: seconds before the middle one of all members
inline constexpr const char* kCertificates = "certificates";  // days, whose: "server" or "authority"
inline constexpr const char* kDeadRows = "dead rows";         // database, table, dead, percent, autovacuum, statement

}  // namespace pgdba::doctor
