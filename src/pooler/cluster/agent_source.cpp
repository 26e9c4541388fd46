// The ClusterSource for cluster_agents. A request is pending at every agent, so a silent server delays no update.
#include <fmt/format.h>

#include <map>
#include <set>

#include "net/http_client.h"
#include "net/log.h"
#include "pooler/cluster/cluster_source.h"
#include "pooler/cluster/newest_view.h"
#include "wire/pooler_relay.h"

namespace pgdba::pooler {

namespace {

class AgentSource final : public ClusterSource {
 public:
  AgentSource(net::Loop& loop, const LeaderWatch::Options& options, std::string name,
              std::shared_ptr<net::TlsContext> tls, std::function<void()> changed)
      : loop_(loop),
        options_(options),
        name_(std::move(name)),
        client_(loop, std::move(tls)),
        changed_(std::move(changed)),
        usable_from_(loop.after(1s)) {
    follow_new_agents();
  }

  const model::ClusterView* view() const override { return loop_.now() >= usable_from_ ? newest_.get() : nullptr; }
  uint64_t epoch() const override { return newest_.epoch(); }
  std::string trouble() const override {
    const bool reachable = std::ranges::any_of(agents_, [](const auto& each) { return each.second.trouble.empty(); });
    return reachable ? std::string() : agents_.begin()->second.trouble;
  }

  // The agent grants a lease at the first write. After a restart, the previous process's lease is about to expire.
  Task<Result<void>> begin_registration(Duration /*ttl*/) override {
    const auto renewed = co_await renew_registration();
    if (!renewed) co_return std::unexpected(renewed.error());
    co_return Result<void>();
  }

  Task<Result<bool>> renew_registration() override {
    const auto response = co_await update("renew", wire::JsonValue());
    if (!response) co_return std::unexpected(response.error());
    co_return response->boolean("registered");
  }

  Task<Result<Write>> write(std::string value, model::Revision expected) override {
    wire::JsonValue request;
    request.set("value", std::move(value)).set("revision", expected);
    const auto response = co_await update("write", std::move(request));
    if (!response) co_return std::unexpected(response.error());
    co_return Write{response->boolean("written"), response->integer("revision")};
  }

  Task<Result<void>> end_registration() override {
    const auto response = co_await update("leave", wire::JsonValue());
    if (!response) co_return std::unexpected(response.error());
    co_return Result<void>();
  }

 private:
  struct Agent {
    std::string trouble = "no response yet";
    BootTime current_at{};   // when it last reported the newest view
    BootTime avoid_until{};  // after a failed update
  };

  // The configured agents and those of the members. The password is not sent without TLS if TLS is configured.
  std::set<std::string> known_origins() const {
    std::set<std::string> out(options_.agents.begin(), options_.agents.end());
    if (newest_.get() == nullptr) return out;
    for (const auto& [name, member] : newest_.get()->members) {
      const auto url = net::parse_url(member.value.api_url);
      if (url && !member.value.pgdba_version.empty() && (url->tls || !options_.agents.front().starts_with("https:")))
        out.insert(url->origin());
    }
    return out;
  }

  void follow_new_agents() {
    for (const std::string& origin : known_origins()) {
      if (agents_.try_emplace(origin).second) loop_.spawn(follow(origin), "agent");
    }
  }

  Task<Result<wire::JsonValue>> call(std::string origin, const char* operation, wire::JsonValue body,
                                     Duration timeout) {
    auto url = net::parse_url(fmt::format("{}{}{}", origin, wire::kRelayPath, operation));
    if (!url) co_return std::unexpected(url.error());
    net::Request request;
    request.method = "POST";
    request.headers.emplace_back("Authorization", net::basic_auth(options_.user, options_.agent_password()));
    request.body = wire::format_json_value(body, JsonStyle::compact);
    const auto response = co_await client_.request(std::move(*url), std::move(request), loop_.after(timeout));
    if (!response) co_return std::unexpected(response.error());
    auto value = wire::parse_json_value(response->body);
    if (response->status == 200) co_return value;
    co_return fail(Errc::denied,
                   value.value_or(wire::JsonValue())
                       .text("error", "the agent does not support cluster_agents: update it, or use cluster_api"));
  }

  Task<Result<wire::JsonValue>> update(const char* operation, wire::JsonValue request) {
    const auto rank = [now = loop_.now()](const auto& each) {
      return std::tuple(each.second.trouble.empty(), now >= each.second.avoid_until, each.second.current_at);
    };
    const std::string origin = std::ranges::max_element(agents_, {}, rank)->first;
    request.set("name", name_);
    auto response = co_await call(origin, operation, std::move(request), 1200ms);
    if (response) co_return response;
    if (agents_.contains(origin)) agents_[origin].avoid_until = loop_.after(3s);
    co_await loop_.sleep_for(100ms);
    co_return response;
  }

  Task<void> follow(std::string origin) {
    Agent& agent = agents_[origin];
    std::string tag;
    for (BootTime listed_at = loop_.now(); loop_.now() < listed_at + 60s || known_origins().contains(origin);) {
      const model::ClusterView* known = newest_.get();
      const Duration ttl = known != nullptr && known->config ? known->config->value.timings.ttl : Duration(10s);
      const Duration wait = std::min<Duration>(ttl / 20, 500ms);
      wire::JsonValue request;
      request.set("tag", tag).set("wait_ms", to_ms(wait));
      const BootTime sent = loop_.now();
      const auto response = co_await call(origin, "state", std::move(request), wait + 1500ms);
      auto state =
          response.and_then([&](const wire::JsonValue& value) { return wire::parse_relay_state(value, sent); });
      if (known_origins().contains(origin)) listed_at = loop_.now();
      if (!state) {
        if (std::exchange(agent.trouble, state.error().text) != state.error().text)
          log::warning("pooler", "could not read the cluster state from {}: {}", origin, agent.trouble);
        co_await loop_.sleep_for(500ms);
        continue;
      }
      tag = state->tag;
      agent.trouble = state->trouble;
      if (agent.trouble.empty()) usable_from_ = BootTime();
      if (!newest_.offer(std::move(state->view), loop_.now())) continue;
      agent.current_at = loop_.now();
      follow_new_agents();
      changed_();
    }
    agents_.erase(origin);
  }

  net::Loop& loop_;
  const LeaderWatch::Options& options_;
  std::string name_;
  net::HttpClient client_;
  std::function<void()> changed_;
  BootTime usable_from_;  // at startup, an agent without etcd counts only after the others had time to respond
  std::map<std::string, Agent> agents_;  // by origin; never empty
  NewestView newest_;
};

}  // namespace

std::unique_ptr<ClusterSource> make_agent_source(net::Loop& loop, const LeaderWatch::Options& options, std::string name,
                                                 std::shared_ptr<net::TlsContext> tls, std::function<void()> changed) {
  return std::make_unique<AgentSource>(loop, options, std::move(name), std::move(tls), std::move(changed));
}

}  // namespace pgdba::pooler
