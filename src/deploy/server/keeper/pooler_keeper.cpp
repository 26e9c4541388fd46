#include "deploy/server/keeper/pooler_keeper.h"

#include <csignal>

#include "deploy/server/join/join.h"
#include "deploy/server/keeper/password_sync.h"
#include "deploy/server/keeper/renewal.h"
#include "deploy/server/monitoring/state.h"
#include "deploy/server/setup/setup.h"
#include "net/log.h"
#include "net/notify.h"
#include "net/tls_files.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

bool includes_host(const std::vector<Server>& hosts, const Server& host) {
  const auto found = std::ranges::find(hosts, host.name, &Server::name);
  return found != hosts.end() && found->address == host.address;
}

Result<void> refresh_pooler_host(net::Loop& loop, NodeFile& node) {
  const auto state = call_keepers(loop, node, "/pooler/state");
  if (!state) return std::unexpected(state.error());
  NodeFile current = node;
  current.servers = servers_of((*state)["servers"]);
  current.poolers = servers_of((*state)["poolers"]);
  if (!includes_host(current.poolers, node.self))
    return fail(Errc::not_found,
                "this host was removed from the cluster: sudo pgdba node reset --cluster " + node.cluster);
  if (current != node) {
    auto written =
        ensure_secrets(node).and_then([&](const Secrets& secrets) { return write_settings(current, secrets, false); });
    if (!written) return written;
    node = std::move(current);
  }
  const std::string authority = state->text("authority");
  if (net::succeeds(authority, os::read_file(node.authority_certificate()).value_or(""))) {
    if (auto written = os::write_atomic(node.authority_certificate(), authority, 0644); !written) return written;
    log::info("keeper", "renewed CA certificate installed");
  }
  if (auto stored = store_monitoring(node, state->boolean("monitoring", monitoring_enabled(node))); !stored)
    return stored;
  if (const wire::JsonValue& names = (*state)["service_names"]; !names.is_null()) {
    if (auto stored = store_service_names(node, service_names_of(names)); !stored) return stored;
  }
  if (!needs_renewal(node, loop.wall_now())) return {};
  const auto renewed = call_keepers(loop, node, "/pooler/renew");
  return install_renewed(
      node, renewed.transform([](const wire::JsonValue& reply) { return reply.text("certificate"); }), loop.wall_now());
}

}  // namespace

Result<wire::JsonValue> call_keepers(net::Loop& loop, const NodeFile& node, const char* path) {
  const auto secrets = ensure_secrets(node);
  if (!secrets) return std::unexpected(secrets.error());
  const JoinRequest request{secrets->pooler, node.self.name, node.self.address,
                            os::read_file(node.certificate()).and_then(net::public_key_of).value_or("")};
  Error error{Errc::unavailable, "no data server is known"};
  for (const Server& server : node.servers) {
    if (!server.has_data()) continue;
    auto response = net::run_blocking(
        loop, post_to_keeper(loop, server.address, node.authority_certificate(), path, request), loop.after(5s));
    if (response) return response;
    if (error.code != Errc::denied) error = response.error();
  }
  return std::unexpected(error);
}

Result<bool> pooler_host_listed(net::Loop& loop, const NodeFile& node) {
  return call_keepers(loop, node, "/pooler/state").transform([&](const wire::JsonValue& state) {
    return includes_host(servers_of(state["poolers"]), node.self);
  });
}

// Every file is replaced atomically, so SIGTERM needs no handler.
void run_pooler_keeper(NodeFile node) {
  net::Loop loop;
  net::notify_systemd("READY=1");
  std::optional<net::TlsFiles> loaded;
  std::string problem;
  PasswordSync passwords(loop, node);
  loop.run_blocking(passwords.poll(), loop.after(5s));
  for (;;) {
    const auto refreshed = refresh_pooler_host(loop, node).and_then([&] { return configure_pooler_metrics(node); });
    if (refreshed.value_or(false)) loaded.reset();
    const std::string text = refreshed ? "" : refreshed.error().text;
    if (std::exchange(problem, text) != text && !refreshed) log::warning("keeper", "{}", text);
    // A pooler that has just started does not handle SIGHUP yet, so the signal follows the pause.
    const auto pooler = !loaded || loaded->changed() ? find_service_process(node, "pooler") : std::nullopt;
    loop.run_blocking(passwords.run(), loop.after(5s));
    if (!pooler) continue;
    loaded = net::TlsFiles({node.certificate(), node.authority_certificate()});
    os::send_signal(*pooler, SIGHUP);
  }
}

}  // namespace pgdba::deploy
