#include "deploy/server/monitoring/service.h"

#include <fmt/format.h>

#include <csignal>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "deploy/common/programs.h"
#include "deploy/config/monitoring.h"
#include "deploy/server/addresses.h"
#include "deploy/server/monitoring/monitor_login.h"
#include "deploy/server/monitoring/state.h"
#include "deploy/server/setup/setup.h"
#include "net/http_client.h"
#include "net/http_server.h"
#include "net/log.h"
#include "net/process.h"
#include "os/files.h"
#include "os/packages.h"

namespace pgdba::deploy {

namespace {

constexpr uint16_t kExporterLoopbackPort = 9188;

// Shared with the requests in progress.
struct MetricsSource {
  net::Url url;
  net::TlsClientOptions tls;
  std::string problem;        // why it is not running
  bool disconnected = false;  // from PostgreSQL at the last scrape; only meaningful for the exporter
};

Task<Result<net::Response>> fetch_metrics(net::Loop& loop, std::shared_ptr<MetricsSource> source) {
  if (!source->problem.empty()) co_return fail(Errc::unavailable, source->problem);
  const auto tls = net::TlsContext::client(source->tls);
  if (!tls) co_return std::unexpected(tls.error());
  net::HttpClient client(loop, *tls);
  source->disconnected = true;  // a failed login can take longer than the scraper waits
  auto response = co_await client.request(source->url, net::Request(), loop.after(10s));
  source->disconnected = !response || !exporter_is_connected(response->body);
  co_return response;
}

Task<net::Response> relay_metrics(net::Loop& loop, std::shared_ptr<MetricsSource> source, const net::Request& request) {
  net::Response out;
  out.headers.emplace_back("Content-Type", "text/plain; version=0.0.4; charset=utf-8");
  if (request.method != "GET" || request.path() != "/metrics") {
    out.status = 404;
    out.body = "this port serves only GET /metrics\n";
    co_return out;
  }
  const auto response = co_await fetch_metrics(loop, source);
  out.status = response ? response->status : 503;
  out.body = response ? response->body : response.error().text + "\n";
  co_return out;
}

class MetricsRelay {
 public:
  MetricsRelay(net::Loop& loop, const NodeFile& node, uint16_t port, uint16_t source_port)
      : loop_(loop), host_(wildcard_host(node.self.address)), port_(port) {
    source_->url = *net::parse_url(https("127.0.0.1", source_port) + "/metrics");
    source_->tls.ca_file = node.authority_certificate();
    source_->tls.cert_file = node.certificate();
    source_->tls.key_file = node.key();
  }

  MetricsSource& source() { return *source_; }

  Task<Result<void>> set_listening(bool listening) {
    if (!listening) server_.reset();
    if (!listening || server_) co_return Result<void>();
    net::HttpServerOptions options;
    options.max_connections = 16;
    options.body_bytes = 1024;
    options.tls.emplace();
    options.tls->cert_file = source_->tls.cert_file;
    options.tls->key_file = source_->tls.key_file;
    server_.emplace(loop_, options,
                    [&loop = loop_, source = source_](const net::Request& request, const net::PeerAddress&) {
                      return relay_metrics(loop, source, request);
                    });
    auto open = co_await server_->listen(host_, port_, loop_.after(5s));
    if (!open) server_.reset();
    co_return open;
  }

 private:
  net::Loop& loop_;
  std::string host_;
  uint16_t port_;
  std::shared_ptr<MetricsSource> source_ = std::make_shared<MetricsSource>();
  std::optional<net::HttpServer> server_;
};

Result<net::ProcessSpec> prepare_exporter(const NodeFile& node) {
  const auto program = find_postgres_exporter();
  if (!program)
    return fail(Errc::not_found, "the exporter is not installed: " + os::install_hint(os::Package::postgres_exporter));
  const std::string web_config = node.in_directory("exporter-web.yml");
  net::ProcessSpec spec;
  spec.argv = {*program, fmt::format("--web.listen-address=127.0.0.1:{}", kExporterLoopbackPort),
               "--web.config.file=" + web_config, "--extend.query-path=" + node.in_directory("exporter-queries.yml"),
               "--log.level=warn"};
  // This collector of older exporters reads columns that PostgreSQL 17 has removed, and logs an error at each scrape.
  const std::string help = pg_has(node.pg_major, PgFeature::checkpointer_statistics)
                               ? run_for_output({*program, "--help"}, 5s).value_or("")
                               : "";
  if (help.find("--collector.bgwriter") != std::string::npos) spec.argv.emplace_back("--no-collector.bgwriter");
  // Access rules always admit the role from a server's address, but not from the loopback address.
  spec.env = {
      {"DATA_SOURCE_URI", fmt::format("{}/postgres?sslmode=verify-ca&sslrootcert={}&connect_timeout=2",
                                      host_port(node.self.address, kPostgresPort), node.authority_certificate())},
      {"DATA_SOURCE_USER", kMonitorUser},
      {"DATA_SOURCE_PASS_FILE", monitor_password_file(node)}};
  spec.clean_env = true;
  spec.output = net::ProcessSpec::Output::inherit;
  spec.parent_death_signal = SIGKILL;
  wire::JsonValue tls, yaml;
  tls.set("cert_file", node.certificate()).set("key_file", node.key());
  tls.set("client_ca_file", node.authority_certificate()).set("client_auth_type", "RequireAndVerifyClientCert");
  return os::write_atomic(web_config, wire::format_yaml_value(yaml.set("tls_server_config", tls))).transform([&] {
    return spec;
  });
}

class MonitoringService {
 public:
  MonitoringService(net::Loop& loop, const NodeFile& node)
      : loop_(loop),
        etcd_(loop, node, kEtcdMetricsPort, kEtcdPort),
        postgres_(loop, node, kPostgresMetricsPort, kExporterLoopbackPort),
        password_file_({monitor_password_file(node)}) {}

  Task<std::vector<Result<void>>> apply(NodeFile node) {
    const bool enabled = monitoring_enabled(node), exports = enabled && node.self.has_data();
    std::vector<Result<void>> results;
    results.push_back(co_await etcd_.set_listening(enabled && node.self.etcd));
    results.push_back(co_await postgres_.set_listening(exports));
    if (exports) {
      results.push_back(co_await run_exporter(node));
      postgres_.source().problem = results.back() ? "" : results.back().error().text;
    } else {
      exporter_.reset();
    }
    results.push_back(co_await update_pooler(node));
    co_return results;
  }

 private:
  // The exporter reads its password only when it starts.
  Task<Result<void>> run_exporter(const NodeFile& node) {
    const bool disconnected = std::exchange(postgres_.source().disconnected, false);
    // A file that has just changed may be ahead of PostgreSQL, because a rotation is in progress.
    const bool outdated = disconnected && !password_file_.changed() && loop_.now() >= next_lookup_;
    if (outdated || !os::exists(monitor_password_file(node))) {
      const auto login = co_await find_monitor_login(loop_, node);
      next_lookup_ = loop_.after(15s);
      auto stored = login && login->password ? store_monitor_password(node, *login->password) : Result<void>();
      if (!stored) co_return stored;
    }
    if (!os::exists(monitor_password_file(node)))
      co_return fail(Errc::not_found, "no reachable server has the exporter's password");
    if (exporter_ && exporter_->status()) {
      log::warning("keeper", "the exporter {}", exporter_->status()->describe());
    } else if (exporter_) {
      if (!password_file_.changed() && exporter_major_ == node.pg_major) co_return Result<void>();
      log::info("keeper", "restarting the exporter because its password or the PostgreSQL version has changed");
      (void)exporter_->signal(SIGKILL);
      (void)co_await exporter_->wait(loop_.after(5s));
    }
    exporter_.reset();
    exporter_major_ = node.pg_major;
    password_file_.read();
    next_lookup_ = loop_.after(15s);
    auto process =
        prepare_exporter(node).and_then([&](const net::ProcessSpec& spec) { return net::Process::start(loop_, spec); });
    if (!process) co_return std::unexpected(process.error());
    exporter_ = std::move(*process);
    co_return Result<void>();
  }

  Task<Result<void>> update_pooler(const NodeFile& node) {
    const auto changed = configure_pooler_metrics(node);
    if (!changed) co_return std::unexpected(changed.error());
    if (const auto pooler = *changed ? find_service_process(node, "pooler") : std::nullopt) {
      co_await loop_.sleep_for(2s);  // a pooler that has just started does not handle SIGHUP yet
      os::send_signal(*pooler, SIGHUP);
    }
    co_return Result<void>();
  }

  net::Loop& loop_;
  MetricsRelay etcd_, postgres_;
  net::TlsFiles password_file_;
  std::unique_ptr<net::Process> exporter_;
  int exporter_major_ = 0;
  BootTime next_lookup_{};
};

}  // namespace

bool exporter_is_connected(std::string_view metrics) {
  return metrics.find("\npg_up 1\n") != std::string_view::npos;
}

Task<void> run_monitoring(net::Loop& loop, dcs::Store& store, const NodeFile& node) {
  MonitoringService service(loop, node);
  std::vector<std::string> logged;
  for (;;) {
    const auto fetched = co_await fetch_monitoring(store, node, loop.after(3s));
    auto results = co_await service.apply(node);
    // The keeper reports an etcd outage elsewhere.
    if (!fetched && fetched.error().code != Errc::unavailable && fetched.error().code != Errc::timeout)
      results.push_back(fetched);
    std::vector<std::string> problems;
    for (const auto& result : results) {
      if (!result) problems.push_back(result.error().text);
    }
    if (problems != logged && !problems.empty()) log::warning("keeper", "monitoring: {}", join(problems, "; "));
    logged = std::move(problems);
    co_await loop.sleep_for(5s);
  }
}

}  // namespace pgdba::deploy
