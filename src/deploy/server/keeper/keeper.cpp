#include "deploy/keeper.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "deploy/server/addresses.h"
#include "deploy/server/dns_names.h"
#include "deploy/server/etcd/etcd_divergence.h"
#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/etcd/etcd_leader.h"
#include "deploy/server/etcd/etcd_repair.h"
#include "deploy/server/host_certificate.h"
#include "deploy/server/join/join.h"
#include "deploy/server/join/join_requirements.h"
#include "deploy/server/join/locales.h"
#include "deploy/server/keeper/password_sync.h"
#include "deploy/server/keeper/pooler_hosts.h"
#include "deploy/server/keeper/pooler_keeper.h"
#include "deploy/server/keeper/renewal.h"
#include "deploy/server/keeper/service_updates.h"
#include "deploy/server/monitoring/service.h"
#include "deploy/server/node_common.h"
#include "deploy/server/servers.h"
#include "deploy/server/setup/setup.h"
#include "deploy/server/sites/site_offer.h"
#include "net/http_server.h"
#include "net/log.h"
#include "net/notify.h"
#include "os/files.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

namespace {

constexpr Duration kLook = 5s;

net::Response answer_json(int status, std::string body) {
  net::Response out;
  out.status = status;
  out.headers = {{"Content-Type", "application/json"}};
  out.body = std::move(body);
  return out;
}

class Keeper {
 public:
  Keeper(net::Loop& loop, NodeFile node, dcs::Store& store)
      : loop_(loop), node_(std::move(node)), store_(store), renewal_(loop, store) {}

  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);
  Task<void> monitor() { return run_monitoring(loop_, store_, node_); }
  Task<void> keep_files();
  Task<void> repair_etcd();
  Task<void> sync_passwords() { return passwords_.run(); }

 private:
  Task<Result<Admission>> admit(JoinRequest request);
  Task<Result<std::vector<Server>>> enlist(Server& server, const JoinRequest& request);
  [[nodiscard]] Result<std::string> renew(const net::Request& request, const net::PeerAddress& peer) const;
  Task<void> check_removed();
  Task<void> follow_only_voter();
  // Synchronizes the server list in node.json with the one in etcd.
  Task<void> keep_list();
  void note_servers(std::vector<Server> servers, std::vector<Server> poolers);  // in the files of this one

  net::Loop& loop_;
  NodeFile node_;
  dcs::Store& store_;
  Renewal renewal_;
  PasswordSync passwords_{loop_, node_};
  bool busy_ = false;  // one joins at a time, so that each gets its own place
};

// Decides what the server gets beside PostgreSQL, and puts it among the others.
Task<Result<std::vector<Server>>> Keeper::enlist(Server& server, const JoinRequest& request) {
  auto servers = co_await read_servers(store_, node_.cluster, loop_.after(5s));
  if (!servers) co_return std::unexpected(std::move(servers.error()).context("etcd"));
  auto poolers = co_await read_pooler_hosts(store_, node_, loop_.after(5s));
  if (!poolers) co_return std::unexpected(std::move(poolers.error()).context("etcd"));
  std::vector<Server> hosts = *servers;
  hosts.insert(hosts.end(), poolers->hosts.begin(), poolers->hosts.end());
  for (const Server& other : hosts) {
    if (other.name == server.name && other.role != server.role)
      co_return fail(
          Errc::denied,
          fmt::format("{0} has joined with --role {1}: use another --name, or first run pgdba node leave {0}",
                      other.name, role_name(other.role)));
    if (other.name == server.name && other.address != server.address)
      co_return fail(Errc::denied, fmt::format("{} is the name of the server at {}: join with another --name",
                                               other.name, other.address));
    if (other.name != server.name && other.address == server.address)
      co_return fail(
          Errc::denied,
          fmt::format(
              "{} is the address of {}: if that server no longer exists, run pgdba node leave {} on another server",
              other.address, other.name, other.name));
  }
  if (auto unique = check_dns_name_is_unique(server, hosts); !unique)
    co_return fail(Errc::denied, unique.error().text + ": join with another --name or --address");
  if (auto used = consume_token(node_, request, loop_.wall_now()); !used) co_return std::unexpected(used.error());
  if (server.role == Role::pooler) {
    std::erase_if(poolers->hosts, [&](const Server& other) { return other.name == server.name; });
    poolers->hosts.push_back(server);
    const auto written = co_await write_pooler_hosts(store_, node_, *poolers, loop_.after(5s));
    if (!written) co_return std::unexpected(written.error());
    note_servers(*servers, poolers->hosts);
    co_return std::move(*servers);
  }
  std::erase_if(*servers, [&](const Server& other) { return other.name == server.name; });
  server.etcd = std::ranges::count_if(*servers, &Server::etcd) < static_cast<std::ptrdiff_t>(kMostEtcd);
  if (!server.etcd && server.role == Role::witness)
    co_return fail(Errc::denied, fmt::format("etcd already has {} members, so a witness is not needed", kMostEtcd));
  server.authority = server.has_data() && std::ranges::count_if(*servers, &Server::authority) <
                                              static_cast<std::ptrdiff_t>(kMostAuthorities);
  if (auto put = co_await put_server(store_, node_.cluster, server, loop_.after(5s)); !put)
    co_return std::unexpected(put.error());
  servers->push_back(server);
  std::ranges::sort(*servers, {}, &Server::name);
  note_servers(*servers, poolers->hosts);
  co_return std::move(*servers);
}

Task<Result<Admission>> Keeper::admit(JoinRequest request) {
  if (auto problem = problem_with_server_name(request.name))
    co_return fail(Errc::invalid, "the server name " + *problem);
  if (auto problem = problem_with_address(request.address)) co_return fail(Errc::invalid, "the address " + *problem);
  if (auto good = validate_token(node_, request, loop_.wall_now()); !good) co_return std::unexpected(good.error());
  if (auto same = check_major_version(node_, request); !same) co_return std::unexpected(same.error());
  if (request.role == Role::data) {
    auto locales = co_await locales_in_use(loop_, node_, loop_.after(10s));
    if (!locales) co_return fail(Errc::unavailable, "could not check the locales: " + locales.error().text);
    if (auto good = check_locales(*locales, request.locales); !good) co_return std::unexpected(good.error());
  }
  auto authority = read_authority(node_);
  if (!authority) co_return std::unexpected(authority.error());
  auto secrets = ensure_secrets(node_);
  if (!secrets) co_return std::unexpected(secrets.error());
  auto names = co_await read_service_names(store_, node_, loop_.after(5s));
  if (!names) co_return std::unexpected(std::move(names.error()).context("etcd"));
  Admission out;
  out.self = {request.name, request.address, false, false, "", request.role, request.dns_name};
  auto certificate = sign_host(*authority, request.public_key, out.self, names->list.names);
  if (!certificate) co_return std::unexpected(certificate.error());
  out.service_names = std::move(names->list);
  out.retry_transactions = node_.retry_transactions;
  out.current_reads = node_.current_reads;
  const auto ends = net::certificate_ends(*certificate);
  if (ends) out.self.certificate_ends = format_utc(*ends);
  auto servers = co_await enlist(out.self, request);
  if (!servers) co_return std::unexpected(servers.error());
  out.servers = std::move(*servers);
  out.certificate = std::move(*certificate);
  if (out.self.authority) out.authority_key = authority->key;
  out.secrets = std::move(*secrets);
  out.now = loop_.wall_now();
  co_return out;
}

Result<std::string> Keeper::renew(const net::Request& request, const net::PeerAddress& peer) const {
  if (!peer.certificate_verified)
    return fail(Errc::denied, "renewal requires the current certificate of a server in this cluster");
  auto asked = parse_request(request.body);
  if (!asked) return std::unexpected(asked.error());
  const auto known = std::ranges::find(node_.servers, asked->name, &Server::name);
  if (known == node_.servers.end() || known->address != asked->address)
    return fail(Errc::denied,
                fmt::format("{} at {} does not belong to {}", asked->name, asked->address, node_.cluster));
  auto authority = read_authority(node_);
  if (!authority) return std::unexpected(authority.error());
  // This server's lists may not have the new names yet.
  Server host = *known;
  host.dns_name = asked->dns_name;
  return sign_host(*authority, asked->public_key, host, asked->service_names.names);
}

Task<net::Response> Keeper::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (request.method == "GET" && request.path() == "/authority") {
    auto text = os::read_file(node_.authority_certificate());
    net::Response out;
    out.status = text ? 200 : 500;
    out.body = text ? *text : "";
    co_return out;
  }
  if (request.path() == wire::kProgramsPath) co_return co_await answer_programs(loop_, node_, request, peer);
  if (request.method == "POST" && request.path() == "/requirements")
    co_return co_await answer_requirements(loop_, node_, request.body, peer.ip);
  if (request.method == "POST" && request.path() == kSiteOfferPath)
    co_return co_await answer_second_site(loop_, node_, request.body, peer.ip);
  if (request.method == "POST" && request.path() == "/etcd-data" && peer.certificate_verified) {
    wire::JsonValue state;
    state.set("servers", json_of(node_.servers));
    state.set("has_data", has_etcd_wal(node_)).set("rebuilding", etcd_rebuild_running(node_));
    co_return answer_json(200, wire::format_json_value(state));
  }
  if (request.method == "POST" && request.path() == "/etcd-log" && peer.certificate_verified)
    co_return answer_json(200, wire::format_json_value(answer_etcd_log(node_, request.body)));
  if (request.method == "GET" && request.path() == "/roles") co_return answer_json(200, "{}");
  wire::JsonValue error;
  if (request.method == "POST" && request.path() == wire::kRotationPath) {
    const auto result = passwords_.answer(request.body, peer.ip);
    if (result) co_return answer_json(200, wire::format_json_value(*result));
    co_return answer_json(403, wire::format_json_value(error.set("error", result.error().text)));
  }
  if (request.method == "POST" && request.path().starts_with("/pooler/")) {
    const auto result = co_await answer_pooler_host(loop_, store_, node_, request.target, request.body, peer.ip);
    if (result) co_return answer_json(200, wire::format_json_value(*result));
    co_return answer_json(403, wire::format_json_value(error.set("error", result.error().text)));
  }
  if (request.method == "POST" && request.path() == "/renew") {
    auto certificate = renew(request, peer);
    log::info("keeper", "certificate renewal requested from={} answer={}", peer.ip,
              log::quoted(certificate ? "given" : certificate.error().text));
    co_return certificate
        ? answer_json(200, wire::format_json_value(wire::JsonValue().set("certificate", *certificate)))
        : answer_json(403, wire::format_json_value(error.set("error", certificate.error().text)));
  }
  if (request.method != "POST" || request.path() != "/join")
    co_return answer_json(
        404, wire::format_json_value(error.set("error", "not found; this service handles `pgdba node join` requests")));
  for (const BootTime give_up = loop_.after(20s); busy_ && loop_.now() < give_up;) co_await loop_.sleep_for(50ms);
  auto asked = parse_request(request.body);
  Result<Admission> admission = fail(Errc::invalid, "invalid `pgdba node join` request");
  if (busy_) {
    admission = fail(Errc::unavailable, "another server is joining; try again");
  } else if (asked) {
    busy_ = true;
    admission = co_await admit(*asked);
    busy_ = false;
  }
  if (!admission) {
    log::warning("keeper", "join request rejected from={} name={} reason={}", peer.ip,
                 log::quoted(asked ? asked->name : ""), log::quoted(admission.error().text));
    co_return answer_json(403, wire::format_json_value(error.set("error", admission.error().text)));
  }
  log::info("keeper", "join request accepted name={} address={} etcd={} authority={}", admission->self.name,
            admission->self.address, admission->self.etcd, admission->self.authority);
  co_return answer_json(200, format_admission(*admission));
}

void Keeper::note_servers(std::vector<Server> servers, std::vector<Server> poolers) {
  NodeFile changed = node_;
  changed.servers = std::move(servers);
  changed.poolers = std::move(poolers);
  if (const auto self = std::ranges::find(changed.servers, node_.self.name, &Server::name);
      self != changed.servers.end())
    changed.self = *self;
  auto secrets = ensure_secrets(node_);
  auto written = secrets ? write_settings(changed, *secrets, false) : Result<void>(std::unexpected(secrets.error()));
  if (written && has_etcd_wal(changed)) written = disable_etcd_bootstrap(changed);
  if (!written) {
    log::error("keeper", "could not update the configuration files after a membership change: {}",
               written.error().text);
    return;
  }
  node_ = std::move(changed);
  log::info("keeper", "configuration files updated for {} servers", node_.servers.size());
}

Task<void> Keeper::keep_files() {
  for (;;) {
    co_await renewal_.look(node_);
    co_await keep_list();
    co_await loop_.sleep_for(kLook);
  }
}

Task<void> Keeper::repair_etcd() {
  EtcdRepair repair(loop_);
  EtcdLeaderPlacement placement(loop_, store_);
  for (;;) {
    const bool complete = co_await repair.poll(node_);
    if (complete) co_await placement.poll(node_);
    co_await loop_.sleep_for(complete ? kLook : Duration(1s));
  }
}

Task<void> Keeper::check_removed() {
  if (membership_changing(node_)) co_return;
  const auto cluster = co_await membership_from_peers(loop_, node_);
  if (!cluster || !cluster->removed(node_.self)) co_return;
  if (auto done = exclude_removed_member(node_); !done)
    log::error("keeper", "could not exclude this removed server from failover: {}", done.error().text);
}

// When the only voter changes its address, the second server can read the new one only from its own learner. Its
// services cannot discover that address, so they are restarted; PostgreSQL keeps running.
Task<void> Keeper::follow_only_voter() {
  if (node_.servers.size() != 2 || membership_changing(node_)) co_return;
  const auto range =
      co_await store_.range_prefix(servers_prefix(node_.cluster), dcs::Read::serializable, loop_.after(5s));
  const auto servers = range.and_then(parse_servers);
  if (!servers || std::ranges::count(*servers, node_.self.address, &Server::address) == 0 ||
      !std::ranges::equal(*servers, node_.servers, {}, &Server::name, &Server::name) || *servers == node_.servers)
    co_return;
  const auto endpoints = node_.etcd_urls();
  note_servers(*servers, node_.poolers);
  if (node_.etcd_urls() == endpoints) co_return;
  log::info("keeper", "restarting the services because the other server has a new address");
  if (const auto agent = find_service_process(node_, "agent")) os::send_signal(*agent, SIGUSR2);
  if (const auto pooler = find_service_process(node_, "pooler")) os::send_signal(*pooler, SIGINT);
  ::kill(::getpid(), SIGTERM);
}

Task<void> Keeper::keep_list() {
  auto servers = co_await read_servers(store_, node_.cluster, loop_.after(5s));
  if (!servers) {
    if (const uint64_t rebuilt = store_.foreign_cluster(); rebuilt != 0) store_.accept_cluster(rebuilt);
    co_await follow_only_voter();
    // A removed etcd member exits, and it may be the only endpoint of the store.
    if (!find_service_process(node_, "etcd")) co_await check_removed();
    co_return;
  }
  // The only server starts an empty etcd after losing its data.
  if (servers->empty() && node_.servers.size() == 1 && !membership_changing(node_)) {
    (void)co_await put_server(store_, node_.cluster, node_.self, loop_.after(5s));
    co_return;
  }
  const auto self = std::ranges::find(*servers, node_.self.name, &Server::name);
  if (self == servers->end() || self->address != node_.self.address) {
    co_await check_removed();
    co_return;
  }
  auto certificate = os::read_file(node_.certificate());
  const auto ends = certificate ? net::certificate_ends(*certificate) : std::unexpected(certificate.error());
  if (ends && self->certificate_ends != format_utc(*ends)) {
    self->certificate_ends = format_utc(*ends);
    if (!co_await put_server(store_, node_.cluster, *self, loop_.after(5s))) co_return;
  }
  if (follow_upgrade(node_) || *servers != node_.servers) note_servers(std::move(*servers), node_.poolers);
  const auto poolers = co_await read_pooler_hosts(store_, node_, loop_.after(5s));
  if (poolers && poolers->hosts != node_.poolers) note_servers(node_.servers, poolers->hosts);
}

Task<void> serve(net::Loop& loop, Keeper& keeper, net::HttpServer& server, std::string host, int& code) {
  net::Signals signals(loop, {SIGTERM, SIGINT});
  if (auto open = co_await server.listen(host, kJoinPort, loop.after(5s)); !open) {
    log::error("keeper", "{}", open.error().text);
    code = 1;
    loop.stop();
    co_return;
  }
  net::notify_systemd("READY=1");
  net::Job monitoring = loop.start(keeper.monitor(), "monitoring");
  net::Job repair = loop.start(keeper.repair_etcd(), "etcd");
  net::Job files = loop.start(keeper.keep_files(), "files");
  net::Job passwords = loop.start(keeper.sync_passwords(), "passwords");
  while (!co_await signals.next(loop.after(24h))) {
  }
  co_await files.stop();
  co_await passwords.stop();
  co_await repair.stop();
  co_await monitoring.stop();
  loop.stop();
}

}  // namespace

int keeper_main(const std::string& cluster) {
  ::umask(077);
  net::ignore_sigpipe();
  auto node = read_node_file(cluster);
  if (!node) {
    log::fatal("keeper", node.error().text);
    return 1;
  }
  enable_keeper_restart();
  if (node->self.role == Role::pooler) start_programs_listener(*node);
  if (node->self.role == Role::pooler) run_pooler_keeper(*node);
  net::Loop loop;
  auto store = open_store(loop, *node);
  if (!store) {
    log::fatal("keeper", store.error().text);
    return 1;
  }
  net::HttpServerOptions options;
  options.max_connections = 32;
  options.body_bytes = 32 * 1024;  // a server may have 900 locales
  options.tls.emplace();
  options.tls->cert_file = node->certificate();
  options.tls->key_file = node->key();
  options.tls->ca_file = node->authority_certificate();
  options.tls->client_certificate = net::TlsServerOptions::ClientCertificate::optional;
  Keeper keeper(loop, *node, **store);
  net::HttpServer server(loop, options, [&](const net::Request& request, const net::PeerAddress& peer) {
    return keeper.answer(request, peer);
  });
  int code = 0;
  loop.spawn(serve(loop, keeper, server, wildcard_host(node->self.address), code), "keeper");
  loop.run();
  return code;
}

}  // namespace pgdba::deploy
