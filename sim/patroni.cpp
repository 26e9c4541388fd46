#include "patroni.h"

#include <algorithm>

#include "world.h"

namespace pgdba::sim {

namespace {

using model::KeyKind;
using model::PgConfig;

constexpr Duration kPatroniLoop = 100ms;
constexpr Duration kFirstKeyUpdate = 1s;  // after a promotion

class Patroni : public Brain {
 public:
  Patroni(Node& node, ha::Self self)
      : world_(node.world), node_(node), pg_(node.pg), keys_(world_.etcd.state()), self_(std::move(self)) {}

  ha::Decision step(const ha::View& view) override {
    decision_ = {};
    if (std::ranges::count(view.completed, awaited_, &ha::Completion::id) != 0) awaited_ = 0;
    if (view.now >= next_loop_) {
      next_loop_ = view.now + kPatroniLoop;
      if (world_.etcd.available() && world_.network.both_ways(node_.index, world_.network.etcd())) loop();
    }
    decision_.state = leads() ? "Patroni: leader" : "Patroni: not the leader";
    decision_.wake_at = next_loop_;
    return std::move(decision_);
  }

 private:
  [[nodiscard]] bool leads() const { return keys_.leader && keys_.leader->lease == lease_; }

  EtcdAnswer request(EtcdRequest::Kind kind, ha::Txn txn = {}) {
    const auto answer = std::make_shared<EtcdAnswer>();
    world_.etcd.handle({kind, std::move(txn), lease_, world_.ttl_now(), node_.name},
                       [answer](const EtcdAnswer& received) { *answer = received; });
    return *answer;
  }

  void put(KeyKind kind, ha::Value value, model::LeaseId lease = 0) {
    const model::Key key{kind, kind == KeyKind::member ? node_.name : ""};
    request(EtcdRequest::Kind::txn, {{}, {ha::Write{key, std::move(value), lease}}, {}});
  }

  void run(ha::Body body) {
    awaited_ = ++actions_;
    decision_.actions.push_back({awaited_, std::move(body), "Patroni"});
  }

  // Returns true if the files have this configuration.
  bool configure(const std::string& upstream, model::SyncNames names = {}) {
    PgConfig config;
    config.upstream = upstream.empty() ? PgConfig::Upstream::none : PgConfig::Upstream::member;
    config.upstream_member = upstream;
    config.sync_names = std::move(names);
    config.gate_closed = false;
    if (pg_.dir.on_disk == config) return true;
    run(ha::ApplyConfig{config});
    return false;
  }

  void loop() {
    if (request(EtcdRequest::Kind::keep_alive).ttl == 0s) lease_ = request(EtcdRequest::Kind::grant).lease;
    publish_member();
    if (leads()) node_.set_page({true, node_.now() + world_.ttl_now() / 2, lease_, 0, 0});
    if (awaited_ != 0) return;
    if (leads()) return lead();
    if (pg_.is_primary() || pg_.phase() == Postgres::Phase::promoting) return run(ha::StopPg{});
    node_.set_page({});
    const int leader = world_.leader();
    if (leader >= 0 && leader != node_.index) return follow(world_.node(leader));
    if (pg_.dir.kind != model::DataDir::present || !configure("")) return;
    if (pg_.all_dead()) return run(ha::StartPg{});
    if (leader < 0 && pg_.answers() && pg_.exhausted() && wins_race()) acquire_lock();
  }

  void publish_member() {
    model::Member member;
    member.conn_url = self_.conn_url;
    member.api_url = self_.api_url;
    member.version = self_.version;
    member.state = pg_.answers() ? model::PgState::running : model::PgState::stopped;
    member.role = pg_.is_primary() ? model::Role::primary : model::Role::replica;
    member.timeline = pg_.timeline();
    if (world_.leader() >= 0 && pg_.streams_from(world_.leader())) member.replication_state = "streaming";
    const auto stored = keys_.members.find(node_.name);
    if (stored == keys_.members.end() || stored->second.value != member || stored->second.lease != lease_)
      put(KeyKind::member, member, lease_);
  }

  void follow(const Node& leader) {
    if (!leader.pg.is_primary() || !world_.network.both_ways(node_.index, leader.index)) return;
    if (pg_.dir.kind != model::DataDir::present || common_prefix(pg_.dir.wal, leader.pg.dir.wal) < pg_.dir.wal.size()) {
      if (!pg_.all_dead()) return run(ha::StopPg{});
      // A copy takes no time, so that no fault leaves this member without data.
      pg_.dir = leader.pg.dir;
      pg_.dir.slots.clear();
      pg_.log_replaced();
    }
    if (configure(leader.name) && pg_.all_dead()) run(ha::StartPg{});
  }

  [[nodiscard]] bool wins_race() const {
    const auto& failover = keys_.failover;
    const auto& switchover = keys_.switchover;
    if (failover && switchover && failover->mod == switchover->mod && failover->value.candidate == node_.name)
      return true;
    if (keys_.sync && keys_.sync->value.leader != node_.name && !keys_.sync->value.standbys.contains(node_.name))
      return false;
    for (int index = 0; index < world_.plan.members; ++index) {
      const Node& other = world_.node(index);
      if (other.pg.is_primary() || other.pg.phase() == Postgres::Phase::promoting) return false;
      const bool responds = other.agent.runs() && other.pg.answers() && world_.network.both_ways(node_.index, index);
      if (!responds || index == node_.index) continue;
      if (failover && failover->value.candidate == other.name && world_.events.now() < defers_until_) return false;
    }
    return world_.checkers.has_acknowledged_writes(node_.index);
  }

  void acquire_lock() {
    put(KeyKind::leader, node_.name, lease_);
    if (keys_.failover && keys_.failover->value.present()) put(KeyKind::failover, model::FailoverRequest{});
    uint32_t newest = keys_.timelines.rbegin()->first;
    for (int index = 0; index < world_.plan.members; ++index)
      newest = std::max(newest, world_.node(index).pg.timeline());
    for (uint32_t timeline = 1; timeline <= newest; ++timeline) pg_.dir.known_timelines.insert(timeline);
  }

  void lead() {
    if (pg_.all_dead()) {
      defers_until_ = world_.events.now() + world_.ttl_now();
      request(EtcdRequest::Kind::txn, {{}, {}, {model::Key{KeyKind::leader, {}}}});
      return;
    }
    if (!pg_.answers()) return;
    ha::SyncSlots slots;
    for (const auto& [name, member] : keys_.members) slots.make.insert(model::slot_name(name));
    pg_.sync_slots(slots);
    if (!pg_.is_primary()) return promote();
    if (world_.events.now() < updates_keys_at_) return;
    publish_history();
    if (keys_.failover && keys_.failover->value.present()) return run(ha::StopPg{ha::StopPg::Mode::fast, 5s});
    if (keys_.sync) maintain_sync();
  }

  // The members named in `sync` remain the voters, with the previous leader in place of this member.
  void promote() {
    model::SyncNames names;
    if (keys_.sync) {
      const model::SyncState sync = keys_.sync->value;
      if (sync.standbys.contains(node_.name)) {
        names = {model::SyncNames::Kind::any, static_cast<int>(sync.standbys.size()) - sync.quorum, sync.standbys};
        names.names.erase(node_.name);
        names.names.insert(sync.leader);
      } else {
        set_sync({});
      }
    }
    updates_keys_at_ = world_.events.now() + kFirstKeyUpdate;
    confirms_at_.reset();
    if (configure("", names)) run(ha::Promote{pg_.dir.on_disk, 0});
  }

  void publish_history() {
    std::vector<model::HistoryLine> history;
    uint32_t parent = 0;
    for (const auto& [timeline, start] : pg_.dir.timeline_starts) {
      if (parent != 0) history.push_back({parent, start, "", "", ""});
      parent = timeline;
    }
    if (!keys_.history || keys_.history->value != history) put(KeyKind::history, history);
    const model::Status status{pg_.end(), {}, {}};
    if (!keys_.status || keys_.status->value != status) put(KeyKind::status, status);
  }

  void set_sync(const std::set<std::string>& standbys) {
    const model::SyncState sync{node_.name, std::max(0, static_cast<int>(standbys.size()) - 1), standbys};
    if (keys_.sync->value != sync) put(KeyKind::sync, sync);
  }

  // Every change passes through the leader-only state, which maintains Y1.
  void maintain_sync() {
    model::SyncNames names;
    Lsn flushed = pg_.end();
    for (int index = 0; index < world_.plan.members; ++index) {
      const Node& other = world_.node(index);
      if (!other.pg.streams_from(node_.index) || !keys_.members.contains(other.name)) continue;
      names.kind = model::SyncNames::Kind::any;
      names.count = 1;
      names.names.insert(other.name);
      flushed = std::min(flushed, other.pg.end());
      if (world_.plan.mode == model::SyncMode::priority) break;
    }
    if (!configure("", names)) {
      confirms_at_.reset();
      return set_sync({});
    }
    if (!confirms_at_) confirms_at_ = pg_.end();
    if (flushed >= *confirms_at_) set_sync(names.names);
  }

  World& world_;
  Node& node_;
  Postgres& pg_;
  const model::ClusterView& keys_;
  ha::Self self_;
  ha::Decision decision_;
  ha::ActionId actions_ = 0;
  ha::ActionId awaited_ = 0;
  model::LeaseId lease_ = 0;
  BootTime next_loop_{};
  Time updates_keys_at_{};
  Time defers_until_{};
  std::optional<Lsn> confirms_at_;  // the end of WAL when the standby names took effect
};

}  // namespace

void draw_patroni(Plan& plan) {
  static const std::set<std::string_view> kFocuses = {kPatroniFocus, "m1", "m2", "m3"};
  if (!kFocuses.contains(plan.focus)) return;
  Random random(plan.seed * 0x9E3779B97F4A7C15ULL + 0x70617472);
  for (int count = 1; count < plan.members; ++count)
    plan.patroni_members.insert(static_cast<int>(random.between(1, plan.members - 1)));
  plan.readers = 0;  // Patroni does not block clients (G4)
}

std::unique_ptr<Brain> make_patroni(Node& node, const ha::Self& self) {
  return std::make_unique<Patroni>(node, self);
}

}  // namespace pgdba::sim
