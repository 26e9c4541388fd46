#include "deploy/server/pooler_check.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/wait.h"
#include "net/port.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

constexpr Duration kPoolerProbe = 250ms;

Task<Result<net::Probe>> probe_pooler_port(net::Loop& loop, std::string address) {
  // The first attempt leaves no entry in the log of a running pooler.
  const BootTime deadline = loop.after(kPoolerProbe);
  if (co_await net::port_is_open(loop, address, kPoolerPort, deadline)) co_return net::Probe::accepted;
  co_return co_await net::probe_tcp(loop, std::move(address), kPoolerPort, deadline);
}

bool pooler_keeps_refusing(net::Loop& loop, const std::string& address, const Wait& wait) {
  while (net::run_blocking(loop, probe_pooler_port(loop, address), loop.after(2 * kPoolerProbe)) ==
         net::Probe::refused) {
    if (!wait.more()) return true;
  }
  return false;
}

bool changes_pooler_address(const std::string& line) {
  const std::vector<std::string> parts = split(line, '=');
  if (parts.size() != 2) return false;
  const auto name = trim(parts.front());
  const auto value = trim(parts.back());
  return (name == "listen_port" && parse_int(value) != kPoolerPort) ||
         (name == "listen_addr" && value != "*" && value != "0.0.0.0");
}

bool overrides_pooler_address(const NodeFile& node) {
  return std::ranges::any_of(split(os::read_file(node.in_directory("pooler.local.ini")).value_or(""), '\n'),
                             changes_pooler_address);
}

model::Condition refusing_pooler(model::Code code, const std::string& server) {
  return model::make_condition(code, {" on " + server, fmt::format("refusing connections to port {}", kPoolerPort),
                                      "; on that server, run: sudo pgdba start pooler"});
}

}  // namespace

void add_pooler_findings(net::Loop& loop, const NodeFile& node, Duration timeout, Sight& status) {
  if (overrides_pooler_address(node)) {
    status.conditions.push_back(model::condition("poolers_not_checked"));
    return;
  }
  const Wait wait(loop.after(timeout), 250ms);
  const auto agent_responds = [&](const Server& server) {
    const MemberSight* member = status.find(server.name);
    return member != nullptr && member->status;
  };
  if ((node.self.role == Role::pooler || agent_responds(node.self)) && pooler_keeps_refusing(loop, "127.0.0.1", wait) &&
      pooler_keeps_refusing(loop, node.self.address, wait))
    status.conditions.push_back(
        refusing_pooler("pooler_down", node.self.name).with("remedy", "sudo pgdba logs pooler --name " + node.cluster));
  for (const Server& server : node.servers) {
    if (server.name != node.self.name && agent_responds(server) && pooler_keeps_refusing(loop, server.address, wait))
      status.conditions.push_back(refusing_pooler("other_pooler_down", server.name));
  }
}

}  // namespace pgdba::deploy
