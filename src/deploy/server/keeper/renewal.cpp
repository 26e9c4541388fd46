#include "deploy/server/keeper/renewal.h"

#include <fmt/format.h>

#include <algorithm>
#include <csignal>

#include "deploy/common/secrets.h"
#include "deploy/server/etcd/etcd_members.h"
#include "deploy/server/host_certificate.h"
#include "deploy/server/join/join.h"
#include "deploy/server/setup/setup.h"
#include "net/certificates.h"
#include "net/log.h"
#include "net/pq.h"
#include "os/files.h"
#include "os/process.h"
#include "pg/server/processes.h"

namespace pgdba::deploy {

namespace {

constexpr auto kRestartTakes = 60s;

std::string cluster_key(const NodeFile& node, const char* name) {
  return fmt::format("/pgdba/{}/{}", node.cluster, name);
}

// Marks that etcd still uses the authority's previous certificate. It is a file so that it survives a restart of the
// keeper.
std::string stale_mark(const NodeFile& node) {
  return node.in_state("etcd.stale");
}

net::TlsFiles certificates_of(const NodeFile& node) {
  return net::TlsFiles({node.certificate(), node.authority_certificate()});
}

// A postmaster that is about to start may have read the old file already, and does not yet handle the signal.
Result<void> tell_postgres(const NodeFile& node) {
  const pg::Layout layout = pg::Layout::beside(os::real_path(node.data()));
  const auto postmaster = pg::living_postmaster(layout);
  if (!postmaster) return {};
  const auto file = pg::read_postmaster_pid(layout);
  if (!file || (file->status != "ready" && file->status != "standby"))
    return fail(Errc::unavailable, "PostgreSQL is starting");
  ::kill(*postmaster, SIGHUP);
  return {};
}

Task<Result<void>> tell_pooler(net::Loop& loop, const NodeFile& node) {
  if (!node.self.has_data()) co_return Result<void>{};
  net::PgTarget target;
  target.host = "127.0.0.1";
  target.port = kPoolerPort;
  target.user = kSuperuser;
  target.dbname = "pgbouncer";
  target.passfile = node.passfile();
  target.application_name = "pgdba_keeper";
  target.sslmode = "require";
  net::PgConnection console(loop);
  if (auto open = co_await console.connect(std::move(target), loop.after(3s)); !open)
    co_return std::unexpected(open.error());
  auto done = co_await console.query("RELOAD", {}, loop.after(5s));
  if (!done) co_return std::unexpected(done.error());
  co_return Result<void>{};
}

bool own_certificate_is_due(const NodeFile& node, WallTime now) {
  return net::is_due(os::read_file(node.certificate()).value_or(""), now);
}

Result<void> check_own_names(const NodeFile& node, std::string_view certificate) {
  return check_certificate_names(certificate, node.self, stored_service_names(node).names);
}

}  // namespace

Task<Result<std::string>> new_certificate(net::Loop& loop, const NodeFile& node, std::string public_key) {
  if (auto authority = read_authority(node))
    co_return sign_host(*authority, public_key, node.self, stored_service_names(node).names);
  Result<std::string> best = fail(Errc::unavailable, "no known server has the CA key");
  for (const Server& server : node.servers) {
    if (!server.authority || server.name == node.self.name) continue;
    auto certificate = co_await ask_to_renew(loop, node, server.address, public_key, loop.after(5s));
    if (certificate && check_own_names(node, *certificate)) co_return certificate;
    if (certificate || !best) best = std::move(certificate);
  }
  co_return best;
}

bool needs_renewal(const NodeFile& node, WallTime now) {
  return own_certificate_is_due(node, now) || !check_own_names(node, os::read_file(node.certificate()).value_or(""));
}

Result<void> install_renewed(const NodeFile& node, Result<std::string> certificate, WallTime now) {
  if (!certificate)
    return std::unexpected(std::move(certificate.error()).context("could not renew the server certificate"));
  const auto ends = net::certificate_ends(*certificate);
  if (!ends) return std::unexpected(ends.error());
  if (auto named = check_own_names(node, *certificate); !named && !own_certificate_is_due(node, now))
    return fail(
        Errc::invalid,
        fmt::format("could not renew the server certificate: {}; update pgdba on the servers that have the CA key",
                    named.error().text));
  auto written = os::write_atomic(node.certificate(), *certificate, 0644);
  if (written) log::info("keeper", "server certificate renewed until={}", format_utc(*ends));
  return written;
}

Task<Result<void>> Renewal::renew_own(const NodeFile& node) {
  auto key = os::read_file(node.certificate()).and_then(net::public_key_of);
  if (!key) co_return std::unexpected(key.error());
  auto certificate = co_await new_certificate(loop_, node, std::move(*key));
  co_return install_renewed(node, std::move(certificate), loop_.wall_now());
}

// Without etcd the certificate keeps its names, because this server's copy of the list may be missing.
Task<Result<void>> Renewal::follow_service_names(const NodeFile& node) {
  const auto synced = co_await sync_service_names(store_, node, loop_.after(2s));
  if (!synced && synced.error().code != Errc::unavailable && synced.error().code != Errc::timeout)
    co_return std::unexpected(Error(synced.error()).context("could not update the service names"));
  if (!synced || !needs_renewal(node, loop_.wall_now())) co_return Result<void>{};
  co_return co_await renew_own(node);
}

Task<Result<void>> Renewal::follow_authority(const NodeFile& node) {
  auto own = os::read_file(node.authority_certificate());
  if (!own) co_return std::unexpected(own.error());
  const std::string key = cluster_key(node, "authority");
  auto range = co_await store_.range_prefix(key, dcs::Read::linearizable, loop_.after(5s));
  if (!range) co_return Result<void>{};  // etcd is unreachable; the certificate is valid for years
  std::string fresh;
  int64_t revision = 0;
  for (const auto& entry : range->kvs) {
    if (entry.key != key) continue;
    fresh = entry.value;
    revision = entry.mod;
  }
  if (net::succeeds(fresh, *own)) {
    if (auto marked = node.self.etcd ? os::write_atomic(stale_mark(node), "") : Result<void>{}; !marked)
      co_return marked;
    if (auto written = os::write_atomic(node.authority_certificate(), fresh, 0644); !written) co_return written;
    log::info("keeper", "renewed CA certificate installed until={}", format_utc(*net::certificate_ends(fresh)));
    co_return Result<void>{};
  }
  auto authority = read_authority(node);
  if (!authority || !net::is_due(*own, loop_.wall_now())) co_return Result<void>{};
  auto renewed = net::renew_authority(*authority);
  if (!renewed) co_return std::unexpected(renewed.error());
  dcs::Txn txn({revision == 0 ? dcs::Compare::absent(key) : dcs::Compare::mod_is(key, revision)},
               {dcs::Op::put(key, renewed->certificate)}, {});
  auto put = co_await store_.txn(
      std::move(txn), loop_.after(5s));  // if another server was first, the next poll fetches its certificate
  if (!put) co_return std::unexpected(put.error());
  co_return Result<void>{};
}

// The server that acquires the key restarts its member; the others wait until it is back.
Task<Result<void>> Renewal::restart_etcd(const NodeFile& node) {
  if (!os::exists(stale_mark(node))) co_return Result<void>{};
  auto lease = co_await store_.lease_grant(kRestartTakes, loop_.after(3s));
  if (!lease) co_return std::unexpected(lease.error());
  const std::string key = cluster_key(node, "restarts-etcd");
  dcs::Txn txn({dcs::Compare::absent(key)}, {dcs::Op::put(key, node.self.name, lease->id)}, {});
  auto mine = co_await store_.txn(std::move(txn), loop_.after(3s));
  Result<void> done;
  if (mine && mine->succeeded) done = co_await restart_alone(node);
  (void)co_await store_.lease_revoke(lease->id, loop_.after(3s));
  co_return done;
}

Task<Result<void>> Renewal::restart_alone(const NodeFile& node) {
  EtcdMembers members(loop_, node);
  for (const Server& server : node.servers) {
    if (server.etcd && !co_await members.healthy(server.address, loop_.after(3s)))
      co_return fail(
          Errc::unavailable,
          fmt::format("cannot restart etcd to load the new CA certificate until the etcd member on {} is healthy",
                      server.name));
  }
  const auto process = find_service_process(node, "etcd");
  if (!process) co_return fail(Errc::not_found, "could not find the etcd process on this server");
  log::info("keeper", "restarting etcd to load the new CA certificate");
  os::send_signal(*process, SIGTERM);  // its supervisor restarts it
  for (const BootTime give_up = loop_.after(kRestartTakes - 10s); loop_.now() < give_up;) {
    co_await loop_.sleep_for(200ms);
    if (os::alive(*process) || !co_await members.healthy(node.self.address, loop_.after(2s))) continue;
    co_return os::remove_tree(stale_mark(node));
  }
  co_return fail(Errc::timeout, "etcd did not become healthy after its restart");
}

Task<void> Renewal::look(NodeFile node) {
  std::string problem;
  const auto note = [&](const Result<void>& step) {
    if (!step && !step.error().text.empty()) problem += (problem.empty() ? "" : "; ") + step.error().text;
  };
  // An expired certificate gives no access to etcd, so its renewal cannot wait for the service names.
  if (own_certificate_is_due(node, loop_.wall_now())) note(co_await renew_own(node));
  if (problem.empty()) note(co_await follow_service_names(node));
  note(co_await follow_authority(node));
  if (net::TlsFiles now = certificates_of(node); !postgres_has_ || postgres_has_->changed()) {
    if (tell_postgres(node)) postgres_has_ = std::move(now);
  }
  if (net::TlsFiles now = certificates_of(node); !pooler_has_ || pooler_has_->changed()) {
    if (co_await tell_pooler(loop_, node)) pooler_has_ = std::move(now);
  }
  note(co_await restart_etcd(node));
  if (problem != problem_ && !problem.empty()) log::warning("keeper", "{}", problem);
  problem_ = std::move(problem);
}

}  // namespace pgdba::deploy
