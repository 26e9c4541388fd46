#include "deploy/server/keeper/password_sync.h"

#include <algorithm>

#include "deploy/common/rotation_files.h"
#include "deploy/server/setup/setup.h"
#include "net/host_proof.h"
#include "net/log.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

Result<Server> authenticate_password_request(const NodeFile& node, const net::HostProof& proof,
                                             const wire::JsonValue& message, const std::string& peer_address) {
  std::vector<Server> hosts = node.servers;
  hosts.insert(hosts.end(), node.poolers.begin(), node.poolers.end());
  const auto host = std::ranges::find(hosts, message.text("from"), &Server::name);
  if (host == hosts.end() || host->role == Role::witness || (!host->has_data() && host->address != peer_address))
    return fail(Errc::denied, "the sender is not a data server or pooler host of " + node.cluster);
  const net::ExpectedHost expected{os::read_file(node.authority_certificate()).value_or(""), host->name, host->address,
                                   host->has_data()};
  if (!node.self.has_data() || message.text("to") != node.self.address || !net::proves_host(proof, expected))
    return fail(Errc::denied, "the request is not signed with the key of " + host->name);
  return *host;
}

}  // namespace

Task<Result<wire::JsonValue>> PasswordClient::call(std::string address, wire::JsonValue message, Duration timeout) {
  if (std::string authority = os::read_file(node_.authority_certificate()).value_or("");
      !http_ || authority != authority_) {
    net::TlsClientOptions options;
    options.ca_file = node_.authority_certificate();
    const auto tls = net::TlsContext::client(options);
    if (!tls) co_return std::unexpected(tls.error());
    http_ = std::make_shared<net::HttpClient>(loop_, *tls);
    authority_ = std::move(authority);
  }
  const std::string text =
      wire::format_json_value(message.set("from", node_.self.name).set("to", address), JsonStyle::compact);
  const auto signature = net::sign_message(Secret(os::read_file(node_.key()).value_or("")), text);
  if (!signature) co_return std::unexpected(signature.error());
  auto url = net::parse_url(https(address, kJoinPort) + wire::kRotationPath);
  if (!url) co_return std::unexpected(url.error());
  wire::JsonValue body;
  body.set("message", text).set("signature", *signature);
  net::Request request;
  request.method = "POST";
  request.body = wire::format_json_value(body.set("certificate", os::read_file(node_.certificate()).value_or("")));
  const auto http = http_;
  const auto response = co_await http->request(std::move(*url), std::move(request), loop_.after(timeout));
  if (!response) co_return std::unexpected(response.error());
  wire::JsonValue value = wire::parse_json_value(response->body).value_or(wire::JsonValue());
  if (response->status != 200) co_return fail(Errc::denied, value.text("error", "invalid response"));
  co_return value;
}

// A damaged file is replaced with another server's.
wire::PasswordRotation PasswordSync::stored() const {
  return read_rotation(node_.in_directory("secrets")).value_or(wire::PasswordRotation());
}

std::string PasswordSync::loaded_step() const {
  const wire::PasswordRotation rotation = stored();
  const std::string pooler = os::read_file(node_.directory() + wire::kPoolerRotationFile).value_or("");
  const bool waiting = rotation.generation != 0 && pooler != rotation.step() && find_service_process(node_, "pooler");
  return waiting ? pooler : rotation.step();
}

Result<void> PasswordSync::store(const wire::PasswordRotation& rotation, const wire::Passwords& passwords) const {
  auto done = store_rotation(node_.in_directory("secrets"), rotation, passwords, [&]() -> Result<void> {
    const auto current = read_node_file(node_.cluster);  // a command may have changed it
    if (!current) return std::unexpected(current.error());
    return ensure_secrets(*current).and_then(
        [&](const Secrets& secrets) { return write_settings(*current, secrets, false); });
  });
  if (done) log::info("keeper", "password rotation stored step={}", rotation.step());
  return done;
}

Task<void> PasswordSync::fetch(std::string address) {
  wire::JsonValue message;
  message.set("stored", stored().step()).set("loaded", loaded_step());
  const auto response = co_await client_.call(address, std::move(message), 1500ms);
  if (!response && response.error().code != Errc::denied) co_return;
  const auto done = response.and_then([&](const wire::JsonValue& value) -> Result<void> {
    if (value["rotation"].is_null()) return {};
    const auto rotation = wire::rotation_from_json(value["rotation"]);
    if (!rotation) return std::unexpected(rotation.error());
    if (!rotation->supersedes(stored())) return {};
    return store(*rotation, wire::passwords_from_json(value["passwords"]));
  });
  const std::string problem = done ? "" : done.error().text;
  if (std::exchange(logged_[address], problem) == problem || done) co_return;
  // For a few seconds after a join, the other keepers do not list the new host.
  if (response) {
    log::error("keeper", "could not store the passwords from {}: {}", address, problem);
  } else {
    log::info("keeper", "could not check {} for rotated passwords: {}", address, problem);
  }
}

Task<void> PasswordSync::poll() {
  std::vector<Task<void>> requests;
  for (const Server& server : node_.servers) {
    if (server.has_data() && server.name != node_.self.name) requests.push_back(fetch(server.address));
  }
  co_await loop_.all(std::move(requests));
}

Task<void> PasswordSync::run() {
  while (node_.self.role != Role::witness) {
    const BootTime began = loop_.now();
    co_await poll();
    co_await loop_.sleep_until(began + (stored().in_progress() ? 300ms : 2000ms));
  }
}

Result<wire::JsonValue> PasswordSync::answer_command(const wire::JsonValue& message) {
  if (!message["publish"].is_null()) {
    const auto done = expect_rotation_step(node_.in_directory("secrets"), message.text("previous"))
                          .and_then([&] { return wire::rotation_from_json(message["publish"]); })
                          .and_then([&](const wire::PasswordRotation& rotation) { return store(rotation, {}); });
    if (!done) return std::unexpected(done.error());
  }
  wire::JsonValue steps;
  for (const auto& [name, report] : reports_) {
    if (loop_.now() < report.received + 6s) steps.set(name, report.step);
  }
  return steps.set(node_.self.name, loaded_step());
}

Result<wire::JsonValue> PasswordSync::answer(const std::string& body, const std::string& peer_address) {
  const wire::JsonValue request = wire::parse_json_value(body).value_or(wire::JsonValue());
  const net::HostProof proof{request.text("certificate"), request.text("message"), request.text("signature")};
  const wire::JsonValue message = wire::parse_json_value(proof.message).value_or(wire::JsonValue());
  const auto host = authenticate_password_request(node_, proof, message, peer_address);
  if (!host) return std::unexpected(host.error());
  if (host->name == node_.self.name) return answer_command(message);
  reports_[host->name] = {message.text("loaded"), loop_.now()};
  wire::PasswordRotation rotation = stored();
  wire::JsonValue out = wire::JsonValue::object();
  if (rotation.generation == 0 || rotation.step() == message.text("stored")) return out;
  auto passwords = read_passwords(node_.in_directory("secrets"));
  if (!passwords) return std::unexpected(passwords.error());
  if (!host->has_data()) {
    const auto withheld = [](const auto& entry) { return entry.first != "pooler"; };
    std::erase_if(*passwords, withheld);
    std::erase_if(rotation.changes, withheld);
    rotation.retired.clear();
  }
  return out.set("rotation", wire::rotation_to_json(rotation)).set("passwords", wire::passwords_to_json(*passwords));
}

}  // namespace pgdba::deploy
