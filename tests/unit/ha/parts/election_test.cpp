#include <gtest/gtest.h>

#include <cstdint>
#include <string>

#include "base/lsn.h"
#include "base/time.h"
#include "ha/action.h"
#include "ha/election/async_election.h"
#include "ha/election/eligibility.h"
#include "ha/election/failover_request.h"
#include "ha/election/last_primary.h"
#include "ha/election/leader_watch.h"
#include "ha/election/quorum_election.h"
#include "ha/election/voter.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/view.h"
#include "model/cluster.h"
#include "model/key.h"
#include "model/local.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

struct LeaderlessVoter : Scene {
  LeaderlessVoter() : Scene("b") { keys.leader.reset(); }

  EtcdTracker etcd{};
  LocalServer server{};
  Eligibility eligibility{};
  Voter voter{etcd, server, eligibility};
};

struct ElectionCandidate : Contender {
  ElectionCandidate() : Contender("b") {}

  LocalServer server{};
  Eligibility eligibility{};
  LeaderWatch watch{rules, etcd, lock};
  FailoverRequest request{etcd};
};

TEST(VoterPart, PromisesOnlyAfterTheRecordTheConfigurationAndTheProof) {
  LeaderlessVoter it;
  it.voter.begin_freeze(it.step(), "no leader");
  const model::FreezeRecord record = it.emitted<WriteFreezeRecord>().value().record;
  it.voter.vote(it.step());
  EXPECT_FALSE(it.emitted<ApplyConfig>() || it.emitted<Txn>());

  it.finish<WriteFreezeRecord>();
  it.view.freeze_record = record;
  it.voter.vote(it.step());
  EXPECT_FALSE(it.emitted<Txn>());
  it.apply_config();
  EXPECT_EQ(it.pg.on_disk.upstream, model::PgConfig::Upstream::frozen);
  it.voter.vote(it.step());
  EXPECT_FALSE(it.emitted<Txn>());

  // WAL can arrive until the WAL receiver has exited, and the promise must include it (W4).
  it.pg.answers->flush_lsn = Lsn{1200};
  it.pg.answers->frozen_nonce = record.nonce;
  it.voter.vote(it.step());
  EXPECT_EQ(it.written<model::Promise>(KeyKind::promise, "b").value().position.lsn, Lsn{1200});
}

TEST(VoterPart, KeepsTheFreezeOfAPreviousAgentUntilTheWithdrawalIsAcknowledged) {
  LeaderlessVoter it;
  it.view.freeze_record = model::FreezeRecord{1, "a", 1, "earlier"};
  it.voter.vote(it.step());
  EXPECT_EQ(it.compared(KeyKind::promise, "b"), 0);
  it.finish_for<Txn>(it.voter, Outcome::unknown);
  it.voter.vote(it.step());
  EXPECT_FALSE(it.emitted<ClearFreezeRecord>());

  const model::Promise withdrawn = it.written<model::Promise>(KeyKind::promise, "b").value();
  EXPECT_EQ(withdrawn.state, model::Promise::State::withdrawn);
  it.finish_for<Txn>(it.voter);
  it.keys.promises["b"] = {withdrawn, it.keys.revision, it.keys.revision, 0};
  it.voter.vote(it.step());
  EXPECT_TRUE(it.emitted<ClearFreezeRecord>());
}

TEST(QuorumElectionPart, ConsumesAQuorumOfCurrentPromisesOfWhichNoneIsAhead) {
  ElectionCandidate it;
  Voter voter(it.etcd, it.server, it.eligibility);
  QuorumElection election(it.etcd, it.server, it.watch, voter, it.request, it.acquisition);
  it.etcd.observe(it.step());
  it.keys.leader.reset();
  it.renew(it.lock);
  voter.begin_freeze(it.step(), "no leader");
  const auto takes_over = [&] {
    election.take_over(it.step(), it.keys.promises.at("b"));
    return it.written<std::string>(KeyKind::leader) == "b";
  };
  const auto promise = [](model::Term term, uint64_t lsn, bool may_lead) {
    return model::Promise{model::Promise::State::active, term, "a", {1, 1, Lsn{lsn}}, may_lead, "run"};
  };
  it.keys.promises["b"] = {promise(1, 1000, true), 70, 70, 0};
  EXPECT_FALSE(takes_over());
  for (const model::Promise& unfit : {promise(0, 1000, true), promise(1, 1001, true), promise(1, 1001, false)}) {
    it.keys.promises["c"] = {unfit, 71, 71, 0};
    EXPECT_FALSE(takes_over());
  }

  it.keys.promises["c"].value = promise(1, 1000, true);
  ASSERT_TRUE(takes_over());
  EXPECT_EQ(it.compared(KeyKind::sync), 51);
  for (const auto& [name, key] : it.keys.promises) {
    EXPECT_EQ(it.compared(KeyKind::promise, name), key.mod);
    EXPECT_EQ(it.written<model::Promise>(KeyKind::promise, name).value().state, model::Promise::State::consumed);
  }
}

// Whether "b" takes over at once, if "c" has promised the same position and `change` was applied.
bool wins_a_tie(void (*change)(Scene&)) {
  ElectionCandidate it;
  Voter voter(it.etcd, it.server, it.eligibility);
  QuorumElection election(it.etcd, it.server, it.watch, voter, it.request, it.acquisition);
  it.etcd.observe(it.step());
  it.keys.leader.reset();
  it.renew(it.lock);
  voter.begin_freeze(it.step(), "no leader");
  it.keys.promises["b"] = it.keys.promises["c"] = {
      model::Promise{model::Promise::State::active, 1, "a", {1, 1, Lsn{1000}}, true, "run"}, 70, 70, 0};
  change(it);
  election.take_over(it.step(), it.keys.promises.at("b"));
  return it.written<std::string>(KeyKind::leader) == "b";
}

TEST(QuorumElectionPart, PrefersTheSmallerReplayBacklogAmongEquals) {
  EXPECT_TRUE(wins_a_tie([](Scene&) {}));
  EXPECT_FALSE(wins_a_tie([](Scene& it) { it.keys.promises["b"].value.backlog = 500; }));
  EXPECT_TRUE(wins_a_tie([](Scene& it) {
    it.keys.promises["b"].value.backlog = 500;
    it.self.tags.failover_priority = 2;
  }));
}

void give_slot_copy_to_c(Scene& it) {
  it.keys.status.emplace().value.logical_slots["feed"] = {};
  it.keys.members.at("c").value.logical_slots = {"feed"};
}

// The slot was lost to a standby that had just been cloned, although another one had a copy.
TEST(QuorumElectionPart, PrefersAVoterWithCopiesOfTheLogicalSlotsAmongEquals) {
  EXPECT_FALSE(wins_a_tie(give_slot_copy_to_c));
  EXPECT_TRUE(wins_a_tie([](Scene& it) {
    give_slot_copy_to_c(it);
    it.keys.members.at("b").value.logical_slots = {"feed"};
  }));
  EXPECT_TRUE(wins_a_tie([](Scene& it) {
    give_slot_copy_to_c(it);
    it.self.tags.failover_priority = 2;
  }));
}

TEST(QuorumElectionPart, DoesNotCountOnAVoterThatHadMoreWal) {
  EXPECT_TRUE(wins_a_tie([](Scene& it) { it.keys.status.emplace().value.positions = {1, {{"c", Lsn{1000}}}}; }));
  EXPECT_FALSE(wins_a_tie([](Scene& it) { it.keys.status.emplace().value.positions = {1, {{"c", Lsn{1001}}}}; }));
}

struct AsyncCandidate : ElectionCandidate {
  AsyncCandidate() {
    config().synchronous_mode = model::SyncMode::off;
    keys.sync.reset();
    etcd.observe(step());
  }

  LastPrimary last_primary{};
  AsyncElection election{etcd, server, eligibility, watch, last_primary, request, acquisition};
};

TEST(AsyncElectionPart, WaitsForTtlAfterTheKeyWasLastSeen) {
  AsyncCandidate it;
  const BootTime seen_at = it.view.now;
  it.keys.leader.reset();
  it.keys.members.erase("a");
  it.keys.members.erase("c");
  it.step(2s);
  it.renew(it.lock);

  it.election.compete(it.step_at(seen_at + 3s - 1ms));
  EXPECT_FALSE(it.emitted<Txn>());
  it.election.compete(it.step(1ms));
  EXPECT_EQ(it.written<std::string>(KeyKind::leader), "b");
}

TEST(AsyncElectionPart, DefersToAnEqualMemberWithCopiesOfTheLogicalSlots) {
  AsyncCandidate it;
  it.keys.leader.reset();
  it.keys.members.erase("a");
  it.step(3s);
  it.renew(it.lock);
  const auto takes_over = [&] {
    it.step();
    Peer& other = it.probed("c");
    other.api_answered = true;
    other.timeline = 1;
    other.position = Lsn{1000};
    it.election.compete(it.same_step());
    return it.written<std::string>(KeyKind::leader) == "b";
  };
  give_slot_copy_to_c(it);
  EXPECT_FALSE(takes_over());
  it.keys.members.at("b").value.logical_slots = {"feed"};
  EXPECT_TRUE(takes_over());
}

TEST(LeaderWatchPart, SuspectsOnlyAfterTwoRefusedProbesThatAreFarEnoughApart) {
  Scene it("b");
  const EtcdTracker etcd;
  const LeaderLock lock(it.rules);
  LeaderWatch watch(it.rules, etcd, lock);
  it.pg.answers->streaming_from.clear();
  const auto suspects_after = [&](Duration elapsed, Peer::Port result) {
    it.step(elapsed);
    Peer& leader = it.probed("a");
    leader.pg_port = leader.api_port = result;
    watch.watch(it.same_step(), false);
    return it.written<model::Suspicion>(KeyKind::suspect, "b").has_value();
  };
  const Duration gap = it.background.budgets.suspect_gap;
  EXPECT_FALSE(suspects_after(gap, Peer::Port::timeout));
  EXPECT_FALSE(suspects_after(gap, Peer::Port::timeout));
  EXPECT_FALSE(suspects_after(gap, Peer::Port::refused));
  EXPECT_FALSE(suspects_after(gap - 1ms, Peer::Port::refused));
  EXPECT_TRUE(suspects_after(1ms, Peer::Port::refused));
}

}  // namespace
}  // namespace pgdba::ha::parts_test
