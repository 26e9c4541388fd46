// The agent's HTTP server: its options, and which component answers a request.
#include <fmt/format.h>

#include "agent/agent.h"
#include "base/version.h"
#include "net/log.h"

namespace pgdba::agent {

net::HttpServerOptions Agent::server_options() const {
  const conf::RestapiSettings& rest = settings_.restapi;
  net::HttpServerOptions options;
  if (rest.server_tokens == "minimal") {
    options.server_name = fmt::format("Patroni/{}", kPatroniVersion);
  } else if (rest.server_tokens == "productonly") {
    options.server_name = "Patroni";
  }
  for (const auto& [name, value] : rest.extra_headers) options.extra_headers.emplace_back(name, value);
  if (!rest.certfile.empty()) {
    net::TlsServerOptions tls;
    tls.cert_file = rest.certfile;
    tls.key_file = rest.keyfile;
    tls.key_password = rest.keyfile_password;
    tls.ca_file = rest.cafile;
    tls.ciphers = rest.ciphers;
    using Verify = conf::RestapiSettings::VerifyClient;
    using Want = net::TlsServerOptions::ClientCertificate;
    tls.client_certificate = rest.verify_client == Verify::required   ? Want::required
                             : rest.verify_client == Verify::optional ? Want::optional
                                                                      : Want::none;
    options.tls = tls;
  }
  options.doorkeeper = [this](const net::Request& head, const net::PeerAddress& peer) {
    if (PoolerRelay::takes(head)) return pooler_relay_.refuse(head);
    return ui::Site::takes(head) ? site_.refuse_early(head, peer) : api_.refuse_early(head, peer);
  };
  return options;
}

Task<Result<void>> Agent::serve() {
  net::HttpHandler handler = [this](const net::Request& request, const net::PeerAddress& peer) {
    if (request.method == "POST" && request.target == kHeartbeatPath) return answer_heartbeat(request, peer);
    if (request.method == "POST" && request.target == "/reload") return answer_reload(request, peer);
    if (FailsafeApi::takes(request)) return failsafe_.answer(request, peer);
    if (PoolerRelay::takes(request)) return pooler_relay_.answer(request, peer);
    if (UpgradeApi::takes(request)) return upgrade_api_.answer(request, peer);
    if (ProgramUpdates::takes(request)) return updates_.answer(request, peer);
    if (SiteApi::takes(request)) return site_api_.answer(request, peer);
    if (Backups::takes(request)) return backups_.answer(request, peer);
    if (ClientAccess::takes(request)) return client_access_.answer(request, peer);
    if (RotationFollower::takes(request)) return access_.rotation().answer(request, peer);
    if (SettingsCheck::takes(request)) return settings_check_.answer(request, peer);
    if (ActionCheckApi::takes(request)) return action_check_.answer(request, peer);
    return ui::Site::takes(request) ? site_.answer(request, peer) : api_.answer(request, peer);
  };
  net::HttpServerOptions options = server_options();
  options.streams = [this](const net::Request& request, const net::PeerAddress&) { return site_.stream(request); };
  server_ = std::make_unique<net::HttpServer>(loop_, std::move(options), std::move(handler));
  const conf::Address& at = settings_.restapi.listen;
  auto listening = co_await server_->listen(at.host, at.port, loop_.after(10s));
  if (!listening) co_return std::unexpected(std::move(listening.error()).context("restapi.listen"));
  log::info("agent", "REST API listens on {}", conf::format_address(at));
  co_return Result<void>();
}

}  // namespace pgdba::agent
