#include "pooler/cluster/primary_probe.h"

#include <algorithm>
#include <utility>

#include "base/host_port.h"
#include "net/log.h"
#include "net/port.h"
#include "os/clock.h"

namespace pgdba::pooler {

namespace {

constexpr Duration kProbeInterval = 1s;
constexpr Duration kAgentReplyTimeout = 2s;
constexpr pool::Micros kEtcdSilentAfter = 3s;  // a view is proved current twice per second

}  // namespace

PrimaryProbe::PrimaryProbe(net::Loop& loop, std::shared_ptr<net::TlsContext> tls, std::string pooler,
                           AskContact ask_contact, std::function<void()> changed)
    : loop_(loop),
      client_(loop, std::move(tls)),
      pooler_(std::move(pooler)),
      ask_contact_(std::move(ask_contact)),
      changed_(std::move(changed)) {}

void PrimaryProbe::follow(const model::ClusterView& view, const ClusterNews& news, Duration ttl) {
  news_ = news;
  ttl_ = ttl;
  const auto leader = std::ranges::find_if(news.members, &ClusterMember::leader);
  leader_ = leader != news.members.end() ? *leader : ClusterMember();
  has_alternative_ =
      std::ranges::any_of(view.poolers, [&](const auto& each) { return !pool::on_same_host(pooler_, each.first); });
  model::Revision revision = std::max(view.status ? view.status->mod : 0, view.term ? view.term->mod : 0);
  agents_.clear();
  for (const auto& [name, member] : view.members) {
    agents_.push_back({member.value.api_url, name == news.leader});
    if (name == news.leader) revision = std::max(revision, member.mod);
  }
  if (std::exchange(leader_revision_, revision) < revision) leader_active_at_ = os::boot_now_us();
}

void PrimaryProbe::leader_confirmed() {
  leader_active_at_ = os::boot_now_us();
}

bool PrimaryProbe::exempt() const {
  return !has_alternative_ || news_.switching || news_.upgrade_until_us != 0 || news_.superseded;
}

pool::LeaderStatus PrimaryProbe::leader_status() const {
  const pool::TimePoint now = os::boot_now_us();
  if (!pool::over(news_.as_of_us, now, kEtcdSilentAfter))
    return !leader_.host.empty() && leader_.running ? pool::LeaderStatus::known : pool::LeaderStatus::none;
  return !leader_.host.empty() && now < news_.fresh_until_us ? pool::LeaderStatus::known : pool::LeaderStatus::unknown;
}

Task<pool::AgentReply> PrimaryProbe::ask(Agent agent) {
  pool::AgentReply reply{.last_leader = agent.last_leader};
  auto url = net::parse_url(agent.url);
  if (!url) co_return reply;
  url->target = news_.standby ? "/standby-leader" : "/primary";
  net::Request request;
  const auto response = co_await client_.request(std::move(*url), std::move(request), loop_.after(kAgentReplyTimeout));
  reply.responded = response.has_value();
  reply.leads = response && response->status == 200;
  co_return reply;
}

Task<pool::Reachability::Observation> PrimaryProbe::probe() {
  pool::Reachability::Observation round{.began = os::boot_now_us(),
                                        .exempt = exempt(),
                                        .leader = leader_status(),
                                        .leadership = news_.leadership(),
                                        .ttl = std::chrono::duration_cast<pool::Micros>(ttl_)};
  if (!round.exempt && round.leader == pool::LeaderStatus::known) {
    const auto port = static_cast<uint16_t>(leader_.port);
    round.port_open = co_await net::port_is_open(loop_, leader_.host, port, loop_.after(kProbeInterval));
  } else if (!round.exempt && round.leader == pool::LeaderStatus::unknown) {
    std::vector<Task<pool::AgentReply>> requests;
    requests.reserve(agents_.size());
    for (const Agent& agent : agents_) requests.push_back(ask(agent));
    const std::vector<pool::AgentReply> replies = co_await net::all(loop_, std::move(requests));
    round.leader = pool::leader_status_from(replies);
  }
  round.ended = os::boot_now_us();
  co_return round;
}

Task<void> PrimaryProbe::run() {
  for (;;) {
    const BootTime next = loop_.after(kProbeInterval);
    pool::Reachability::Observation round = co_await probe();
    const bool failed = !round.exempt && round.leader != pool::LeaderStatus::none && !round.port_open;
    // Idle connections are of no use without a leader, because none of them is assigned.
    const ContactCheck check = round.leader == pool::LeaderStatus::known ? ContactCheck::all : ContactCheck::running;
    if (std::exchange(workers_probe_, failed) || failed) ask_contact_(failed ? check : ContactCheck::stop, contact_);
    // The cluster may have changed during the round.
    round.exempt = round.exempt || exempt() || (failed && contact_->paused);
    if (leader_status() == pool::LeaderStatus::none) round.leader = pool::LeaderStatus::none;
    round.acknowledged_at = contact_->acknowledged_at;
    round.leader_active_at = leader_active_at_;
    const bool before = unreachable();
    if (round.leadership == news_.leadership()) reachability_.observe(round);
    if (unreachable() != before) {
      log_change(round);
      changed_();
    }
    co_await loop_.sleep_until(next);
  }
}

void PrimaryProbe::log_change(const pool::Reachability::Observation& round) const {
  if (unreachable()) {
    const std::string cause =
        round.leader == pool::LeaderStatus::known
            ? fmt::format("no response from {} at {}", leader_.name, host_port(leader_.host, leader_.port))
            : "etcd does not respond, and no agent confirms the leader";
    log::warning("pooler", "cannot reach the primary: {}; refusing clients so that they use another pooler", cause);
    return;
  }
  const char* cause = round.port_open     ? "the primary is reachable"
                      : !round.exempt     ? "the cluster has no primary"
                      : !has_alternative_ ? "no other pooler is registered"
                                          : "clients wait during a switchover, an upgrade or PAUSE";
  log::info("pooler", "accepting clients again: {}", cause);
}

}  // namespace pgdba::pooler
