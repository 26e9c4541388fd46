// A data directory and a server that pgdba has not made: how they are told apart from a member's, and on which files
// they run.
//
// Invariant: a postmaster that somebody else has started keeps the files that it was started with until pgdba restarts
// it. Until then ApplyConfig writes postgresql.auto.conf alone, which wins over them, and lines for the other members
// behind those of its own pg_hba.conf: whoever could connect still can, and whoever takes pgdba away again has the old
// files. Its settings are copied to postgresql.base.conf and pg_hba.base.conf, wherever they were, so that clones and
// the next start have them.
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

// Whether a cluster has left its record in this data directory. What has none is not ours to make a standby of (G2).
bool has_record(const Layout& layout);
// The postmaster that runs here on files of its own; nullopt: none, or one that pgdba has started.
std::optional<pid_t> postmaster_elsewhere(const Layout& layout);
// All but `obstacle`. Blocking, a handful of small files.
model::Newcomer look_for_newcomer(const Layout& layout);
std::string port_obstacle(const model::Newcomer& newcomer, uint16_t configured);
// What ApplyConfig has made of a server that runs on files of its own; not_found if there has been none.
Result<model::PgConfig> config_applied_elsewhere(const Layout& layout);
// The same, or else the configuration of a standalone primary.
Result<model::PgConfig> config_elsewhere(const Layout& layout);

// It belongs to a cluster from now on: its record is in the data directory, and it is no newcomer any more.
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
// The folders of a server's own unix sockets, as far as they can be used here; empty: it names none.
std::string own_socket_folders(const Layout& layout, const std::string& custom_conf = {});
// Copies them into the data directory, includes and all, once more when they have changed. Does nothing after the first
// start by pgdba. Blocking.
Result<void> take_own_files(const Layout& layout, const OwnFiles& files);

// ApplyConfig for a server that runs on files of its own.
Task<Result<Applied>> apply_elsewhere(Server& server, model::PgConfig config, BootTime deadline);
// AttendPg: its files are taken over, and a guardian watches it from now on (guardian/stranger.h).
struct Attended {
  std::vector<std::string> lacks;                   // what will not work before its restart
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
