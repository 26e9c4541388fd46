// Shared by the `pgdba node` commands: finding the server and its cluster, preliminary checks, and final verification.
#pragma once

#include <functional>
#include <set>
#include <string>

#include "client/target.h"
#include "deploy/node_commands.h"
#include "deploy/server/join/token.h"
#include "deploy/server/node_file.h"
#include "deploy/server/servers.h"
#include "deploy/server/setup/setup.h"
#include "os/identity.h"

namespace pgdba::deploy {

Outcome<void> need_root();
// The cluster that this server belongs to.
Outcome<NodeFile> find_node(const NodeOptions& options);
// The cluster's members by the addresses that this server knows, with the authority and the password for changes.
Target node_target(const NodeFile& node);

// As etcd has them; what this server knew last where etcd does not answer.
std::vector<Server> newest_servers(Context& context, const NodeFile& node);

std::vector<Server> newest_pooler_hosts(Context& context, const NodeFile& node);

std::optional<WallTime> certificate_expiry(const std::string& path);  // none: the file is not readable

// Fails if the machine has lost the configured address, or if `set-address` was interrupted.
Outcome<void> check_own_address(const NodeFile& node);
std::string previous_address_file(const NodeFile& node);
// `create`, `join` or `set-address` has not finished, so etcd and the local files may disagree.
bool membership_changing(const NodeFile& node);
std::unexpected<Failure> removed_from_cluster(const NodeFile& node);

// Restores missing directories and generated files, and returns the cluster's user.
Outcome<os::Identity> prepare_server(const Context& context, const NodeFile& node);
// Starts all services, and waits for this server's etcd member, its PostgreSQL and a write through its pooler.
Done start_and_verify(Context& context, NodeFile node, const os::Identity& owner, BootTime deadline);
Done verify_services(Context& context, NodeFile node, const os::Identity& owner, BootTime deadline);

std::string requested_server_name(const NodeOptions& options);
// Name, address and programs of this server for a cluster that it is about to belong to.
Outcome<NodeFile> plan_node(const NodeOptions& options, const std::string& cluster, const Token* token);
// Whether `create` or `join` was interrupted. Rerunning the command resumes it.
bool half_made(const NodeFile& node);
Result<void> mark_half_made(const NodeFile& node, bool half);
// Checks ports, disk, locale, names, etcd's version and conflicting files. Reports all problems at once and changes
// nothing.
Outcome<void> check_server(const NodeFile& node);
// Whether ProtectHome in the systemd units covers this path or its target. False without systemd.
bool in_protected_home(const std::string& path);
// Warns about possible later problems: etcd's version, the host name, the clock, a firewall.
void warn_about_server(const Context& context, const NodeFile& node);

// Polls until the condition holds. A timeout error contains the last reason and the command that shows the logs.
Outcome<void> wait_until(const NodeFile& node, BootTime deadline, const std::string& what,
                         const std::function<Result<void>()>& holds);
// Retries until the agent at `address` has stored the patch; as the cluster's user.
// From the agent of this data server.
Result<std::string> read_dynamic_config(Context& context, const NodeFile& node);
Outcome<void> patch_dynamic_config(Context& context, const NodeFile& node, const std::string& address,
                                   const wire::JsonValue& patch, BootTime deadline, const std::string& what);
// Adds this server to the server list of a new etcd cluster, as soon as that responds.
Outcome<void> enlist_self(Context& context, const NodeFile& node, BootTime deadline);
// A write through this server's pooler, acknowledged; as the cluster's user. In a standby cluster, a read.
// Unless `report` is empty, prints it after a write, or a corresponding line after a read.
Outcome<void> wait_write(Context& context, const NodeFile& node, BootTime deadline, const std::string& report = {});

// node_repeat.cpp
enum class TokenUse { join, second_site };
bool is_set_up(const std::string& cluster);  // `create` or `join` has finished on this server
// Refuses arguments that do not describe this server. An expired token is accepted.
Outcome<ServerSetup> confirm_setup(Context& context, const NodeOptions& options, const std::string& cluster,
                                   const Token* token, TokenUse use);

// node_service_names.cpp
// Waits until the pooler of each host in `pending` presents these names in a TLS handshake. The others remain there.
Outcome<void> confirm_service_names(Context& context, const NodeFile& node, std::vector<Server>& pending,
                                    const std::set<std::string>& names, BootTime deadline);

// node_pooler.cpp
Done verify_pooler_host(Context& context, const NodeFile& node, BootTime deadline);
Done leave_as_pooler_host(Context& context, const NodeFile& node, const os::Identity& owner,
                          const NodeOptions& options);
Done remove_pooler_host(Context& context, dcs::Store& store, const NodeFile& node, const std::string& name);

Outcome<Token> read_token(const std::string& text);  // "-": from standard input
// Only in a dry run. Otherwise the issuing server decides by its own clock, and logs the attempt.
Outcome<void> refuse_expired_token(const Context& context, const Token& token);
// A new token of this server, and the line to type elsewhere; as the cluster's user.
Outcome<std::string> join_line(const Context& context, const NodeFile& node, int servers, Role role = Role::data);
void print_connection(const Context& context, const NodeFile& node);

}  // namespace pgdba::deploy
