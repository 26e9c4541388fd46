#include "deploy/server/join/join_requirements.h"

#include <fmt/format.h>

#include <algorithm>

#include "deploy/common/programs.h"
#include "deploy/server/join/join.h"
#include "deploy/server/join/locales.h"
#include "deploy/server/node_common.h"
#include "net/http_client.h"
#include "net/log.h"
#include "net/port.h"
#include "os/files.h"
#include "wire/tuning_record.h"

namespace pgdba::deploy {

namespace {

// The cluster version is the lowest major.minor of the members. A new cluster has not determined it yet, and has the
// version of its first member.
Task<Result<std::string>> etcd_cluster_version(net::Loop& loop, const NodeFile& node) {
  net::TlsClientOptions options;
  options.ca_file = node.authority_certificate();
  options.cert_file = node.certificate();
  options.key_file = node.key();
  const auto tls = net::TlsContext::client(options);
  if (!tls) co_return std::unexpected(tls.error());
  for (const std::string& origin : node.etcd_urls()) {
    const auto url = net::parse_url(origin);
    if (!url) continue;
    const BootTime deadline = loop.after(2s);
    net::HttpConnection connection(loop, *url, *tls);
    if (const auto open = co_await connection.connect(deadline); !open) continue;
    net::Request request;
    request.target = "/version";
    const auto response = co_await connection.request(std::move(request), deadline);
    if (!response) continue;
    const wire::JsonValue reported = wire::parse_json_value(response->body).value_or(wire::JsonValue());
    std::string version = reported.text("etcdcluster");
    if (version == "not_decided" || version == "3.0.0") version = reported.text("etcdserver");
    if (version.find('.') != std::string::npos) co_return version.substr(0, version.rfind('.'));
  }
  co_return fail(Errc::unavailable, "no etcd member reported the cluster version");
}

Task<Result<void>> add_collations(net::Loop& loop, const NodeFile& node, const JoinRequest& request,
                                  Requirements& out) {
  const BootTime deadline = loop.after(10s);
  const auto in_use = co_await locales_in_use(loop, node, deadline);
  if (!in_use) out.unchecked.push_back("locales: " + in_use.error().text);
  if (request.locales.empty()) out.unchecked.emplace_back("locales: `locale -a` failed on this server");
  std::vector<std::string> locales = in_use.value_or(std::vector<std::string>());
  const UsedCollations used = co_await collations_in_use(loop, node, deadline);
  for (const std::string& error : used.errors) out.unchecked.push_back(kUncheckedCollations + error);
  for (const Collation& collation : used.collations) {
    out.collations.push_back(collation);
    if (!collation.icu && std::ranges::count(locales, collation.locale) == 0) locales.push_back(collation.locale);
  }
  co_return check_locales(locales, request.locales);
}

// A new server starts with the values in the files, including those that await a restart here.
constexpr const char* kStartupSettings = R"(
SELECT json_object_agg(s.name, coalesce((SELECT f.setting FROM pg_file_settings f WHERE lower(f.name) = s.name
  ORDER BY seqno DESC LIMIT 1), s.boot_val)) AS settings
FROM pg_settings s WHERE name IN ('shared_buffers', 'max_connections', 'shared_preload_libraries', 'dynamic_library_path'))";

Task<Result<void>> add_settings(net::Loop& loop, const NodeFile& node, Requirements& out) {
  const BootTime deadline = loop.after(5s);
  const client::Target cluster = node_target(node);
  client::Rest rest(loop, cluster.credentials, cluster.tls);
  const client::Call call{.url = https(node.self.address, kRestPort) + "/config", .login = true};
  const auto response = co_await rest.send(call, deadline);
  if (!response) co_return std::unexpected(response.error());
  if (response->status != 200) co_return fail(Errc::unavailable, client::message_of(*response));
  const wire::JsonValue config = wire::parse_json_value(response->body).value_or(wire::JsonValue());
  if (const auto* recorded = config[wire::kTuningKey].as_object()) {
    for (const auto& [name, value] : *recorded) {
      if (wire::has_computed_value(config, name)) out.computed.set(name, value);
    }
  }
  out.settings = wire::JsonValue::object();
  net::PgConnection db(loop);
  net::PgTarget target = superuser_at(node, "127.0.0.1", kPostgresPort);
  target.settings.emplace_back("search_path", "pg_catalog");
  if (auto open = co_await db.connect(std::move(target), deadline); !open) co_return open;
  const auto rows = co_await db.query(kStartupSettings, {}, deadline);
  if (!rows) co_return std::unexpected(rows.error());
  out.settings = wire::parse_json_value(rows->text(0, "settings").value_or("")).value_or(out.settings);
  co_return Result<void>();
}

// etcd refuses a new member while it cannot reach one of the others.
Task<Result<void>> check_etcd_members_respond(net::Loop& loop, const NodeFile& node, const std::string& joining) {
  for (const Server& server : node.servers) {
    if (!server.etcd || server.name == joining) continue;
    const bool responds = co_await net::port_is_open(loop, server.address, kEtcdPort, loop.after(3s));
    if (!responds)
      co_return fail(Errc::unavailable,
                     fmt::format("etcd on {} does not respond: start or remove that server first", server.name));
  }
  co_return Result<void>();
}

}  // namespace

Task<Result<Requirements>> requirements_for(net::Loop& loop, const NodeFile& node, const JoinRequest& request) {
  if (auto same = check_major_version(node, request); !same) co_return std::unexpected(same.error());
  Requirements out;
  size_t etcd_members = 0;
  for (const Server& server : node.servers) {
    if (server.name == request.name) continue;
    out.addresses.push_back(server.address);
    if (server.etcd) ++etcd_members;
  }
  if (request.role == Role::data) {
    out.architecture = machine_architecture();
    const auto compatible = co_await add_collations(loop, node, request, out);
    if (!compatible) co_return std::unexpected(compatible.error());
    const auto added = co_await add_settings(loop, node, out);
    if (!added) out.unchecked.push_back("memory settings and preloaded libraries: " + added.error().text);
  }
  if (etcd_members < kMostEtcd && request.role != Role::pooler) {
    if (request.role == Role::witness) {
      const auto complete = co_await check_etcd_members_respond(loop, node, request.name);
      if (!complete) co_return std::unexpected(complete.error());
    }
    const auto version = co_await etcd_cluster_version(loop, node);
    if (!version) out.unchecked.push_back("the etcd version: " + version.error().text);
    out.etcd_version = version.value_or("");
  }
  co_return out;
}

Result<void> consume_token(const NodeFile& node, const JoinRequest& request, WallTime now) {
  auto lock = os::FileLock::take(node.tokens() + ".lock", 0s);
  if (!lock) return fail(Errc::unavailable, "another command is creating a token; try again");
  auto text = os::read_file(node.tokens());
  auto tokens = text ? parse_issued(*text) : Result<std::vector<IssuedToken>>{};
  if (!tokens) return std::unexpected(tokens.error());
  if (auto good = use_token(*tokens, request.secret, request.name, request.address, now, request.role); !good)
    return good;
  return os::write_atomic(node.tokens(), format_issued(*tokens));
}

Result<void> validate_token(const NodeFile& node, const JoinRequest& request, WallTime now) {
  auto unsaved = parse_issued(os::read_file(node.tokens()).value_or("[]"));
  if (!unsaved) return std::unexpected(unsaved.error());
  return use_token(*unsaved, request.secret, request.name, request.address, now, request.role);
}

Task<net::Response> answer_requirements(net::Loop& loop, NodeFile node, std::string body, std::string peer_address) {
  const JoinRequest request = parse_request(body).value_or(JoinRequest());
  auto requirements = validate_token(node, request, loop.wall_now()).transform([] { return Requirements(); });
  if (requirements) requirements = co_await requirements_for(loop, node, request);
  net::Response out;
  out.headers = {{"Content-Type", "application/json"}};
  out.status = requirements ? 200 : 403;
  if (requirements) {
    out.body = format_requirements(*requirements);
  } else {
    log::warning("keeper", "join request rejected from={} name={} reason={}", peer_address, log::quoted(request.name),
                 log::quoted(requirements.error().text));
    out.body = wire::format_json_value(wire::JsonValue().set("error", requirements.error().text));
  }
  co_return out;
}

}  // namespace pgdba::deploy
