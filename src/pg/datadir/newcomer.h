// A data directory and a server that pgdba did not create: how they are recognized, and which configuration files they
// use.
//
// Invariant: a postmaster that another program started keeps its configuration files until pgdba restarts it. Until
// then ApplyConfig writes only postgresql.auto.conf, which overrides them, and appends lines for the other members to
// its pg_hba.conf. Existing clients can still connect, and the old files remain if pgdba is removed. Its settings are
// copied to postgresql.base.conf and pg_hba.base.conf from their original location, so that clones and the next start
// have them.
#pragma once

#include <sys/types.h>

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/error.h"
#include "model/local.h"
#include "model/newcomer.h"
#include "pg/actions.h"
#include "pg/layout.h"
#include "pg/server/server.h"

namespace pgdba::pg {

// Whether this data directory has a cluster record. Data without one must not be turned into a standby (G2).
bool has_record(const Layout& layout);
// The postmaster that runs here on files of its own; nullopt: none, or one that pgdba has started.
std::optional<pid_t> postmaster_elsewhere(const Layout& layout);
// All but `obstacle`. Blocking, a handful of small files.
model::Newcomer look_for_newcomer(const Layout& layout);
std::string port_obstacle(const model::Newcomer& newcomer, uint16_t configured);
// The configuration that ApplyConfig has applied to a server with its own files; not_found if there is none.
Result<model::PgConfig> config_applied_elsewhere(const Layout& layout);
// The same, or else the configuration of a standalone primary.
Result<model::PgConfig> config_elsewhere(const Layout& layout);

// Completes the adoption: the data directory now has the cluster's record.
Result<void> brought_in(const Layout& layout);

// The files that a server runs on or, stopped, would be started with.
struct OwnFiles {
  std::string config_file;  // empty: there is none
  std::string hba_file;
  std::string ident_file;
  std::map<std::string, std::string> more;  // given on its command line, and sockets that a default names
};
// `config_dir`: as configured, or empty. Looks there, in the data directory, and in /etc/postgresql for one that names
// it.
OwnFiles find_own_files(const Layout& layout, const std::string& config_dir);
// The server's own Unix socket directories that are usable here; empty if it specifies none.
std::string own_socket_folders(const Layout& layout, const std::string& custom_conf = {});
// Copies them into the data directory, includes and all, once more when they have changed. Does nothing after the first
// start by pgdba. Blocking.
Result<void> take_own_files(const Layout& layout, const OwnFiles& files);

// ApplyConfig for a server that runs on files of its own.
Task<Result<Applied>> apply_elsewhere(Server& server, model::PgConfig config, BootTime deadline);
// AttendPg: its files are taken over, and a guardian watches it from now on (guardian/stranger.h).
struct Attended {
  std::vector<std::string> lacks;                   // features that require its restart
  std::map<std::string, model::ValueChange> waits;  // settings that its restart changes, as configured for the cluster
};
Task<Result<Attended>> attend(Server& server, BootTime deadline);
// The same answer for a server that has its guardian already: the agent that asked before may be gone, and settings
// change.
Task<Result<Attended>> shortcomings(Server& server, BootTime deadline);
// FinishRecovery: PostgreSQL itself finishes the recovery of a restored backup, on the files that came with it,
// reachable for us alone, and is shut down again. May be repeated after a crash.
Task<Result<void>> finish_recovery(Server& server, std::string config_dir, Progress* progress, BootTime deadline);

}  // namespace pgdba::pg
