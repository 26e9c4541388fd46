#include "deploy/server/sites/site_offer.h"

#include <fmt/format.h>
#include <sys/statvfs.h>

#include <algorithm>

#include "base/units.h"
#include "deploy/common/rotation_files.h"
#include "deploy/server/addresses.h"
#include "deploy/server/join/join_requirements.h"
#include "deploy/server/node_common.h"
#include "net/log.h"
#include "os/files.h"
#include "wire/backup_plan.h"
#include "wire/config_json.h"
#include "wire/site_json.h"

namespace pgdba::deploy {

namespace {

using wire::JsonValue;

Task<Result<JsonValue>> call_site_agent(net::Loop& loop, const NodeFile& node, const client::Call& call) {
  const client::Target cluster = node_target(node);
  client::Rest rest(loop, cluster.credentials, cluster.tls);
  const auto response = co_await rest.send(call, loop.after(5s));
  if (!response) co_return std::unexpected(response.error());
  if (response->status != 200) co_return fail(Errc::invalid, client::message_of(*response));
  co_return wire::parse_json_value(response->body);
}

// Backups, archiving and declared slots belong to one site.
JsonValue second_site_config(const JsonValue& config, const model::SiteConfig& site) {
  JsonValue removal, postgresql, parameters;
  for (const char* name : {"archive_command", "archive_library", "archive_mode", "restore_command"})
    parameters.set(name, nullptr);
  for (const char* name : {"pause", "slots", "permanent_slots", "permanent_replication_slots", wire::kSiteKey})
    removal.set(name, nullptr);
  postgresql.set("parameters", parameters).set("recovery_conf", nullptr).set("create_replica_methods", nullptr);
  removal.set(wire::kBackupKey, nullptr).set("postgresql", postgresql);
  return patched_config(patched_config(config, removal), wire::site_patch(site));
}

Task<Result<std::string>> link_second_site(net::Loop& loop, const NodeFile& node, const JsonValue& config,
                                           model::SiteConfig site) {
  const auto authority = os::read_file(node.authority_certificate());
  if (!authority) co_return std::unexpected(authority.error());
  auto passwords = read_passwords(node.in_directory("secrets"));
  if (!passwords) co_return std::unexpected(passwords.error());
  passwords->erase("rest");
  site.state.first = true;
  site.state.generation = 1;
  const JsonValue patch = patched_config(slot_limit_patch(config, node.data() + "/pg_wal"), wire::site_patch(site));
  const client::Call call{https(node.self.address, kRestPort) + "/config", "PATCH", wire::format_json_value(patch)};
  const auto stored = co_await call_site_agent(loop, node, call);
  if (!stored) co_return std::unexpected(stored.error());
  log::info("keeper", "second site linked address={}", site.other.hosts.front());

  model::SiteConfig second{site.link, {}, {node.cluster, {}, *authority}};
  second.state.standby = true;
  second.state.other_generation = site.state.generation;
  for (const Server& server : node.servers) {
    if (server.has_data()) second.other.hosts.push_back(server.address);
  }
  JsonValue out;
  out.set("config", second_site_config(config, second)).set("passwords", wire::passwords_to_json(*passwords));
  out.set("current_reads", node.current_reads);
  co_return wire::format_json_value(out.set("retry_transactions", node.retry_transactions), JsonStyle::compact);
}

Task<Result<std::string>> offer_to_second_site(net::Loop& loop, const NodeFile& node, const std::string& body) {
  JoinRequest request = parse_request(body).value_or(JoinRequest());
  request.role = Role::site;
  if (auto valid = validate_token(node, request, loop.wall_now()); !valid) co_return std::unexpected(valid.error());
  model::SiteConfig site;
  site.link = net::sha256_hex("link " + request.secret.reveal()).substr(0, 16);
  const auto config = co_await linkable_config(loop, node, site.link);
  if (!config) co_return std::unexpected(config.error());
  const JsonValue fields = wire::parse_json_value(body).value_or(JsonValue());
  if (fields["site"].is_null()) {
    request.role = Role::data;
    const auto required = co_await requirements_for(loop, node, request);
    co_return required.transform(format_requirements);
  }
  site.other = wire::site_address_of(fields["site"]);
  site.other.hosts.assign(1, request.address);
  if (problem_with_address(request.address) || problem_with_name(site.other.cluster) ||
      !net::fingerprint(site.other.authority))
    co_return fail(Errc::invalid, "the address, name or CA certificate of the new site is invalid");
  if (auto used = consume_token(node, request, loop.wall_now()); !used) co_return std::unexpected(used.error());
  co_return co_await link_second_site(loop, node, *config, site);
}

}  // namespace

JsonValue patched_config(const JsonValue& config, const JsonValue& patch) {
  const auto patched = wire::patch_config(wire::format_json_value(config), wire::format_json_value(patch));
  return patched ? wire::parse_json_value(patched->json).value_or(config) : config;
}

JsonValue slot_limit_patch(const JsonValue& config, const std::string& directory) {
  constexpr int64_t kMegabyte = 1 << 20, kDefaultMegabytes = 10240;
  const JsonValue& parameters = config["postgresql"]["parameters"];
  const char* name = "max_slot_wal_keep_size";
  const int64_t current =
      parameters.integer(name, parse_bytes(parameters.text(name), kMegabyte).value_or(-kMegabyte) / kMegabyte);
  int64_t limit = kDefaultMegabytes;
  if (struct statvfs disk{}; ::statvfs(directory.c_str(), &disk) == 0)
    limit = std::min(limit, static_cast<int64_t>(disk.f_bavail * disk.f_frsize) / 2 / kMegabyte);
  if (current == limit || (current >= 0 && current != kDefaultMegabytes)) return JsonValue::object();
  return JsonValue().set("postgresql",
                         JsonValue().set("parameters", JsonValue().set(name, fmt::format("{}MB", limit))));
}

Task<Result<JsonValue>> linkable_config(net::Loop& loop, NodeFile node, std::string link) {
  const client::Call call{.url = https(node.self.address, kRestPort) + "/config", .login = true};
  auto config = co_await call_site_agent(loop, node, call);
  if (!config) co_return config;
  if (const auto site = wire::site_config_of(*config); site && site->link != link)
    co_return fail(Errc::denied,
                   "the cluster already has another site; to replace it, first run: sudo pgdba cluster unlink");
  const auto typed = wire::parse_dynamic_config(wire::format_json_value(*config));
  if (!typed) co_return std::unexpected(typed.error());
  if (typed->config.standby_cluster)
    co_return fail(Errc::denied, "a standby cluster cannot have a second site; first run: sudo pgdba cluster promote");
  if (!typed->config.postgresql.use_slots)
    co_return fail(Errc::denied, "a second site needs a slot: sudo pgdba cluster config set postgresql.use_slots=true");
  if (const auto rotation = read_rotation(node.in_directory("secrets")); rotation && rotation->in_progress())
    co_return fail(Errc::denied, "a password rotation is unfinished: sudo pgdba cluster rotate-passwords");
  co_return config;
}

Task<net::Response> answer_second_site(net::Loop& loop, NodeFile node, std::string body, std::string peer_address) {
  const auto offer = co_await offer_to_second_site(loop, node, body);
  net::Response out;
  out.headers = {{"Content-Type", "application/json"}};
  out.status = offer ? 200 : 403;
  out.body = offer ? *offer : wire::format_json_value(JsonValue().set("error", offer.error().text));
  if (!offer)
    log::warning("keeper", "second site rejected from={} reason={}", peer_address, log::quoted(offer.error().text));
  co_return out;
}

}  // namespace pgdba::deploy
