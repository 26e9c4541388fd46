// Password rotation on servers. The command talks only to the local keeper, from which the other hosts fetch the state.
#include "deploy/password_hosts.h"
#include "deploy/server/keeper/password_sync.h"
#include "deploy/server/server_deployment.h"
#include "deploy/server/servers.h"
#include "net/port.h"

namespace pgdba::deploy {

namespace {

class ServerPasswordHosts final : public PasswordHosts {
 public:
  explicit ServerPasswordHosts(NodeFile self) : node_(std::move(self)), client_(loop_, node_) {}

  Result<std::vector<PasswordHost>> survey() override {
    const auto steps = call_keeper(wire::JsonValue());
    if (!steps) return std::unexpected(steps.error());
    node_ = read_node_file(node_.cluster).value_or(node_);
    std::vector<Server> servers = node_.servers;
    servers.insert(servers.end(), node_.poolers.begin(), node_.poolers.end());
    std::erase_if(servers, [](const Server& server) { return server.role == Role::witness; });
    std::vector<PasswordHost> hosts(servers.size());
    std::vector<Task<void>> probes;
    for (size_t i = 0; i < servers.size(); ++i) probes.push_back(probe(servers[i], *steps, hosts[i]));
    if (!loop_.run_blocking(loop_.all(std::move(probes)), loop_.after(10s)))
      return fail(Errc::timeout, "timed out while probing the hosts");
    return hosts;
  }

  Result<void> publish(const wire::PasswordRotation& rotation, const std::string& previous_step) override {
    wire::JsonValue message;
    message.set("publish", wire::rotation_to_json(rotation)).set("previous", previous_step);
    return call_keeper(message).transform([](const wire::JsonValue&) {});
  }

 private:
  Result<wire::JsonValue> call_keeper(const wire::JsonValue& message) {
    return net::run_blocking(loop_, client_.call(node_.self.address, message, 10s), loop_.after(11s))
        .transform_error([&](Error error) { return std::move(error).context("the keeper of " + node_.self.name); });
  }

  Task<void> probe(const Server& server, const wire::JsonValue& steps, PasswordHost& host) {
    host.name = server.name;
    host.step = steps.text(server.name);
    bool running = co_await net::port_is_open(loop_, server.address, kPoolerPort, loop_.after(500ms));
    if (running) host.pooler = superuser_at(node_, server.address, kPoolerPort);
    bool fetches = !steps[server.name].is_null();
    if (fetches && server.has_data())  // a report outlives its keeper by a few seconds
      fetches = co_await net::port_is_open(loop_, server.address, kJoinPort, loop_.after(500ms));
    if (fetches) co_return;
    if (!running && server.has_data())
      running = co_await net::port_is_open(loop_, server.address, kRestPort, loop_.after(500ms));
    host.state = running ? PasswordHost::State::unsupported : PasswordHost::State::down;
  }

  net::Loop loop_;
  NodeFile node_;
  PasswordClient client_;
};

}  // namespace

Outcome<std::shared_ptr<PasswordHosts>> ServerDeployment::password_hosts() const {
  if (!node_.self.has_data())
    return give_up(Exit::refused, "this host does not store the cluster's passwords",
                   "the same command on a data server");
  return std::make_shared<ServerPasswordHosts>(node_);
}

}  // namespace pgdba::deploy
