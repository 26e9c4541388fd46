// The files of the pooler that `up` starts beside the nodes, below <root>/pooler: pooler.ini and userlist.txt, which each
// `up` writes anew, and local.ini, which it makes once for what the user adds (all 0600).
//
// Applications connect to it: database NAME is NAME on the primary, whoever that is; NAME_ro is NAME on a replica. Names
// and not a second port, because one address with one password line is then enough, because 6433 is PostgreSQL's own with
// --port-offset 1000, and because PgBouncer's file knows one listen_port. The log is <root>/log/pooler.log, bounded by the
// supervisor as the others are.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "deploy/common/cluster_file.h"
#include "deploy/common/secrets.h"
#include "deploy/supervisor/supervised.h"

namespace pgdba::deploy {

inline constexpr std::string_view kOwnIni = "local.ini";

std::string pooler_ini_text(const ClusterFile& cluster);
// local.ini as it is made, with these lines in [databases].
std::string own_ini_text(const std::vector<std::string>& databases);
// What somebody has added to [databases] of an `ini` that is about to be written anew.
std::vector<std::string> added_databases(std::string_view ini);
// The role that looks up everybody else's password, and the superuser, who is to reach the console while no server answers.
std::string userlist_text(const Secrets& secrets);
Spec pooler_spec(const ClusterFile& cluster);

// Folder and files. Nothing where a cluster has no pooler.
Result<void> write_pooler_files(const ClusterFile& cluster, const Secrets& secrets);

}  // namespace pgdba::deploy
