// `pgdba node create`: sets up the first server of a cluster. It runs the checks, writes the files, starts the services
// and verifies a write through the pooler. Finally it prints the command with which other servers join.
#include <fmt/format.h>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "deploy/server/addresses.h"
#include "deploy/server/host_certificate.h"
#include "deploy/server/node_common.h"
#include "deploy/server/service_names.h"
#include "deploy/server/setup/adopt.h"
#include "deploy/server/setup/sizing.h"
#include "deploy/server/sites/standby_site.h"
#include "os/files.h"
#include "wire/access_settings.h"
#include "wire/strict_default.h"

namespace pgdba::deploy {

namespace {

std::string first_member(const NodeFile& node) {
  return fmt::format("{}={}", node.self.name, https(node.self.address, kEtcdPeerPort));
}

// Prints every file that would be written, with secrets replaced by ***.
void print_plan(const Context& context, const NodeFile& node, const os::Identity& identity,
                const std::set<std::string>& service_names) {
  Secrets hidden;
  for (Secret* secret : {&hidden.superuser, &hidden.replication, &hidden.rewind, &hidden.rest, &hidden.pooler})
    *secret = Secret("***");
  std::string out =
      fmt::format("would create cluster {} with this server, {} at {}, as user {}; PostgreSQL {} from {}\n",
                  node.cluster, node.self.name, describe_address(node.self.address, node.self.dns_name), identity.user,
                  node.pg_major, node.bin_dir);
  if (!node.data_dir.empty()) {
    out += fmt::format("would start PostgreSQL with the data in {}, after setting new passwords for {}, {} and {}\n",
                       node.data_dir, kSuperuser, kReplicator, kRewinder);
  }
  out += fmt::format(
      "would create in {}: a CA (ca.crt, ca.key), this server's server.crt and server.key, passwords in "
      "secrets/, and the derived files "
      "userlist.txt and pgpass\n",
      node.directory());
  for (const std::string& name : service_names)
    out += fmt::format("would include {} in every pooler's certificate\n", name);
  const auto file = [&](const std::string& path, const std::string& text) {
    out += fmt::format("\n==> {} <==\n{}", path, text);
  };
  file(node.yaml(), agent_text(node, hidden, true));
  file(node.pooler_ini(), pooler_text(node));
  file(node.etcd_yaml(), etcd_text(node, {first_member(node), false}));
  for (const Service& service : services(node)) {
    if (has_systemd())
      file("/etc/systemd/system/" + unit_name(node, service), unit_text(node, service, "pgdba", identity.user));
    else
      out += fmt::format("\nwould run {} under pgdba's own supervisor: {}\n", service.name, join(service.argv, " "));
  }
  context.progress.plan(out);
}

Result<void> write_files(NodeFile& node, StandbySite* site, const std::set<std::string>& service_names, WallTime now) {
  if (auto done = mark_half_made(node, true); !done) return done;
  auto authority = read_authority(node);
  if (!authority && authority.error().code == Errc::not_found) {
    authority = net::make_authority(node.cluster);
    if (!authority) return std::unexpected(authority.error());
    if (auto done = os::write_atomic(node.authority_certificate(), authority->certificate, 0644); !done) return done;
    if (auto done = os::write_atomic(node.authority_key(), authority->key.reveal()); !done) return done;
  }
  if (!authority) return std::unexpected(authority.error());
  if (auto linked = site != nullptr ? site->link(node) : Result<void>(); !linked) return linked;
  auto secrets = ensure_secrets(node);
  if (!secrets) return std::unexpected(secrets.error());
  auto pair = net::make_key_pair();
  if (!pair) return std::unexpected(pair.error());
  // The keeper copies the list to etcd. An interrupted attempt may have stored other names.
  if (const ServiceNames stored = stored_service_names(node); stored.names != service_names) {
    if (auto done = store_service_names(node, stored.changed_to(service_names, now)); !done) return done;
  }
  auto certificate = sign_host(*authority, pair->public_key, node.self, service_names);
  if (!certificate) return std::unexpected(certificate.error());
  if (auto done = write_certificates(node, authority->certificate, *certificate, pair->private_key); !done) return done;
  if (auto done = os::write_atomic(node.etcd_yaml(), etcd_text(node, {first_member(node), false})); !done) return done;
  return write_settings(node, *secrets, true);
}

// A server that was there before: its roles for the cluster get their passwords, while nothing else runs on its data.
Outcome<void> adopt(Context& context, const NodeFile& node, const os::Identity& identity) {
  auto secrets = [&] {
    const os::ActAs act(identity);
    return ensure_secrets(node);
  }();
  if (!secrets) return std::unexpected(as_failure(secrets.error()));
  const BootTime deadline = context.loop.after(5min);  // it may have to recover from a crash
  auto old =
      net::run_blocking(context.loop, let_members_in(context.loop, node, *secrets, identity, deadline), deadline);
  if (!old) return std::unexpected(as_failure(old.error()));
  if (!old->empty())
    context.progress.warn(
        fmt::format("MD5 password hashes cannot be used to log in: set the passwords of {} again", join(*old, ", ")));
  context.progress.phase(fmt::format("adopted the data directory {}", node.data_dir));
  return {};
}

// Not in bootstrap.dcs, which is ignored by a resumed create and for data that brings its own configuration.
Outcome<void> store_defaults(Context& context, const NodeFile& node, bool require_tls, BootTime deadline) {
  wire::JsonValue patch, access;
  access.set("config_login", true);
  if (require_tls || node.initial_config.is_null()) access.set("require_tls", "all");  // a second site inherits it
  patch.set(wire::kAccessKey, access).set(wire::kStrictKey, wire::strict_default_section());
  return patch_dynamic_config(context, node, node.self.address, patch, deadline, "the default settings");
}

Outcome<void> finish(Context& context, NodeFile& node, bool require_tls, BootTime deadline) {
  auto certificate = os::read_file(node.certificate());
  const auto ends = certificate ? net::certificate_ends(*certificate) : std::unexpected(certificate.error());
  if (!ends) return std::unexpected(as_failure(ends.error()));
  node.self.certificate_ends = format_utc(*ends);
  node.servers = {node.self};
  if (auto listed = enlist_self(context, node, deadline); !listed) return listed;
  context.progress.phase("etcd is reachable");
  if (auto wrote = wait_write(context, node, deadline, "a write through the pooler was acknowledged"); !wrote)
    return wrote;
  if (auto stored = store_defaults(context, node, require_tls, deadline); !stored) return stored;
  if (const auto names = stored_service_names(node).names; !names.empty()) {
    std::vector<Server> pending = {node.self};
    if (auto confirmed = confirm_service_names(context, node, pending, names, deadline); !confirmed) return confirmed;
  }
  create_statements_extension(context, node);
  if (!node.data_dir.empty())
    context.progress.say("The adopted server keeps its settings. To review them: sudo pgdba cluster config tune");
  auto secrets = ensure_secrets(node);
  // From now on, no server runs initdb.
  auto done = secrets ? write_settings(node, *secrets, false) : Result<void>(std::unexpected(secrets.error()));
  if (done) done = mark_half_made(node, false);
  if (done) done = os::remove_tree(StandbySite::offer_file(node));
  if (!done) return std::unexpected(as_failure(done.error()));
  return {};
}

// Checks this server against the source of its data, and determines its initial settings.
Outcome<void> plan_data(Context& context, const NodeOptions& options, NodeFile& node, const os::Identity& identity,
                        StandbySite* site) {
  if (os::exists(node.yaml()) && os::exists(StandbySite::offer_file(node)) != (site != nullptr)) {
    return give_up(
        Exit::refused, fmt::format("the creation of {} was started with other options", node.cluster),
        site != nullptr ? "the same command without --standby-of" : "the same command with --standby-of TOKEN");
  }
  if (site != nullptr) return site->check(node, identity, options);
  if (node.data_dir.empty()) {
    node.tuning = initial_tuning(context.progress, node);
    return {};
  }
  auto settings = settings_of_data(node);
  if (!settings) return std::unexpected(as_failure(settings.error()));
  node.adopted = std::move(*settings);
  return {};
}

Outcome<ServerSetup> create_first_server(Context& context, const NodeOptions& options, StandbySite* site) {
  if (auto problem = problem_with_name(options.cluster))
    return give_up(Exit::usage, fmt::format("--cluster {} {}", options.cluster, *problem),
                   "sudo pgdba node create --cluster prod");
  const auto service_names = parse_service_names(options.service_names);
  if (!service_names) return std::unexpected(service_names.error());
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  const Token* token = site != nullptr ? &site->token() : nullptr;
  if (is_set_up(options.cluster)) return confirm_setup(context, options, options.cluster, token, TokenUse::second_site);
  if (auto valid = token != nullptr ? refuse_expired_token(context, *token) : Outcome<void>(); !valid)
    return std::unexpected(valid.error());
  auto node = plan_node(options, options.cluster, token);
  if (!node) return std::unexpected(node.error());
  if (auto known = check_known_pg_version(node->pg_major); !known) return std::unexpected(as_failure(known.error()));
  node->self.etcd = node->self.authority = true;
  node->servers = {node->self};
  node->retry_transactions = true;
  node->current_reads = true;
  const bool again = half_made(*node);
  if (!again) {
    if (auto good = check_server(*node); !good) return std::unexpected(good.error());
    warn_about_server(context, *node);
  }
  auto identity = os::choose_identity(node->data());  // its owner, if it is there
  if (!identity) return std::unexpected(as_failure(identity.error()));
  if (auto planned = plan_data(context, options, *node, *identity, site); !planned)
    return std::unexpected(planned.error());
  if (context.progress.dry_run() && site != nullptr) {
    context.progress.plan(fmt::format("would create cluster {} with this server, {} at {}, as a standby site of {}\n",
                                      node->cluster, node->self.name, node->self.address, site->token().address));
    return ServerSetup();
  }
  if (context.progress.dry_run()) {
    print_plan(context, *node, *identity, *service_names);
    return ServerSetup();
  }
  if (!node->data_dir.empty() && !again) {
    auto sure = context.progress.confirm(fmt::format(
        "Role {} in {} will get a new password, and clients will need TLS. Continue?", kSuperuser, node->data_dir));
    if (!sure) return std::unexpected(sure.error());
  }
  const auto timeout = from_seconds(options.timeout_s);
  BootTime deadline = context.loop.after(timeout);
  if (auto made = make_directories(*node, *identity); !made) return std::unexpected(as_failure(made.error()));
  {
    const os::ActAs act(*identity);
    if (auto done = write_files(*node, site, *service_names, context.loop.wall_now()); !done)
      return std::unexpected(as_failure(done.error()));
  }
  context.progress.phase(fmt::format("{}: files in {}, data in {}", node->cluster, node->directory(), node->state()));
  if (!node->data_dir.empty() && !problem_with_data(node->data_dir)) {
    if (auto done = adopt(context, *node, *identity); !done) return std::unexpected(done.error());
  }
  if (auto done = start_services(*node, kAllServices, *identity); !done)
    return std::unexpected(as_failure(done.error()));
  const os::ActAs act(*identity);
  if (site != nullptr) {
    if (auto done = site->wait_until_streaming(*node, timeout); !done) return std::unexpected(done.error());
    deadline = context.loop.after(timeout);
  }
  if (auto done = finish(context, *node, options.require_tls, deadline); !done) return std::unexpected(done.error());
  auto line = join_line(context, *node, 2);
  if (!line) return std::unexpected(line.error());
  print_connection(context, *node);
  context.progress.say("On each of two more servers, within an hour:");
  return ServerSetup{true, std::move(*line)};
}

}  // namespace

Outcome<ServerSetup> node_create(Context& context, const NodeOptions& options) {
  if (options.token.empty() && options.cluster.empty())
    return give_up(Exit::usage, "--cluster is required", "sudo pgdba node create --cluster prod");
  if (options.token.empty()) return create_first_server(context, options, nullptr);
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  const auto token = read_token(options.token);
  if (!token)
    return give_up(token.error().exit, token.error().text, "sudo pgdba node token --standby   on the first site");
  NodeOptions named = options;
  if (named.cluster.empty()) named.cluster = token->cluster;
  StandbySite site(context, *token);
  return create_first_server(context, named, &site);
}

Outcome<std::string> node_token(Context& context, const NodeOptions& options) {
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  if (!node->self.authority) {
    std::vector<std::string> able;
    for (const Server& server : node->servers) {
      if (server.authority) able.push_back(server.name);
    }
    return give_up(Exit::refused, "this server does not have the CA key",
                   fmt::format("sudo pgdba node token   on {}", join(able, " or ")));
  }
  auto identity = os::choose_identity(node->state());
  if (!identity) return std::unexpected(as_failure(identity.error()));
  const os::ActAs act(*identity);
  if (options.standby) return standby_site_line(context, *node);
  auto line = join_line(context, *node, options.servers, parse_role(options.role).value_or(Role::data));
  if (!line) return std::unexpected(line.error());
  context.progress.say(fmt::format("On {}, within an hour:", options.servers == 1
                                                                 ? "the new server"
                                                                 : fmt::format("{} new servers", options.servers)));
  return line;
}

}  // namespace pgdba::deploy
