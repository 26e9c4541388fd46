#include "pooler/cluster/leader_watch.h"

#include <algorithm>
#include <fmt/format.h>
#include <atomic>
#include <future>
#include <unistd.h>
#include <utility>

#include "base/text.h"
#include "base/version.h"
#include "net/log.h"
#include "net/loop.h"
#include "pool/servers/cluster_state.h"
#include "pooler/cluster/cluster_source.h"
#include "pooler/cluster/leader_query.h"
#include "pooler/cluster/primary_probe.h"
#include "pooler/config/access_policy.h"
#include "wire/cluster_json.h"
#include "wire/drain_tag.h"
#include "wire/json_value.h"
#include "wire/rest_cluster.h"

namespace pgdba::pooler {

namespace {

constexpr Duration kDrainPoll = 5ms;
// After a change of leader the workers try again each time they are told something: its gate opens within moments.
constexpr Duration kLively = 3s;
constexpr Duration kLivelyPause = 25ms;
constexpr Duration kCountEvery = 2s;  // each write of our key wakes all agents
constexpr Duration kNameBlockersEvery = 250ms;  // an ordinary drain is over before the first time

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
  net::Event drain_news{loop};
  std::thread thread;
  std::string id;

  // Our part in a switchover.
  bool registered = false;
  model::PoolerRecord record;
  model::Revision record_mod = 0;
  struct Counted {
    std::atomic<int> clients{0}, waiting{0};
  };
  std::shared_ptr<Counted> counted = std::make_shared<Counted>();  // a worker may answer after the watch has ended
  struct Blockers {
    BootTime holding_since{};
    BootTime next_look{};
    std::string names;
  } blockers;
  pool::SwitchoverHold hold;
  pool::UpgradeHold upgrade;
  pool::Succession succession;
  pool::LockTtl lock_ttl;
  ClusterNews last;
  BootTime lively_until{};

  // The policy stays in force while etcd has no configuration. `config set` waits for the reported revision.
  std::shared_ptr<const AccessPolicy> access;
  std::string config_json;
  model::Revision config_revision = 0, applied_revision = 0, reported_revision = 0;
  wire::JsonValue reported_settings;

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
    demand.own = counted->clients;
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
        blockers = {loop.now(), loop.after(kNameBlockersEvery), {}};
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
    drain_news.notify();
  }

  pool::TimePoint follow_upgrade(const model::ClusterView& view) {
    const bool asked = view.upgrade && !view.upgrade->value.announced;
    const bool held = upgrade.holding_for() != 0;
    const pool::TimePoint until = upgrade.follow(asked ? view.upgrade->mod : 0, asked ? view.upgrade->value.hold_ms : 0, moment());
    if (held == (until != 0)) return until;
    log::info("pooler", "{}", held ? "no longer holding clients for the major upgrade" : "holding all clients for a major upgrade");
    blockers = {loop.now(), loop.after(kNameBlockersEvery), {}};
    lively_until = loop.after(kLively);
    drain_news.notify();
    return until;
  }

  model::Revision drain_revision() const { return std::max(hold.holding_for(), upgrade.holding_for()); }

  void follow_config(const model::ClusterView& view) {
    if (!view.config || (view.config->mod == config_revision && view.config_json == config_json)) return;
    config_revision = view.config->mod;
    config_json = view.config_json;
    access = std::make_shared<const AccessPolicy>(config_json);
    options.configure(config_json);
    // After the report that `configure` has posted, so that a revision is never written with an older report.
    loop.post([this, revision = config_revision] {
      applied_revision = revision;
      drain_news.notify();
    });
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

  // Waits for an answer that the workers give on one of their threads.
  template <class T>
  Task<T> from_workers(std::function<void(std::function<void(T)>)> ask) {
    struct Shared {
      explicit Shared(net::Loop& l) : done(l) {}
      net::Event done;
      std::optional<T> value;
    };
    auto shared = std::make_shared<Shared>(loop);
    net::Loop* own = &loop;
    ask([shared, own](T answer) {
      own->post([shared, answer] {
        shared->value = answer;
        shared->done.notify();
      });
    });
    while (!shared->value) co_await shared->done.wait_for(1s);
    co_return *shared->value;
  }

  // When the clients that still block the switchover are disconnected; never, unless the operator asked for it.
  BootTime terminate_at() const {
    const model::ClusterView* view = source->view();
    if (view == nullptr || !view->failover || !view->failover->value.terminate_clients) return BootTime::max();
    // A request for a later time is not the cause of this switchover.
    if (view->failover->value.scheduled_at > loop.wall_now()) return BootTime::max();
    int64_t drain_ms = 0;
    for (const auto& [name, pooler] : view->poolers) drain_ms = std::max(drain_ms, pooler.value.drain_ms);
    return blockers.holding_since + pool::terminate_after(std::chrono::milliseconds(drain_ms));
  }

  Task<void> look_at_blockers() {
    const BootTime terminate_from = terminate_at();
    const bool terminate = loop.now() >= terminate_from;
    if (!options.find_blockers || loop.now() < blockers.next_look) co_return;
    blockers.next_look = terminate ? loop.after(kNameBlockersEvery) : std::min(loop.after(kNameBlockersEvery), terminate_from);
    std::function<void(std::function<void(std::string)>)> ask = std::bind_front(options.find_blockers, terminate);
    std::string names = co_await from_workers<std::string>(std::move(ask));
    if (terminate && !names.empty()) log::warning("pooler", "interrupted for the switchover: {}", names);
    blockers.names = std::move(names);
  }

  // For the agents' page and the other poolers. Nothing waits for the answer.
  Task<void> count_clients() {
    for (;;) {
      co_await loop.sleep_for(kCountEvery);
      ask_load([into = counted](Load answer) {
        into->clients = answer.clients;
        into->waiting = answer.waiting;
      });
      co_await loop.sleep_for(50ms);
      drain_news.notify();
    }
  }

  // Writes our key when what it says has changed. False: not known to be written.
  Task<bool> write(model::PoolerRecord wanted) {
    const model::Revision revision = applied_revision;
    wire::JsonValue settings = options.published.report;
    wire::JsonValue value = wire::parse_json_value(wire::format_pooler(wanted)).value_or(wire::JsonValue());
    value.set("config_revision", revision).set("settings", settings);
    const auto result = co_await source->write(wire::format_json_value(value, JsonStyle::compact), record_mod);
    if (!result) co_return false;
    // If an earlier write was applied after all, or the key has expired, the next attempt has the right revision.
    record_mod = result->revision;
    if (!result->written) co_return false;
    record = wanted;
    reported_revision = revision;
    reported_settings = std::move(settings);
    options.registered();
    co_return true;
  }

  Task<void> register_and_drain() {
    BootTime renewed{};
    Duration granted_ttl{};
    // The cluster's ttl is the lease's: an agent waits for a pooler that was killed no longer than for another member.
    while (!last.known) co_await loop.sleep_for(20ms);
    for (;;) {
      const Duration lease_ttl = std::max<Duration>(ttl(), 2s);
      // The ttl is not known until a new cluster has its configuration.
      if (!registered || (granted_ttl != lease_ttl && drain_revision() == 0)) {
        const auto granted = co_await source->begin_registration(lease_ttl);
        if (!granted) {
          co_await loop.sleep_for(500ms);
          continue;
        }
        registered = true;
        granted_ttl = lease_ttl;
        record_mod = 0;
        renewed = loop.now();
        record.state = model::PoolerRecord::State::holding;  // so that the first one is written
      }
      if (loop.now() - renewed > lease_ttl / 4) {
        const auto alive = co_await source->renew_registration();
        if (alive && !*alive) {
          registered = false;
          continue;
        }
        if (alive) renewed = loop.now();
      }
      model::PoolerRecord wanted;
      wanted.term = static_cast<model::Term>(last.term);
      const model::Revision holding_for = drain_revision();
      pool::Part part = pool::part_of(holding_for, 0);
      if (holding_for != 0) {
        // The workers have been told in tell(); what they say now is after that.
        Load now = co_await from_workers<Load>(ask_load);
        if (now.in_flight > 0) {
          co_await look_at_blockers();
          wanted.blocked_by = blockers.names;
        }
        wanted.held = now.held;
        wanted.in_flight = now.in_flight;
        part = pool::part_of(holding_for, now.in_flight);
        if (drain_revision() != holding_for) continue;
      }
      wanted.state = static_cast<model::PoolerRecord::State>(part);
      if (const auto& drain = options.published.drain) wanted.drain_ms = std::max<int64_t>(1, to_ms(*drain));
      wanted.checks_lease = configured_failure_timeout() > Duration{} && query->reaches_leader();
      wanted.version = kVersion;
      wanted.clients = counted->clients;
      wanted.waiting = counted->waiting;
      const bool recounted = holding_for == 0 && (record.clients != wanted.clients || record.waiting != wanted.waiting);
      // Counts get one try: a full etcd must not be asked fifty times a second for their sake.
      record.clients = wanted.clients;
      record.waiting = wanted.waiting;
      const bool reconfigured = reported_revision != applied_revision || reported_settings != options.published.report;
      if (recounted || reconfigured || record.drain_ms != wanted.drain_ms || record.blocked_by != wanted.blocked_by ||
          record.checks_lease != wanted.checks_lease ||
          pool::must_write(record_mod, static_cast<pool::Part>(record.state), static_cast<uint64_t>(record.term), part,
                           static_cast<uint64_t>(wanted.term), holding_for)) {
        if (!co_await write(wanted)) co_await loop.sleep_for(20ms);
        continue;
      }
      co_await drain_news.wait_for(hold.holding_for() != 0 || part == pool::Part::holding ? kDrainPoll : lease_ttl / 8);
    }
  }

  // Our key goes with its lease, so that nobody waits for us.
  Task<void> leave(std::shared_ptr<std::promise<void>> left) {
    if (registered) {
      auto revoked = co_await source->end_registration();
      if (!revoked) log::warning("pooler", "could not remove the pooler's registration, which will expire with its lease: {}", revoked.error().text);
    }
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
  self.loop.spawn(self.teller(), "teller");
  self.probe.emplace(self.loop, *of_agents, self.id, self.options.ask_contact, [&self] { self.tell(); });
  self.loop.spawn(self.probe->run(), "primary probe");
  self.query.emplace(self.loop, *of_agents, [&self] {
    self.probe->leader_confirmed();
    self.tell();
  });
  self.loop.spawn(self.query->run(), "leader's agent");
  self.loop.spawn(self.register_and_drain(), "registration");
  self.loop.spawn(self.count_clients(), "count");
  self.thread = std::thread([&self] { self.loop.run(); });
  return {};
}

void LeaderWatch::look() {
  impl_->loop.post([self = impl_.get()] { self->changed.notify(); });
}

void LeaderWatch::publish(Published published) {
  impl_->loop.post([self = impl_.get(), published = std::move(published)] {
    self->options.published = published;
    self->drain_news.notify();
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
