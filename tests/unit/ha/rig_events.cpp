// What can happen to the members of a story, by the words that stories use.
#include <map>
#include <string>

#include "unit/ha/rig.h"

namespace pgdba::ha {

namespace {

void list(Rig& rig, const std::string& who, bool listed) {
  model::SyncState sync = rig.etcd.sync->value;
  if (listed) {
    sync.standbys.insert(who);
  } else {
    sync.standbys.erase(who);
  }
  sync.quorum = static_cast<int>(sync.standbys.size()) - 1;
  rig.put(rig.etcd.sync, sync);
}

void ask_for_switchover(Rig& rig, const std::string& to) {
  rig.put(rig.etcd.failover, model::FailoverRequest{"", to, {}});
}

void request(Rig& rig, Request::Kind kind) {
  rig.view.requests.push_back({rig.view.requests.size() + 1, kind, false});
}

void set_pause(Rig& rig, bool pause) {
  model::DynamicConfig config = rig.etcd.config->value;
  config.pause = pause;
  rig.put(rig.etcd.config, config);
}

void pooler_says(Rig& rig, const std::string& name, model::PoolerRecord::State state) {
  rig.put(rig.etcd.poolers, name, model::PoolerRecord{state, 1, 0, 0});
}

const std::map<std::string, Rig::Event> kCommonEvents = {
    {"postgres killed", [](Rig& rig, const std::string&) { rig.postgres_ends(true); }},
    {"postgres panics",
     [](Rig& rig, const std::string&) {
       rig.postgres_ends(true);
       rig.view.pg.exit_after_panic = true;
     }},
    {"disk is gone",
     [](Rig& rig, const std::string&) { rig.failing = {"measure_wal", "mark_novote", "start_pg", "apply_config"}; }},
    {"disk hangs",
     [](Rig& rig, const std::string&) {
       rig.disk_hangs = true;
       rig.endless = {"write_wal"};
       rig.end.bytes += 0x100;
     }},
    {"disk is back",
     [](Rig& rig, const std::string&) {
       rig.failing.clear();
       rig.endless.clear();
       rig.disk_hangs = false;
     }},
    {"lost",
     [](Rig& rig, const std::string& who) {
       rig.lost.insert(who);
       rig.followers.erase(who);
       rig.connect();
     }},
    {"back",
     [](Rig& rig, const std::string& who) {
       rig.lost.erase(who);
       rig.connect();
     }},
    {"lease ends",
     [](Rig& rig, const std::string& who) {
       ++rig.etcd.revision;
       if (rig.etcd.leader && rig.etcd.leader->value == who) rig.etcd.leader.reset();
       rig.etcd.members.erase(who);
     }},
    {"suspects the leader",
     [](Rig& rig, const std::string& who) {
       rig.put(rig.etcd.suspects, who,
               model::Suspicion{rig.etcd.term->value.term, rig.etcd.leader->value, "it is gone"});
     }},
    {"promises",
     [](Rig& rig, const std::string& who) {
       const model::TermRecord& term = rig.etcd.term->value;
       const model::Position position{term.term, term.timeline, rig.ends[who]};
       rig.put(rig.etcd.promises, who,
               model::Promise{model::Promise::State::active, term.term, term.leader, position, true, "run"});
     }},
    {"leads", [](Rig& rig, const std::string& who) { rig.leads(who); }},
    {"is promoted",
     [](Rig& rig, const std::string& who) {
       rig.leads(who);
       rig.etcd.members[who].value.ready_term = 0;
     }},
    {"lets clients in",
     [](Rig& rig, const std::string& who) { rig.etcd.members[who].value.ready_term = rig.etcd.term->value.term; }},
    {"dropped from the sync set", [](Rig& rig, const std::string& who) { list(rig, who, false); }},
    {"listed again", [](Rig& rig, const std::string& who) { list(rig, who, true); }},
    {"knows no newer term",
     [](Rig& rig, const std::string& who) {
       model::Member member;
       member.conn_url = "postgres://" + who + ":1/postgres";
       member.pgdba_version = "0.1.0";
       member.term = 1;
       rig.put(rig.etcd.members, who, member);
     }},
    {"follows", [](Rig& rig, const std::string& who) { rig.followers.insert(who); }},
    {"asked to lead", ask_for_switchover},
    {"restart asked", [](Rig& rig, const std::string&) { request(rig, Request::Kind::restart); }},
    {"told to stop", [](Rig& rig, const std::string&) { request(rig, Request::Kind::shutdown); }},
    {"told to lead", [](Rig& rig, const std::string&) { request(rig, Request::Kind::recover); }},
    {"pause", [](Rig& rig, const std::string&) { set_pause(rig, true); }},
    {"resume", [](Rig& rig, const std::string&) { set_pause(rig, false); }},
    {"is there",
     [](Rig& rig, const std::string& pooler) { pooler_says(rig, pooler, model::PoolerRecord::State::open); }},
    {"holds",
     [](Rig& rig, const std::string& pooler) { pooler_says(rig, pooler, model::PoolerRecord::State::holding); }},
    {"has drained",
     [](Rig& rig, const std::string& pooler) { pooler_says(rig, pooler, model::PoolerRecord::State::drained); }},
    {"wiped",
     [](Rig& rig, const std::string&) {
       rig.etcd = {};
       rig.etcd.cluster_id = 2;
       rig.etcd.raft_term = 1;
       rig.etcd.revision = 1;
     }},
};

}  // namespace

const std::map<std::string, Rig::Event>& common_events() {
  return kCommonEvents;
}

}  // namespace pgdba::ha
