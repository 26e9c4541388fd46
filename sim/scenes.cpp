#include "scenes.h"

#include <map>

#include "ha/waits.h"
#include "loss.h"
#include "patroni.h"
#include "scene_base.h"
#include "world.h"

namespace pgdba::sim {

namespace {

using model::KeyKind;

template <class T>
const T* put_of(const EtcdRequest& request, KeyKind kind) {
  if (request.kind != EtcdRequest::Kind::txn) return nullptr;
  for (const ha::Write& write : request.txn.puts) {
    if (write.key.kind != kind) continue;
    const auto* value = std::get_if<ha::Value>(&write.value);
    return value == nullptr ? nullptr : std::get_if<T>(value);
  }
  return nullptr;
}

class Scene : public SceneBase {
 public:
  using SceneBase::SceneBase;

  // C's promise is late, C gives up and acknowledges again; B, still frozen, counts the promise when it lands.
  void w2() {
    Duration delay = timeout + draw(dice, 400ms, 1500ms);
    reject(l, b);
    reject(l, c);
    later(ttl * 5 / 4, [&world = w, l = l, b = b] { end_reject(world, l, b); });
    auto back = [&world = w, l = l, c = c, done = std::make_shared<bool>(false)] {
      if (!*done) end_reject(world, l, c);
      *done = true;
    };
    later(3s, back);
    hold(
        [name = w.name(c)](const EtcdRequest& r) {
          const auto* promise = put_of<model::Promise>(r, KeyKind::promise);
          return r.who == name && promise != nullptr && promise->state == model::Promise::State::active;
        },
        delay,
        [this, back, delay] {
          back();
          later(delay - 100ms, [&world = w, c = c] { world.slow_watch(c, 800ms, world.events.now() + 1s); });
        });
  }

  // B sends the take-over late; L lives, C withdraws and acknowledges; then the take-over arrives.
  void w1() {
    reject(l, b);
    reject(l, c);
    auto back = [&world = w, l = l, b = b, c = c, done = std::make_shared<bool>(false)] {
      if (*done) return;
      *done = true;
      end_reject(world, l, b);
      end_reject(world, l, c);
    };
    later(3s, back);
    hold([name = w.name(l)](const EtcdRequest& r) { return r.who != name && put_of<std::string>(r, KeyKind::leader) != nullptr; },
         draw(dice, timeout / 2, timeout - 100ms), back);
  }

  // Positions are read before the walreceivers are gone: B goes on for longer than C, and says less.
  void w4() {
    cut_etcd(l, ttl * 4 / 5);
    w.slow_watch(c, draw(dice, 50ms, 400ms), w.events.now() + 2s);
    later(20ms, [this] { delete_leader(); });
  }

  // L comes back clean as a standby of B, and takes the lock as "the former leader" after B has acknowledged more and while
  // the voter is away.
  void w6() {
    power_off(l, 1s);
    w.when([this] { return w.leader() >= 0 && w.leader() != l && w.node(l).pg.streams_from(w.leader()) && w.node(l).pg.takes_clients(); },
           [this] {
             int next = w.leader();
             Node& old = w.node(l);
             if (!old.shell || !old.agent.alive()) return;
             old.supervised = false;
             old.shell->request(ha::Request::Kind::shutdown);
             w.when([&old] { return !old.agent.alive(); },
                    [this, next, &old] {
                      later(1s, [this, next, &old] {
                        power_off(next, 20s);
                        cut_etcd(next == b ? c : b, ttl + 3s);  // the voter cannot elect itself meanwhile
                        later(ttl + 800ms, [&old] {
                          old.supervised = true;
                          old.start_agent();
                        });
                      });
                    },
                    10s);
           },
           12s);
  }

  // A base backup under the member's name acknowledges, while the other standby gets nothing.
  void w9() {
    cut(l, c, 3s);
    if (w.node(b).shell && w.node(b).agent.alive()) w.node(b).shell->request(ha::Request::Kind::reinitialize);
  }

  // The others take L for dead and elect; L sees it and serves on.
  void w11() {
    reject(l, b);
    reject(l, c);
    later(4s, [&world = w, l = l, b = b, c = c] {
      end_reject(world, l, b);
      end_reject(world, l, c);
    });
  }

  // The key is gone, L does not see it; the others elect by positions that they asked for.
  void l3() {
    cut_etcd(l, ttl * 4 / 5);
    later(20ms, [this] { delete_leader(); });
  }

  // L's successor loses power between writing its history file and writing the first record. Another member is elected.
  void r6() {
    power_off(l, ttl * 3 / 2);
    const auto writing = [this] { return w.node(b).pg.dir.empty_timelines.empty() ? c : b; };
    w.when([this, writing] { return !w.node(writing()).pg.dir.empty_timelines.empty(); },
           [this, writing] { power_off(writing(), 3 * ttl); }, 2 * ttl);
  }

  // L fails after it has sent a complete segment that ends within a record.
  void r7() {
    power_off(l, draw(dice, ttl * 3 / 2, ttl * 3));
    later(50ms, [this] {
      for (int member : {l, b, c}) {
        DataDirectory& dir = w.node(member).pg.dir;
        if (!dir.wal.empty()) dir.incomplete_after = dir.wal.back();
      }
    });
  }

  void l5() { w.node(l).kill_agent(draw(dice, 50ms, 300ms)); }

  // L's key vanishes; L knows that and no more. B leads and dies, and its key vanishes, too. Only then L's attempt to take the
  // lock back arrives: there is no key again.
  void l7() {
    const Duration delay = draw(dice, 1500ms, 2500ms);
    // The voters' wait for L passes before L sends its attempt.
    hold([name = w.name(l)](const EtcdRequest& r) { return r.who == name && r.kind == EtcdRequest::Kind::grant; }, ha::waits::kLeaderTakesBack);
    w.slow_watch(l, 7s, w.events.now() + 8s);
    for (int i = 0; i < 8; ++i) {
      hold([name = w.name(l)](const EtcdRequest& r) { return r.who == name && r.kind == EtcdRequest::Kind::read; }, 7s);
    }
    hold([name = w.name(l)](const EtcdRequest& r) { return r.who == name && put_of<std::string>(r, KeyKind::leader) != nullptr; }, delay,
         [this, delay] {
           later(delay - 50ms, [this] {
             const int next = w.leader();
             if (next < 0 || next == l) return;
             power_off(next, 10s);
             delete_leader();
           });
         });
    w.etcd.revoke(w.etcd.state().leader->lease);
  }

  // Etcd ends the lease of L, which serves on in asynchronous mode, and B's agent has not seen it lead.
  void l8() {
    cut(l, b, ttl);
    cut_etcd(l, ttl);
    later(20ms, [this] {
      w.node(b).kill_agent(50ms);
      w.etcd.end_renewed_leases();
    });
  }

  // L's agent ends during a pause, and the pause ends before the agent returns.
  void l9() {
    const auto set_pause = [&world = w](bool pause) {
      model::DynamicConfig config = world.etcd.state().config->value;
      config.pause = pause;
      world.etcd.put_config(config);
    };
    set_pause(true);
    later(1s, [this] { w.node(l).kill_agent(4 * ttl); });
    later(draw(dice, 2s, 3 * ttl), [set_pause] { set_pause(false); });
  }

  // The offer of the lock is not taken back before L starts again; the candidate comes late, without L's new writes.
  void open_offer() {
    w.when(
        [this] {
          const auto& s = w.etcd.state().switchover;
          return s && s->value.state == model::Switchover::State::stopped && s->value.from == w.name(l);
        },
        [this] {
          int to = w.find(w.etcd.state().switchover->value.to);
          Duration away = draw(dice, 4500ms, 7s);
          cut_etcd(to, away);
          cut(l, to, away + 1s);
        },
        3s);
  }
  void h2() {
    w.node(l).pg.kill_postmaster();
    open_offer();
  }
  void s1() {
    w.etcd.put({KeyKind::failover, {}}, model::FailoverRequest{w.name(l), w.name(b), std::nullopt});
    open_offer();
  }

  // B joins: in PostgreSQL first, where it acknowledges alone; L dies before etcd knows, C leads alone.
  void y1() {
    power_off(b, 30s);
    auto only_c = [this] {
      const auto& sync = w.etcd.state().sync;
      return sync && sync->value.quorum == 0 && sync->value.standbys == std::set<std::string>{w.name(c)};
    };
    w.when(only_c,
           [this] {
             w.node(b).power_on();
             hold(
                 [leader = w.name(l), name = w.name(b)](const EtcdRequest& r) {
                   const auto* sync = put_of<model::SyncState>(r, KeyKind::sync);
                   return r.who == leader && sync != nullptr && sync->standbys.contains(name);
                 },
                 4s,
                 [this] {
                   cut(l, c, 3s);
                   later(draw(dice, 200ms, 800ms), [this] { power_off(l, 8s); });
                 });
           },
           8s);
  }

  // Two must acknowledge, then one again; the write that lets one voter elect lands late.
  void y4() {
    count(2);
    Duration delay = timeout + 900ms;
    hold(
        [leader = w.name(l)](const EtcdRequest& r) {
          const auto* sync = put_of<model::SyncState>(r, KeyKind::sync);
          return r.who == leader && sync != nullptr && sync->quorum == 0 && sync->standbys.size() == 2;
        },
        delay,
        [this, delay] {
          later(timeout / 2, [this] { count(1); });
          later(delay - 300ms, [this] { cut(l, c, 3s); });
          later(delay + 2ms, [this] {
            cut_etcd(b, 4s);
            power_off(l, 8s);
          });
        });
    later(8s, [this] { count(1); });
  }

  // C gets nothing, B leads on what L and B have; L comes back and makes room for B's log.
  void r2() {
    const Duration voters_wait = ttl * 2 / 3;  // for L to reacquire its key (L7)
    cut(l, c, voters_wait + 7s);
    cut(b, c, voters_wait + 7s);
    later(draw(dice, 300ms, 600ms), [this, voters_wait] {
      power_off(l, voters_wait + 1s);
      delete_leader();
    });
  }

  // No keepalive of the standbys arrives any more: whoever takes the lock has an old lease, of which a part is over.
  void w14() {
    for (int who : {b, c}) {
      for (int i = 0; i < 4; ++i) {
        hold([name = w.name(who)](const EtcdRequest& r) { return r.who == name && r.kind == EtcdRequest::Kind::keep_alive; }, 9s);
      }
    }
    later(draw(dice, ttl / 6, ttl / 3), [this] { power_off(l, 3s); });
  }

  // The empty member is there first.
  void d1() {
    if (!w.may_destroy_data()) return;
    stop_all_without_etcd(w);
    empty_disk(w.node(c), dice.chance(0.5));
    later(200ms, [&node = w.node(c)] { node.power_on(); });
    for (int x : {l, b}) later(draw(dice, 400ms, 4s), [&node = w.node(x)] { node.power_on(); });
  }

  // C gets nothing for a while, and is there first, when nobody remembers.
  void d2() {
    if (!w.may_destroy_data()) return;
    cut(l, c, 3s);
    later(draw(dice, 1s, 2s), [this] {
      stop_all_without_etcd(w);
      later(200ms, [&node = w.node(c)] { node.power_on(); });
      for (int x : {l, b}) later(draw(dice, 4s, 7s), [&node = w.node(x)] { node.power_on(); });
    });
  }

  // L's server was there before its cluster, and outlives whoever watched it; its agent is back when another one leads.
  void g7() {
    Node& old = w.node(l);
    old.started_elsewhere = true;
    old.supervised = false;
    old.kill_agent(std::nullopt);
    old.kill_guardian();
    later(2 * ttl + 2s, [&old] {
      old.supervised = true;
      old.start_agent();
    });
  }

  // L's last writes reach nobody, and then etcd is gone: L stops, and starts again for reads. When etcd is back, L is not.
  void g8() {
    const Duration silence = ttl + 5s;
    cut(l, b, silence + 10s);
    cut(l, c, silence + 10s);
    later(draw(dice, 50ms, 300ms), [this] { w.etcd.begin_stall(); });
    w.events.after(silence, [&world = w, l = l] {
      if (!world.healing()) {
        world.node(l).power_off();
        world.events.after(10s, [&node = world.node(l)] { node.power_on(); });
      }
      world.etcd.end_stall();
    });
  }

  // L and the pooler lose etcd, and the leader key expires while the voters still grant the lease.
  void q1() {
    cut_etcd(l, 25s);
    cut_etcd(w.network.pooler(0), 25s);
  }

  // Then the agents of both voters restart, and no further heartbeat reaches them.
  void q2() {
    q1();
    later(ttl + 2s, [this] {
      for (int voter : {b, c}) {
        cut(l, voter, 10s);
        w.node(voter).kill_agent(50ms);
      }
    });
  }

  // The heartbeats reach C again after it has frozen, and B takes over.
  void q3() {
    q1();
    cut(l, b, ttl);
    w.network.cut(l, c);
    const auto frozen = [this, end = w.events.now() + ttl] { return w.node(c).freeze_record || w.events.now() > end; };
    w.when(frozen, [this] { later(20ms, [this] { w.network.join(l, c); }); }, 2 * ttl);
    hold([](const EtcdRequest& r) { return put_of<std::string>(r, KeyKind::leader) != nullptr; }, 400ms);
  }

  // The replies to the last heartbeats are delayed by more than a second.
  void q4() {
    q1();
    for (int voter : {b, c}) {
      w.network.cut(voter, l);
      w.events.after(1400ms, [this, voter] { w.network.join(voter, l); });
      later(300ms, [this, voter] { w.network.cut(l, voter); });
      later(ttl, [this, voter] { w.network.join(l, voter); });
    }
  }

  // C has lost L. L's delayed write of `sync` lets C elect alone, while B still grants the lease. The pooler has a
  // confirmation from before that write (Q5), or L never learns that the write was applied (Q6).
  void q5() { lower_quorum(0ms); }
  void q6() { lower_quorum(2s); }
  void lower_quorum(Duration delay) {
    cut_etcd(w.network.pooler(0), 20s);
    hold(
        [](const EtcdRequest& r) {
          const auto* sync = put_of<model::SyncState>(r, KeyKind::sync);
          return sync != nullptr && sync->quorum == 0;
        },
        delay + 1ms,
        [this] {
          cut(l, c, 10s);
          cut_etcd(l, 10s);
        });
    // Only C's agent is unreachable at first, so that its PostgreSQL confirms the new list.
    w.node(c).ignores_leader_until = w.events.now() + 10s;
    later(2s, [this] { count(2); });
    later(15s, [this] { count(1); });
  }

  // L and B go on without etcd. The operator turns synchronous mode off to let C take over.
  void q7() {
    for (int member : {l, b}) {
      cut_etcd(member, 28s);
      cut(member, c, 28s);
    }
    later(1s, [this] { set_mode(model::SyncMode::off); });
    w.events.after(27s, [this] { set_mode(model::SyncMode::quorum); });
  }
  void set_mode(model::SyncMode mode) {
    model::DynamicConfig config = w.etcd.state().config->value;
    config.synchronous_mode = mode;
    w.etcd.put_config(config);
  }

  // The next primary crashes before etcd has its start, but after it has reused a transaction ID.
  void t1() {
    w.node(l).pg.crash_backend();
    hold([](const EtcdRequest& r) { return put_of<model::PrimaryStarts>(r, KeyKind::starts) != nullptr; }, 20s, [this] {
      later(300ms, [this] {
        if (w.leader() >= 0) w.node(w.leader()).pg.crash_backend();
      });
    });
  }

  // The next primary records its start and fails before any member has its timeline. L returns with commits that it lacked.
  void t2() {
    cut(l, b, 1s);
    cut(l, c, 1s);
    cut(b, c, ttl + 3s);
    later(100ms, [this] {
      power_off(l, ttl + 3s);
      hold([name = w.name(l)](const EtcdRequest& r) { return r.who != name && put_of<model::PrimaryStarts>(r, KeyKind::starts) != nullptr; }, 1ms, [this] {
        later(50ms, [this] {
          if (w.leader() >= 0) power_off(w.leader(), 15s);
        });
      });
    });
  }

  // The only voter returns without its data while L is down.
  void w15() {
    if (!w.may_destroy_data()) return;
    const int voter = w.find(*w.etcd.state().sync->value.standbys.begin());
    power_off(l, ttl + 8s);
    power_off(voter, 1s);
    w.data_destroyed();
    w.node(voter).pg.dir = {};
  }

  // L stops cleanly. Patroni leads and acknowledges writes, and both other members fail before it has updated `sync`. L returns alone.
  void m1() {
    Node& old = w.node(l);
    if (w.plan.patroni_members.contains(l) || !old.shell || !old.agent.alive()) return;
    for (const int other : {b, c}) {
      if (!w.plan.patroni_members.insert(other).second) continue;
      power_off(other, 200ms);
      return w.when([this] { return w.leader() == l && w.settled(); }, [this] { m1(); }, 10s);
    }
    old.supervised = false;
    old.shell->request(ha::Request::Kind::shutdown);
    w.when([this] { return w.leader() >= 0 && w.leader() != l && w.node(w.leader()).pg.is_primary(); },
           [this] {
             later(draw(dice, 300ms, 900ms), [this] {
               power_off(b, 20s);
               power_off(c, 20s);
             });
           },
           3s);
    later(ttl + 5s, [&old] {
      old.supervised = true;
      if (!old.agent.alive()) old.start_agent();
    });
  }

  // B moves from Patroni to pgdba, or back.
  void migrate() {
    w.note("{} changes its agent", w.name(b));
    power_off(b, draw(dice, 100ms, ttl * 2));
    if (w.plan.patroni_members.erase(b) == 0) w.plan.patroni_members.insert(b);
  }
};

}  // namespace

void play_scene(World& world, std::string_view rule, uint64_t dice) {
  static const std::map<std::string_view, void (Scene::*)()> scenes = {
      {"w1", &Scene::w1}, {"w2", &Scene::w2}, {"w4", &Scene::w4}, {"w6", &Scene::w6}, {"w9", &Scene::w9}, {"w11", &Scene::w11},
      {"l3", &Scene::l3}, {"l5", &Scene::l5}, {"h2", &Scene::h2}, {"s1", &Scene::s1}, {"y1", &Scene::y1}, {"y4", &Scene::y4}, {"r2", &Scene::r2}, {"r6", &Scene::r6},
      {"w14", &Scene::w14}, {"l7", &Scene::l7}, {"l8", &Scene::l8}, {"l9", &Scene::l9}, {"d1", &Scene::d1}, {"d2", &Scene::d2}, {"g7", &Scene::g7}, {"g8", &Scene::g8},
      {"q1", &Scene::q1}, {"q2", &Scene::q2}, {"q3", &Scene::q3}, {"q4", &Scene::q4}, {"q5", &Scene::q5}, {"q6", &Scene::q6}, {"q7", &Scene::q7},
      {"t1", &Scene::t1}, {"t2", &Scene::t2}, {"w15", &Scene::w15}, {"r7", &Scene::r7}, {"m1", &Scene::m1}, {kPatroniFocus, &Scene::migrate},
  };
  if (rule == "d5") return restore_outdated_etcd(world);
  if (rule == "d6") return give_up_forced_leader(world);
  auto found = scenes.find(rule);
  if (found == scenes.end() || world.leader() < 0 || !world.settled()) return;
  // It goes on in events after this call: it lives as long as the world.
  auto scene = std::make_shared<Scene>(world, dice, world.leader());
  world.keep(scene);
  ((*scene).*(found->second))();
}

}  // namespace pgdba::sim
