#include "deploy/server/keeper/service_updates.h"

#include <fmt/format.h>
#include <unistd.h>

#include <thread>

#include "deploy/common/host_services.h"
#include "deploy/server/addresses.h"
#include "deploy/server/server_deployment.h"
#include "deploy/server/setup/setup.h"
#include "net/log.h"
#include "net/self_restart.h"

namespace pgdba::deploy {

namespace {

HostServices host_services(const NodeFile& node) {
  const std::string& name = node.self.name;
  HostServices host;
  for (const Service& service : services(node)) {
    if (service.argv.front() == "self") host.services.push_back({name, service.argv});
  }
  if (!has_systemd()) host.add_supervisor(name, node.supervised(), node.in_state("log/supervisor.log"));
  return host;
}

std::string programs_url(const Server& server) {
  return https(server.address, kJoinPort) + wire::kProgramsPath;
}

Result<void> restart_through_keeper(net::Loop& loop, const NodeFile& node, const Server& server,
                                    const std::string& program) {
  net::TlsClientOptions options;
  options.ca_file = node.authority_certificate();
  options.cert_file = node.certificate();
  options.key_file = node.key();
  const auto tls = net::TlsContext::client(options);
  if (!tls || node.self.role == Role::pooler) return fail(Errc::denied, "this requires sudo on a data server");
  client::Rest rest(loop, {}, *tls);
  const auto response = rest.call(
      {programs_url(server), "POST", wire::format_json_value(wire::JsonValue().set("program", program))}, 75s);
  // A keeper that restarts itself may close the connection first.
  if (!response && program == "keeper" && response.error().code == Errc::timeout) return {};
  if (!response) return std::unexpected(response.error());
  if (response->status != 200) return fail(Errc::invalid, client::message_of(*response));
  return {};
}

void survey_keepers(net::Loop& loop, const NodeFile& node, const std::vector<Server>& hosts, Duration timeout,
                    ProgramSurvey& survey) {
  if (hosts.empty()) return;
  net::TlsClientOptions options;
  options.ca_file = node.authority_certificate();
  client::Rest rest(loop, {}, net::TlsContext::client(options).value_or(nullptr));
  std::vector<client::Call> calls;
  for (const Server& host : hosts) calls.push_back({.url = programs_url(host)});
  const auto responses = rest.calls(calls, timeout);
  for (size_t i = 0; i < hosts.size(); ++i) {
    auto states = responses[i].and_then([](const net::Response& each) { return wire::parse_programs(each.body); });
    if (!states) {
      survey.unchecked[hosts[i].name] = states.error().text;
      continue;
    }
    for (const wire::ProgramState& state : *states) {
      if (state.host != hosts[i].name) continue;
      survey.entries.push_back(
          {state, std::bind_front(restart_through_keeper, std::ref(loop), node, hosts[i], state.program)});
    }
  }
}

Task<void> listen_for_programs(net::Loop& loop, net::HttpServer& server, std::string host) {
  const auto open = co_await server.listen(host, kJoinPort, loop.after(5s));
  if (!open) log::warning("keeper", "other servers cannot restart the services of this host: {}", open.error().text);
}

}  // namespace

void enable_keeper_restart() {
  net::enable_self_restart("keeper", os::own_invocation(),
                           [](const os::Fd& executable) { return os::check_executable(executable); });
}

Task<net::Response> answer_programs(net::Loop& loop, NodeFile node, const net::Request& request,
                                    const net::PeerAddress& peer) {
  const HostServices host = host_services(node);
  net::Response response;
  response.headers.emplace_back("Content-Type", "application/json");
  std::string message = "restarted";
  if (request.path() != wire::kProgramsPath) {
    response.status = 404;
    message = "not found";
  } else if (request.method == "GET") {
    response.body = wire::format_programs(host.inspect());
    co_return response;
  } else if (request.method != "POST" || !peer.certificate_verified) {
    response.status = 403;
    message = "a restart requires the certificate of a server in this cluster";
  } else {
    const std::string program = wire::parse_json_value(request.body).value_or(wire::JsonValue()).text("program");
    log::info("keeper", "restart requested from={} service={}", peer.ip, log::quoted(program));
    const std::function<Result<void>()> restart =
        std::bind_front(&HostServices::restart, host, node.self.name, program);
    const auto done = co_await loop.offload(restart);
    if (!done) {
      response.status = 409;
      message = done.error().text;
    }
  }
  response.body = wire::format_json_value(wire::JsonValue().set("message", message));
  co_return response;
}

void start_programs_listener(const NodeFile& node) {
  std::thread([node] {
    net::Loop loop;
    net::HttpServerOptions options;
    options.max_connections = 32;
    options.body_bytes = 1024;
    options.tls.emplace();
    options.tls->cert_file = node.certificate();
    options.tls->key_file = node.key();
    options.tls->ca_file = node.authority_certificate();
    options.tls->client_certificate = net::TlsServerOptions::ClientCertificate::optional;
    net::HttpServer server(loop, options, std::bind_front(answer_programs, std::ref(loop), node));
    loop.spawn(listen_for_programs(loop, server, wildcard_host(node.self.address)), "listener");
    loop.run();
  }).detach();
}

// Root inspects this host directly, because its keeper may be of a version without the route.
ProgramSurvey ServerDeployment::survey_services(net::Loop& loop, const Sight& status, Duration timeout) const {
  ProgramSurvey survey;
  std::vector<Server> hosts = node_.servers;
  hosts.insert(hosts.end(), node_.poolers.begin(), node_.poolers.end());
  const auto user = owner();
  const bool direct = user && ::getuid() == 0;
  std::erase_if(hosts, [&](const Server& host) {
    const MemberSight* member = status.find(host.name);
    return (direct && host.name == node_.self.name) || (member != nullptr && !member->status);
  });
  survey_keepers(loop, node_, hosts, timeout, survey);
  if (!direct) return survey;
  const os::ActAs inspecting(*user);
  const HostServices host = host_services(node_);
  for (const wire::ProgramState& state : host.inspect()) {
    const auto restart = [host, state, user] {
      const os::ActAs restarting(*user);
      return host.restart(state.host, state.program);
    };
    survey.entries.push_back({state, restart});
  }
  return survey;
}

}  // namespace pgdba::deploy
