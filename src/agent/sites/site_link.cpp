#include "agent/sites/site_link.h"

#include <fmt/format.h>

#include <algorithm>

#include "agent/rest/config_write.h"
#include "net/certificates.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/config/site_trust.h"
#include "pg/wal/history.h"
#include "wire/config_json.h"
#include "wire/site_json.h"

namespace pgdba::agent {

namespace {

constexpr Duration kSitePollInterval = 1s;
constexpr Duration kSiteQueryTimeout = 3s;
constexpr const char* kOtherAuthorityFile = "other-site.crt";
constexpr const char* kOtherPromotionFile = "other-site.json";

struct SiteFiles {
  model::SiteAddress own;
  bool trust_changed = false;
};

// `other_authority` is empty if there is no other site.
Result<SiteFiles> sync_site_files(const pg::Layout& layout, const std::string& directory,
                                  const std::string& other_authority) {
  SiteFiles out;
  if (other_authority.empty() && !os::exists(pg::site_trust_file(layout))) return out;
  const auto authority = os::read_data_file(directory + "/ca.crt");
  if (!authority) return std::unexpected(authority.error());
  const auto node = os::read_data_file(directory + "/node.json").and_then(wire::parse_json_value);
  if (!node) return std::unexpected(node.error());
  out.own = {node->text("cluster"), {}, *authority};
  if (const auto* servers = (*node)["servers"].as_list()) {
    for (const wire::JsonValue& server : *servers) {
      if (server.text("role", "data") == "data") out.own.hosts.push_back(server.text("address"));
    }
  }
  // An invalid certificate in the file would also break replication within this site.
  const std::string other = net::fingerprint(other_authority) ? other_authority : "";
  const auto changed = os::write_if_different(layout.in_state(kOtherAuthorityFile), other).and_then([&](bool) {
    return os::write_if_different(pg::site_trust_file(layout), *authority + other);
  });
  if (!changed) return std::unexpected(changed.error());
  out.trust_changed = *changed;
  return out;
}

}  // namespace

struct SiteLink::Round {
  explicit Round(net::Loop& loop) : progress(loop) {}
  [[nodiscard]] bool complete() const { return pending == 0 || (best && best->leader && best->confirmed == confirm); }

  net::Event progress;
  std::shared_ptr<net::HttpClient> http;
  bool confirm = false;
  size_t pending = 0;
  ha::OtherSite best;
  std::string error = "no response";
};

SiteLink::SiteLink(net::Loop& loop, rest::Node& node, LocalPg& local, const std::string& settings_file,
                   Callbacks callbacks)
    : loop_(loop),
      node_(node),
      local_(local),
      directory_(os::folder_of(settings_file)),
      callbacks_(std::move(callbacks)),
      wake_(loop) {}

void SiteLink::configure(const std::string& config_json) {
  if (config_json == config_json_) return;
  config_json_ = config_json;
  const std::string previous = config_ ? config_->link : "";
  config_ = wire::site_config_of(wire::parse_json_value(config_json).value_or(wire::JsonValue()));
  wake_.notify();
  if (!config_ || config_->link == previous) return;
  const auto record =
      os::read_data_file(local_.settings().layout.in_state(kOtherPromotionFile)).and_then(wire::parse_json_value);
  promotion_ = recorded_promotion_ =
      record && record->text("link") == config_->link ? record->integer("generation") : 0;
  checked_ = false;
  contact_.reset();
  healthy_at_ = loop_.now();
}

model::SiteState SiteLink::informed_state() const {
  model::SiteState promoted;
  promoted.generation = promotion_;
  return ha::after_report(config_->state, promoted);
}

ha::SiteStanding SiteLink::standing() const {
  if (!config_) return ha::SiteStanding::current;
  if (informed_state().superseded || ha::must_stop_demoted_primary(own_role(), promotion_))
    return ha::SiteStanding::superseded;
  return checked_ ? ha::SiteStanding::current : ha::SiteStanding::unchecked;
}

model::SiteReport SiteLink::own_role() const {
  model::SiteReport out;
  out.state = config_->state;
  if (const model::ClusterView* cluster = node_.cluster()) {
    out.stopped = cluster->term && cluster->term->value.cause == "standby";
    out.paused = cluster->config && cluster->config->value.pause;
  }
  const model::LocalPg& pg = local_.reading();
  out.writable = pg.process != model::PgProcess::stopped && pg.may_be_primary();
  return out;
}

model::SiteReport SiteLink::own_report() const {
  if (!config_) return {};
  model::SiteReport out = own_role();
  out.link = config_->link;
  out.address = address_;
  out.member = node_.settings().name;
  out.leader = node_.believes_leader();
  if (const model::ClusterView* cluster = node_.cluster(); cluster != nullptr && cluster->term) {
    out.demoted_at = cluster->term->value.demoted_at;
    out.successor = std::ranges::any_of(cluster->members, [&](const auto& entry) {
      const model::Member& member = entry.second.value;
      return entry.first != out.member && member.tags.may_lead() && !member.leaving_sync && member.xlog_location;
    });
  }
  const model::LocalPg& pg = local_.reading();
  if (!pg.answers) return out;
  out.serving = pg.loaded && !pg.loaded->gate_closed && pg.answers->in_recovery == out.stopped;
  const std::string& source = pg.answers->streaming_from;
  out.streaming = out.leader ? model::is_remote_source(source) : !source.empty();
  if (history_of_ != std::pair(pg.incarnation, pg.answers->timeline)) return out;
  std::map<uint32_t, Lsn> ends = history_;
  ends[pg.answers->timeline] = pg.answers->flush_lsn;
  for (const auto& [timeline, end] : ends) {
    const auto mark = pg.timeline_nonces.find(timeline);
    out.wal.push_back({timeline, mark == pg.timeline_nonces.end() ? "" : mark->second, end});
  }
  return out;
}

Task<void> SiteLink::load_history() {
  if (!config_ || !local_.reading().answers) co_return;
  const std::pair wanted(local_.reading().incarnation, local_.reading().answers->timeline);
  if (wanted == history_of_) co_return;
  const std::function<std::optional<pg::History>()> read = [layout = local_.settings().layout,
                                                            timeline = wanted.second] {
    return timeline == 1 ? std::optional(pg::History()) : pg::read_history(layout, timeline).value_or(std::nullopt);
  };
  const auto history = co_await loop_.offload(read);
  if (!history) co_return;
  history_ = history->ends;
  history_of_ = wanted;
}

Task<void> SiteLink::refresh_files() {
  const std::string authority = config_ ? config_->other.authority : "";
  const pg::Layout layout = local_.settings().layout;
  const std::function<Result<SiteFiles>()> sync = [layout, directory = directory_, authority] {
    return sync_site_files(layout, directory, authority);
  };
  const auto files = co_await loop_.offload(sync);
  if (!files) {
    error_ = files.error().text;
    co_return;
  }
  address_ = files->own;
  if (files->trust_changed) callbacks_.trust_changed();
  if (authority == trusted_) co_return;
  net::TlsClientOptions options;
  options.ca_file = layout.in_state(kOtherAuthorityFile);
  const auto tls = net::TlsContext::client(options);
  http_ = tls ? std::make_shared<net::HttpClient>(loop_, *tls) : nullptr;
  trusted_ = tls ? authority : "";
  if (!tls) error_ = tls.error().text;
}

Task<void> SiteLink::query_host(std::string host, std::shared_ptr<Round> round) {
  net::Url url;
  url.tls = true;
  url.host = host;
  url.port = node_.settings().restapi.connect_address.port;
  url.target = fmt::format("{}{}", wire::kSitePath, round->confirm ? "?confirm" : "");
  const auto response = co_await round->http->request(url, net::Request(), loop_.after(kSiteQueryTimeout));
  auto report = response.and_then([](const net::Response& answer) { return wire::parse_site_report(answer.body); });
  if (report && (!config_ || report->link != config_->link))
    report = fail(Errc::denied, "it is not linked to this site");
  --round->pending;
  round->progress.notify();
  if (!report) {
    round->error = fmt::format("{}: {}", host, report.error().text);
    co_return;
  }
  if (report->state.primary() && report->state.generation > promotion_) {
    promotion_ = report->state.generation;
    callbacks_.standing_changed();
  }
  if (report->leader) leader_host_ = host;
  const auto rank = [](const model::SiteReport& one) {
    return std::tuple(one.confirmed, one.state.generation, one.leader);
  };
  if (!round->best || rank(*report) > rank(*round->best)) round->best = std::move(*report);
}

// The last known leader is asked first, and the other hosts only if it does not answer as the leader in time.
Task<ha::OtherSite> SiteLink::query(bool confirm) {
  if (!config_ || !http_) co_return std::nullopt;
  const auto round = std::make_shared<Round>(loop_);
  round->http = http_;
  round->confirm = confirm;
  std::vector<std::string> hosts = config_->other.hosts;
  std::ranges::stable_partition(hosts, [&](const std::string& host) { return host == leader_host_; });
  round->pending = hosts.size();
  std::vector<net::Job> requests;
  for (const std::string& host : hosts) {
    if (round->complete()) break;
    requests.push_back(loop_.start(query_host(host, round), "other site"));
    if (host == leader_host_) co_await round->progress.wait_for(500ms);
  }
  while (!round->complete()) co_await round->progress.wait_for(kSiteQueryTimeout);
  for (net::Job& request : requests) co_await request.stop();
  if (!round->best && error_.empty()) log::warning("site", "could not reach the other site: {}", round->error);
  if (round->best && !error_.empty()) log::info("site", "the other site is reachable");
  error_ = round->best ? "" : round->error;
  if (round->best) contact_ = Contact{*round->best, loop_.now(), lag_against(*round->best)};
  co_return round->best;
}

Task<Result<void>> SiteLink::store(wire::JsonValue patch, model::Revision revision) {
  const model::ClusterView* cluster = node_.cluster();
  const Result<void> conflict = fail(Errc::conflict, "the configuration was changed concurrently");
  if (cluster == nullptr || !cluster->config || cluster->config->mod != revision) co_return conflict;
  const auto patched = wire::patch_config(cluster->config_json, wire::format_json_value(patch, JsonStyle::compact));
  if (!patched) co_return std::unexpected(patched.error());
  if (!patched->changed) co_return Result<void>();
  const auto written = co_await rest::write_config(node_, revision, patched->json, loop_.after(kSiteQueryTimeout));
  if (!written) co_return std::unexpected(written.error());
  co_return *written ? Result<void>() : conflict;
}

Task<void> SiteLink::record_promotion() {
  if (!config_ || promotion_ == recorded_promotion_) co_return;
  const int64_t generation = promotion_;
  const std::string text =
      wire::format_json_value(wire::JsonValue().set("link", config_->link).set("generation", generation));
  const std::function<Result<void>()> write = [path = local_.settings().layout.in_state(kOtherPromotionFile), text] {
    return os::write_durably(path, text);
  };
  const auto written = co_await loop_.offload(write);
  if (written) recorded_promotion_ = generation;
}

// Any member stores a later promotion, and the leader stores the rest. The next poll repeats a write that failed.
Task<void> SiteLink::update_config() {
  if (!config_ || !node_.cluster_fresh() || !node_.cluster()->config) co_return;
  model::SiteConfig next = *config_;
  next.state = informed_state();
  const bool superseded = next.state.superseded && !config_->state.superseded;
  if (!superseded && !node_.believes_leader()) co_return;
  if (reachable() && contact_->report.leader) {
    const model::SiteAddress& reported = contact_->report.address;
    next.state = ha::after_report(next.state, contact_->report.state);
    if (!reported.hosts.empty()) next.other.hosts = reported.hosts;
    if (reported.authority != next.other.authority && net::succeeds(reported.authority, next.other.authority))
      next.other.authority = reported.authority;
  }
  const auto stored = co_await store(wire::site_patch(next), node_.cluster()->config->mod);
  if (stored && superseded) log::error("site", "the other site was promoted later; this site now rejects clients");
}

Task<void> SiteLink::run() {
  for (;;) {
    const bool linked = config_.has_value();
    co_await refresh_files();
    co_await load_history();
    (void)co_await query(false);
    if (linked && !std::exchange(checked_, true)) callbacks_.standing_changed();
    if (config_ && reachable() && (streaming() || !node_.believes_leader())) healthy_at_ = loop_.now();
    co_await record_promotion();
    co_await update_config();
    co_await wake_.wait_for(config_ ? kSitePollInterval : Duration(1min));
  }
}

}  // namespace pgdba::agent
