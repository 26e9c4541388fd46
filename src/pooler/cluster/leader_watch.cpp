#include "pooler/cluster/leader_watch.h"

#include <algorithm>
#include <fmt/format.h>
#include <future>
#include <unistd.h>
#include <utility>

#include "base/text.h"
#include "net/log.h"
#include "net/loop.h"
#include "pool/servers/cluster_state.h"
#include "pooler/cluster/cluster_source.h"
#include "pooler/cluster/leader_query.h"
#include "pooler/cluster/primary_probe.h"
#include "pooler/cluster/registration.h"
#include "pooler/config/access_policy.h"
#include "wire/cluster_json.h"
#include "wire/drain_tag.h"
#include "wire/json_value.h"
#include "wire/rest_cluster.h"

namespace pgdba::pooler {

namespace {

// After a change of leader the workers try again each time they are told something: its gate opens within moments.
constexpr Duration kLively = 3s;
constexpr Duration kLivelyPause = 25ms;

// Of whoever listens here: one that was killed and started again takes its old key over, so that no switchover waits for
// the dead until its lease ends. Several processes on one port need a name each.
std::string pooler_id(const LeaderWatch::Options& options) {
  char host[256] = "pooler";
  ::gethostname(host, sizeof host - 1);
  if (options.port == 0) return fmt::format("{}-pid-{}", host, ::getpid());
  return fmt::format("{}-{}", host, options.port);
}

// Patroni changes the leader's role some time after the configuration.
bool patroni_leads_standby(const model::ClusterView& view) {
  const auto leader = view.leader ? view.members.find(view.leader->value) : view.members.end();
  const model::Role role = leader == view.members.end() ? model::Role::replica : leader->second.value.role;
  return role == model::Role::standby_leader || (role != model::Role::primary && view.config && view.config->value.standby_cluster);
}

}  // namespace

struct LeaderWatch::Impl {
  Options options;
  std::function<void(const ClusterNews&)> news;
  AskLoad ask_load;
  net::Loop loop;
  std::unique_ptr<ClusterSource> source;
  net::Event changed{loop};
  std::thread thread;
  std::string id;

  pool::SwitchoverHold hold;
  pool::UpgradeHold upgrade;
  pool::Succession succession;
  pool::LockTtl lock_ttl;
  ClusterNews last;
  BootTime lively_until{};

  // The policy stays in force while etcd has no configuration.
  std::shared_ptr<const AccessPolicy> access;
  std::string config_json;
  model::Revision config_revision = 0;

  std::optional<PoolerRegistration> registration;
  std::optional<PrimaryProbe> probe;
  std::optional<LeaderQuery> query;
  // Under the replica lease and in failsafe mode, the leader keeps serving when its keys expire.
  std::optional<ClusterMember> last_leader;
  std::string last_leader_url;
  std::string patroni_leader;
  uint64_t patroni_term = 0;

  Duration ttl() const {
    const model::ClusterView* view = source->view();
    return view != nullptr && view->config ? view->config->value.timings.ttl : Duration(30s);
  }

  // Patroni's leader that has lost its key while etcd was away and makes it again is no other leader: its connections are as good as
  // they were (a server that has been a replica in between was restarted, and has lost them).
  void keep_patroni_term(ClusterNews& now) {
    if (now.own_term) patroni_leader.clear();
    if (now.own_term || now.leader.empty()) return;
    if (now.leader == patroni_leader) {
      now.term = patroni_term;
    } else {
      patroni_leader = now.leader;
      patroni_term = now.term;
    }
  }

  Duration configured_failure_timeout() const {
    const model::ClusterView* view = source->view();
    return view != nullptr && view->config ? view->config->value.failure_timeout : Duration{};
  }

  // In failsafe mode, the last leader remains the leader without its keys for as long as its own agent confirms it.
  // Returns false if that does not apply.
  bool confirm_failsafe_leader(const model::ClusterView& view, ClusterNews& out) {
    if (!view.config || !view.config->value.failsafe_mode || !last_leader) return false;
    if (view.leader && (out.leader != last_leader->name || view.members.contains(out.leader))) return false;
    if (out.number != last.number || (last.own_term && out.term != last.term)) return false;
    query->follow({last_leader_url, last.term, !last.own_term, ttl(), {}, {}});
    out.term = last.term;
    out.own_term = last.own_term;
    const pool::TimePoint until = query->confirmation().until(out.term);
    if (moment() >= until) return true;
    out.fresh_until_us = until;
    out.leader = last_leader->name;
    const auto listed = std::ranges::find(out.members, out.leader, &ClusterMember::name);
    (listed != out.members.end() ? *listed : out.members.emplace_back(*last_leader)).leader = true;
    return true;
  }

  // Combines what etcd shows with what the leader's agent has confirmed.
  void confirm_leader(const model::ClusterView& view, ClusterNews& out) {
    const Duration timeout = model::failure_timeout_in_force(view);
    const bool replica_lease = timeout > Duration{};
    if (!replica_lease && confirm_failsafe_leader(view, out)) return;
    // A lower term comes from an etcd that was restored.
    const bool key_expired = replica_lease && !view.leader && last_leader && out.term == last.term;
    const std::string name = key_expired ? view.term->value.leader : out.leader;
    const auto listed = std::ranges::find(out.members, name, &ClusterMember::name);
    if (listed != out.members.end()) {
      last_leader = *listed;
      last_leader_url = view.members.at(name).value.api_url;
    } else if (!replica_lease || (last_leader && last_leader->name != name)) {
      last_leader.reset();
      last_leader_url.clear();
    }
    query->follow({last_leader_url, out.term, !out.own_term, ttl(), replica_lease ? timeout : configured_failure_timeout(), view.as_of, out.standby});
    out.fresh_until_us = query->confirmation().fresh_until(out.term, replica_lease, out.fresh_until_us, {});
    if (!replica_lease || !last_leader || moment() >= out.fresh_until_us) return;
    out.leader = name;
    (listed != out.members.end() ? *listed : out.members.emplace_back(*last_leader)).leader = true;
  }

  // All poolers divide the slots by the same numbers. An agent appends the address to a name.
  pool::PoolerDemand demand_in(const model::ClusterView& view) const {
    constexpr int64_t kMostClients = 1'000'000;
    pool::PoolerDemand demand;
    demand.own = registration->clients();
    if (!source->trouble().empty()) return demand;  // the reports are outdated
    for (const auto& [name, pooler] : view.poolers) {
      const int clients = static_cast<int>(std::clamp<int64_t>(pooler.value.clients, 0, kMostClients));
      if (name == id || name.starts_with(id + "@")) {
        demand.own = clients;
        continue;
      }
      demand.others.push_back(clients);
      demand.others_wait = demand.others_wait || pooler.value.waiting > 0;
    }
    return demand;
  }

  ClusterNews look_at(const model::ClusterView& view) {
    ClusterNews out;
    out.known = true;
    out.access = access;
    out.demand = demand_in(view);
    out.trouble = source->trouble();
    out.as_of_us = std::chrono::duration_cast<std::chrono::microseconds>(view.as_of.time_since_epoch()).count();
    const BootTime fresh_until =
        view.as_of + lock_ttl.follow(std::chrono::duration_cast<pool::Micros>(ttl()), view.leader ? view.leader->mod : 0) / 2;
    out.fresh_until_us = std::chrono::duration_cast<std::chrono::microseconds>(fresh_until.time_since_epoch()).count();
    if (view.initialize) out.system_identifier = static_cast<uint64_t>(std::strtoull(view.initialize->value.c_str(), nullptr, 10));
    std::optional<pool::LeaderKey> leader;
    std::optional<pool::TermKey> term;
    if (view.leader) leader = {view.leader->value, view.leader->create};
    if (view.term) term = {static_cast<uint64_t>(view.term->value.term), view.term->value.leader, view.term->mod, view.term->value.cause == "standby"};
    pool::Leadership leads = pool::leadership_of(leader, term);
    if (!leads.own_term) leads.standby = patroni_leads_standby(view);
    out.standby = leads.standby;
    out.superseded = view.config && view.config->value.site.superseded;
    out.number = succession.number_of(leads, source->epoch(), out.system_identifier);
    out.leader = std::move(leads.leader);
    out.term = leads.term;
    out.own_term = leads.own_term;
    keep_patroni_term(out);
    std::optional<Lsn> primary;
    if (view.status) primary = view.status->value.optime;
    for (const auto& [name, keyed] : view.members) {
      const model::Member& member = keyed.value;
      ClusterMember one;
      one.name = name;
      if (auto url = wire::parse_conn_url(member.conn_url)) {
        one.host = url->host;
        one.port = url->port;
      }
      one.leader = name == out.leader;
      // The key of a replaced primary remains until its lease expires.
      const bool replaced = member.role == model::Role::primary && !out.leader.empty() && !one.leader;
      one.running = member.state == model::PgState::running && !replaced;
      if (member.role == model::Role::replica && member.tags.other.contains(wire::kDrainTag)) one.running = false;
      one.role = std::string(model::to_string(member.role));
      one.state = std::string(model::to_string(member.state));
      one.timeline = member.timeline;
      one.crashed_pid = member.crashed_pid;
      one.synchronous = view.sync && view.sync->value.standbys.contains(name);
      one.admits_clients = !out.own_term || static_cast<uint64_t>(member.ready_term) >= out.term;
      const auto position = member.replay_lsn ? member.replay_lsn : member.xlog_location;
      if (primary && position) {
        one.lag_bytes = one.leader ? 0 : static_cast<int64_t>(lag_bytes(*primary, *position));
      }
      out.members.push_back(std::move(one));
    }
    confirm_leader(view, out);
    out.switching = hold.holding_for() != 0;
    out.candidate = hold.candidate();
    return out;
  }

  pool::TimePoint moment() const { return std::chrono::duration_cast<pool::Micros>(loop.now().time_since_epoch()).count(); }

  void follow_switchover(const model::ClusterView& view) {
    using State = model::Switchover::State;
    std::optional<pool::SwitchoverKey> key;
    std::optional<std::string> leader;
    if (view.leader) leader = view.leader->value;
    if (view.switchover) {
      const model::Switchover& value = view.switchover->value;
      using Step = pool::SwitchoverKey::Step;
      const Step step = value.handover ? Step::over : value.state == State::draining ? Step::draining
                        : value.state == State::stopped ? Step::stopped : Step::over;
      key = pool::SwitchoverKey{view.switchover->mod, static_cast<uint64_t>(value.term), value.from, step, value.hold_ms * 1000,
                                value.notice_ms * 1000, value.to};
    }
    switch (hold.follow(key, leader, view.term ? static_cast<uint64_t>(view.term->value.term) : 0, moment())) {
      case pool::SwitchoverHold::Change::none: return;
      case pool::SwitchoverHold::Change::announced:
        log::info("pooler", "connecting to the next primary: switchover from={} to={}", key->from, key->to);
        changed.notify();  // teller() wakes up when the notice is over
        return;
      case pool::SwitchoverHold::Change::begins:
        registration->restart_drain_clock();
        log::info("pooler", "holding new transactions: switchover from={} to={} hold_ms={}", key->from, view.switchover->value.to,
                  view.switchover->value.hold_ms);
        break;
      case pool::SwitchoverHold::Change::over:
        log::info("pooler", "the switchover is over: leader={}", leader ? *leader : "none");
        break;
      case pool::SwitchoverHold::Change::gives_up:
        log::warning("pooler", "the switchover exceeded its announced hold time; assigning server connections again");
        break;
    }
    registration->wake();
  }

  pool::TimePoint follow_upgrade(const model::ClusterView& view) {
    const bool asked = view.upgrade && !view.upgrade->value.announced;
    const bool held = upgrade.holding_for() != 0;
    const pool::TimePoint until = upgrade.follow(asked ? view.upgrade->mod : 0, asked ? view.upgrade->value.hold_ms : 0, moment());
    if (held == (until != 0)) return until;
    log::info("pooler", "{}", held ? "no longer holding clients for the major upgrade" : "holding all clients for a major upgrade");
    registration->restart_drain_clock();
    lively_until = loop.after(kLively);
    registration->wake();
    return until;
  }

  void follow_config(const model::ClusterView& view) {
    if (!view.config || (view.config->mod == config_revision && view.config_json == config_json)) return;
    config_revision = view.config->mod;
    config_json = view.config_json;
    access = std::make_shared<const AccessPolicy>(config_json);
    options.configure(config_json);
    // After the report that `configure` has posted, so that a revision is never written with an older report.
    loop.post([this, revision = config_revision] { registration->config_applied(revision); });
  }

  void tell() {
    const model::ClusterView* view = source->view();
    if (view == nullptr) return;
    follow_switchover(*view);
    follow_config(*view);
    const uint64_t before = last.number;
    last = look_at(*view);
    last.upgrade_until_us = follow_upgrade(*view);
    if (last.number != before) lively_until = loop.after(kLively);
    probe->follow(*view, last, ttl());
    last.unreachable = probe->unreachable();
    news(last);
  }

  Task<void> teller() {
    for (;;) {
      Duration pause = loop.now() < lively_until ? kLivelyPause : std::min<Duration>(ttl() / 10, 200ms);
      if (const auto from = hold.holds_from()) pause = std::min<Duration>(pause, std::max<Duration>(pool::Micros(*from - moment()), 1ms));
      co_await changed.wait_for(pause);
      tell();
    }
  }

  PoolerRegistration::Situation situation() const {
    return {.known = last.known,
            .ttl = ttl(),
            .term = static_cast<model::Term>(last.term),
            .drain_revision = std::max(hold.holding_for(), upgrade.holding_for()),
            .switchover = hold.holding_for() != 0,
            .checks_lease = configured_failure_timeout() > Duration{} && query->reaches_leader()};
  }

  Task<void> leave(std::shared_ptr<std::promise<void>> left) {
    co_await registration->leave();
    left->set_value();
  }
};

LeaderWatch::LeaderWatch(Options options, std::function<void(const ClusterNews&)> news, AskLoad ask_load)
    : impl_(std::make_unique<Impl>()) {
  impl_->options = std::move(options);
  impl_->id = pooler_id(impl_->options);
  impl_->news = std::move(news);
  impl_->ask_load = std::move(ask_load);
}

Result<void> LeaderWatch::start() {
  Impl& self = *impl_;
  net::TlsClientOptions tls;  // of agents at https://
  tls.ca_file = self.options.ca_file;
  auto of_agents = net::TlsContext::client(tls);
  if (!of_agents) return std::unexpected(std::move(of_agents.error()));
  if (self.options.agents.empty()) {
    auto source = make_etcd_source(self.loop, self.options, self.id, [&self] { self.tell(); });
    if (!source) return std::unexpected(std::move(source.error()));
    self.source = std::move(*source);
  } else {
    self.source = make_agent_source(self.loop, self.options, self.id, *of_agents, [&self] { self.tell(); });
  }
  self.registration.emplace(self.loop, *self.source, self.options, self.ask_load, [&self] { return self.situation(); });
  self.loop.spawn(self.teller(), "teller");
  self.probe.emplace(self.loop, *of_agents, self.id, self.options.ask_contact, [&self] { self.tell(); });
  self.loop.spawn(self.probe->run(), "primary probe");
  self.query.emplace(self.loop, *of_agents, [&self] {
    self.probe->leader_confirmed();
    self.tell();
  });
  self.loop.spawn(self.query->run(), "leader's agent");
  self.loop.spawn(self.registration->register_and_drain(), "registration");
  self.loop.spawn(self.registration->count_clients(), "count");
  self.thread = std::thread([&self] { self.loop.run(); });
  return {};
}

void LeaderWatch::look() {
  impl_->loop.post([self = impl_.get()] { self->changed.notify(); });
}

void LeaderWatch::publish(Published published) {
  impl_->loop.post([self = impl_.get(), published = std::move(published)] {
    self->options.published = published;
    self->registration->wake();
  });
}

LeaderWatch::~LeaderWatch() {
  if (!impl_->thread.joinable()) return;
  auto left = std::make_shared<std::promise<void>>();
  std::future<void> done = left->get_future();
  impl_->loop.post([self = impl_.get(), left] { self->loop.spawn(self->leave(left), "leave"); });
  done.wait_for(1s);
  impl_->loop.stop();
  impl_->thread.join();
}

}  // namespace pgdba::pooler
