// Writes a server's files and runs its services. Call these functions as the cluster's user (os/identity.h), unless
// they require root. All are idempotent.
#pragma once

#include <string>
#include <vector>

#include "base/secret.h"
#include "deploy/common/secrets.h"
#include "deploy/server/node_file.h"
#include "deploy/server/setup/texts.h"
#include "net/certificates.h"
#include "os/identity.h"

namespace pgdba::deploy {

// Creates the cluster's two directories, owned by its user. Requires root.
Result<void> make_directories(const NodeFile& node, const os::Identity& identity);
Result<void> make_state_directories(const NodeFile& node, const os::Identity& identity);
// Creates the directory if necessary, and sets its owner and mode. Root.
Result<void> give_directory(const std::string& path, mode_t mode, const os::Identity& identity);

Result<Secrets> ensure_secrets(const NodeFile& node);  // a data server creates missing ones
Result<void> write_secrets(const NodeFile& node, const Secrets& secrets);
Result<net::Authority> read_authority(const NodeFile& node);

// node.json, patroni.yml, the pooler's files, the password file. `first` as in texts.h.
Result<void> write_settings(const NodeFile& node, const Secrets& secrets, bool first);
Result<void> write_certificates(const NodeFile& node, const std::string& authority, const std::string& certificate,
                                const Secret& key);

inline const std::vector<std::string> kAllServices = {"etcd", "agent", "pooler", "keeper"};

bool has_systemd();
// By systemd's units where it runs, else by a supervisor of our own. Root; `names` as in texts.h.
Result<void> start_services(const NodeFile& node, const std::vector<std::string>& names, const os::Identity& identity);
// Stops the services permanently, in reverse order. If all are stopped, the supervisor exits too.
Result<void> stop_services(const NodeFile& node, const std::vector<std::string>& names, const os::Identity& identity,
                           Duration timeout);
std::optional<os::ProcessId> find_service_process(const NodeFile& node, const std::string& name);
// The number of automatic restarts. It does not increase while the service is stopped.
Result<int64_t> service_restarts(const NodeFile& node, const std::string& name);
std::string how_to_see_logs(const NodeFile& node);

// Removes both directories; call after stop_services(). Requires root.
Result<void> remove_everything(const NodeFile& node);

}  // namespace pgdba::deploy
