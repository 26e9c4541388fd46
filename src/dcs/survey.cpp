#include "dcs/survey.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <map>
#include <set>
#include <utility>
#include <vector>

#include "dcs/srv_records.h"
#include "net/log.h"
#include "wire/etcd_json.h"
#include "wire/json_value.h"

namespace pgdba::dcs {

namespace {

namespace etcd = wire::etcd;
using Self = std::shared_ptr<Calls>;

constexpr Duration kEvery = 30s;
constexpr Duration kSoon = 5s;            // while a member is not known yet
constexpr Duration kAddressTimeout = 1s;  // with one address
constexpr int kQuotaRounds = 20;          // a member may have been started again with another quota

Task<Result<std::string>> fetch(Self calls, net::Url url, std::string method, std::string path,
                                bool with_token = false) {
  auto connection = calls->connection_to(url);
  const BootTime limit = calls->loop.after(kAddressTimeout);
  if (auto connected = co_await connection->connect(limit); !connected) co_return std::unexpected(connected.error());
  net::Request request;
  request.method = std::move(method);
  request.target = std::move(path);
  if (request.method == "POST") {
    request.headers = {{"Content-Type", "application/json"}};
    request.body = "{}";
  }
  if (with_token && !calls->token.empty()) request.headers.emplace_back("Authorization", calls->token);
  auto answer = co_await connection->request(std::move(request), limit);
  if (!answer) co_return std::unexpected(answer.error());
  if (answer->status != 200) co_return fail(Errc::unavailable, "HTTP status " + std::to_string(answer->status));
  co_return std::move(answer->body);
}

Task<Result<std::vector<Member>>> list_members(Self calls) {
  auto out = std::make_shared<std::vector<Member>>();
  Calls::Decode decode = [out](const std::string& body) -> Result<etcd::Header> {
    auto parsed = etcd::parse_members(body);
    if (!parsed) return std::unexpected(parsed.error());
    *out = std::move(*parsed);
    return etcd::parse_header_only(body);
  };
  auto done = co_await Calls::read(calls, "/v3/cluster/member/list", "{}", std::move(decode), Backing::memory,
                                   calls->loop.after(kSoon));
  if (!done) co_return std::unexpected(done.error());
  co_return std::move(*out);
}

// "etcd_server_quota_backend_bytes 2.147483648e+09"
int64_t quota_of(std::string_view metrics) {
  constexpr std::string_view name = "\netcd_server_quota_backend_bytes ";
  const size_t at = metrics.find(name);
  if (at == std::string_view::npos) return 0;
  metrics.remove_prefix(at + name.size());
  double value = 0;
  const auto [end, error] = std::from_chars(metrics.data(), metrics.data() + metrics.size(), value);
  return error == std::errc() && end != metrics.data() && value < 1e18 ? static_cast<int64_t>(value) : 0;
}

// Newer versions of etcd require a token for the status. An address that is not an endpoint yet receives it only after
// its metrics, which need none, have shown the ID of the expected member.
Task<Result<std::string>> fetch_status(Self calls, net::Url url, uint64_t member) {
  const auto at = calls->endpoints.find(url);
  bool trusted = at && !calls->endpoints.at(*at).left_out;
  if (!trusted && !calls->token.empty()) {
    const auto metrics = co_await fetch(calls, url, "GET", "/metrics");
    const std::string line = fmt::format("\netcd_server_id{{server_id=\"{:x}\"}}", member);
    trusted = metrics && metrics->find(line) != std::string::npos;
  }
  co_return co_await fetch(calls, url, "POST", "/v3/maintenance/status", trusted);
}

Task<std::vector<std::string>> client_urls_from_peers(Self calls, std::vector<std::string> peers) {
  std::vector<std::string> out;
  for (const std::string& peer : peers) {
    const auto url = net::parse_url(peer);
    if (!url || !out.empty()) continue;
    const auto body = co_await fetch(calls, *url, "GET", "/members");
    const wire::JsonValue members = wire::parse_json_value(body.value_or("")).value_or(wire::JsonValue());
    if (members.as_list() == nullptr) continue;
    for (const wire::JsonValue& member : *members.as_list()) {
      const auto* urls = member["clientURLs"].as_list();
      if (urls == nullptr || member.boolean("isLearner")) continue;
      for (const wire::JsonValue& text : *urls) {
        if (text.as_text() != nullptr) out.push_back(*text.as_text());
      }
    }
  }
  co_return out;
}

// Adds the endpoints that DNS lists now. Returns the reason if there are none.
Task<std::string> add_srv_endpoints(Self calls) {
  const std::function<Result<SrvRecords>()> query = [options = calls->options] { return look_up_srv(options); };
  auto records = co_await calls->loop.offload(query);
  if (!records) co_return records.error().text;
  std::string problem = "no usable client URL was found at " + records->urls.front();
  if (records->peers) records->urls = co_await client_urls_from_peers(calls, records->urls);
  Endpoints& endpoints = calls->endpoints;
  for (const std::string& text : records->urls) {
    const auto url = net::parse_url(text);
    const bool requires_tls = calls->options.srv_requires_tls || (endpoints.size() > 0 && endpoints.at(0).url.tls);
    if (!url || (requires_tls && !url->tls)) continue;
    endpoints.add(*url);
    if (const auto at = endpoints.find(*url)) endpoints.at(*at).configured = true;
    problem.clear();
  }
  co_return problem;
}

class Survey {
 public:
  explicit Survey(Self calls) : calls_(std::move(calls)) {}

  // False: there is a member that could not be asked.
  Task<bool> round() {
    auto members = co_await list_members(calls_);
    if (!members) co_return false;
    if (round_++ % kQuotaRounds == 0) quotas_.clear();
    reports_.clear();
    for (size_t i = 0; i < calls_->endpoints.size(); ++i) {
      if (!calls_->endpoints.at(i).left_out) (void)co_await ask(calls_->endpoints.at(i).url);
    }
    bool complete = true;
    for (const Member& member : *members) {
      auto& first = first_urls_[member.id];
      if (first.empty()) first = member.client_urls;
      const bool unknown = !known(member) || first != member.client_urls;  // a member keeps its ID at a new address
      if (calls_->options.discover && !member.learner && unknown) complete = co_await find(member) && complete;
      if (auto report = reports_.find(member.id); report != reports_.end()) report->second.name = member.name;
    }
    publish();
    co_return complete;
  }

 private:
  [[nodiscard]] bool known(const Member& member) const {
    for (size_t i = 0; i < calls_->endpoints.size(); ++i) {
      const Endpoint& endpoint = calls_->endpoints.at(i);
      if (!endpoint.left_out && endpoint.member == member.id) return true;
    }
    return false;
  }

  // Never from TLS to plain text: tokens travel there.
  Task<bool> find(Member member) {
    for (const std::string& text : member.client_urls) {
      auto url = net::parse_url(text);
      if (!url || url->tls != calls_->endpoints.at(0).url.tls) continue;
      if (auto at = calls_->endpoints.find(*url); at && !calls_->endpoints.at(*at).left_out)
        co_return true;                              // it is down now
      if (!co_await ask(*url, member.id)) continue;  // "localhost" is another one on each machine
      calls_->endpoints.add(*url);
      calls_->endpoints.at(*calls_->endpoints.find(*url)).member = member.id;
      co_return true;
    }
    co_return false;
  }

  // Whether a member of this cluster responds at the URL. Records its status.
  Task<bool> ask(net::Url url, uint64_t wanted = 0) {
    auto body = co_await fetch_status(calls_, url, wanted);
    if (!body) co_return false;
    auto status = etcd::parse_status(*body);
    if (!status || status->header.cluster_id != calls_->endpoints.cluster()) co_return false;
    const uint64_t id = status->header.member_id;
    if (wanted != 0 && id != wanted) co_return false;
    if (auto at = calls_->endpoints.find(url)) calls_->endpoints.at(*at).member = id;
    if (status->db_quota == 0 && !quotas_.contains(id)) {
      auto metrics = co_await fetch(calls_, url, "GET", "/metrics");
      quotas_[id] = metrics ? quota_of(*metrics) : 0;
    }
    MemberReport report;
    report.name = report.endpoint = url.origin();
    report.version = status->version;
    report.revision = status->header.revision;
    report.db_size = status->db_size;
    report.db_quota = status->db_quota != 0 ? status->db_quota : quotas_[id];
    report.no_space = status->no_space();
    reports_[id] = std::move(report);
    co_return true;
  }

  void publish() {
    std::vector<MemberReport> reports;
    for (auto& [id, report] : reports_) reports.push_back(report);
    std::ranges::sort(reports, {}, &MemberReport::name);
    calls_->findings = judge(reports);
    // Once for each, and again only after it was gone: numbers in the text change all the time.
    std::set<std::string> codes;
    for (const model::Condition& finding : calls_->findings) {
      codes.insert(finding.code);
      if (logged_.contains(finding.code)) continue;
      if (finding.degrades()) {
        log::error("dcs", "{}", finding.text);
      } else {
        log::warning("dcs", "{}", finding.text);
      }
    }
    if (logged_.contains("etcd_full") && !codes.contains("etcd_full")) log::info("dcs", "etcd is no longer full");
    logged_ = std::move(codes);
  }

  Self calls_;
  std::map<uint64_t, std::vector<std::string>> first_urls_;
  int round_ = 0;
  std::map<uint64_t, MemberReport> reports_;  // by member id
  std::map<uint64_t, int64_t> quotas_;
  std::set<std::string> logged_;
};

Task<MemberHealth> look_at(Self calls, Member member) {
  MemberHealth out;
  out.name = member.name;
  out.voter = !member.learner;
  for (size_t i = 0; i < calls->endpoints.size(); ++i) {
    if (calls->endpoints.at(i).member != member.id || calls->endpoints.at(i).left_out) continue;
    auto body = co_await fetch_status(calls, calls->endpoints.at(i).url, member.id);
    auto status = body ? etcd::parse_status(*body) : Result<etcd::Status>(std::unexpected(body.error()));
    out.answers = status && status->leader != 0;
    out.leads = status && status->leader == member.id;
    if (*out.answers) break;
  }
  co_return out;
}

}  // namespace

Task<std::vector<MemberHealth>> look_at_members(Self calls) {
  auto members = co_await list_members(calls);
  std::vector<Task<MemberHealth>> questions;
  if (members) {
    for (Member& member : *members) questions.push_back(look_at(calls, std::move(member)));
  }
  co_return co_await net::all(calls->loop, std::move(questions));
}

Task<void> survey(Self calls) {
  Survey survey(calls);
  std::string srv_problem;
  for (bool complete = false;;) {
    if (!complete && !calls->options.srv_domain.empty()) {
      const std::string problem = co_await add_srv_endpoints(calls);
      if (std::exchange(srv_problem, problem) != problem && !problem.empty())
        log::warning("dcs", "could not discover etcd: {}", problem);
    }
    if (calls->endpoints.size() > 0) complete = co_await survey.round();
    // A full etcd is polled more often, so that an operator who frees space sees the result soon.
    co_await calls->loop.sleep_for(complete && !model::has(calls->findings, "etcd_full") ? kEvery : kSoon);
  }
}

}  // namespace pgdba::dcs
