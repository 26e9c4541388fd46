#include <gtest/gtest.h>

#include "base/lsn.h"
#include "ha/action.h"
#include "ha/election/eligibility.h"
#include "ha/member/local_server.h"
#include "ha/member/requests.h"
#include "ha/primary/primary_health.h"
#include "ha/primary/tenure.h"
#include "ha/replica/data_replacement.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/standby_cluster/standby_term.h"
#include "ha/step/keys.h"
#include "ha/switchover/lock_offer.h"
#include "ha/view.h"
#include "ha/waits.h"
#include "model/cluster.h"
#include "model/key.h"
#include "model/local.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

constexpr const char* kRemoteConnUrl = "postgres://remote:1/postgres";

// The cluster was demoted when its WAL ended at 1000.
void enter_standby_term(Scene& it) {
  it.config().standby_cluster.emplace().conn_urls = {kRemoteConnUrl};
  it.keys.term->value.cause = kStandbyTerm;
  it.keys.term->value.demoted_at = Lsn{1000};
  it.pg.answers->in_recovery = true;
}

struct RemoteObserver : Scene {
  RemoteObserver() : Scene("b") { enter_standby_term(*this); }
  UpstreamHistory& respond() {
    remote.query(step());
    finish_for<FetchHistory>(remote);
    return view.remote[kRemoteConnUrl] = history_of(kRemoteConnUrl);
  }

  Requests requests{};
  DataReplacement replacement{requests};
  RemotePrimary remote{replacement};
};

struct TermChanger : Contender {
  TermChanger() : Contender("a") {
    hold(lock);
    renew(lock);
  }

  LocalServer server{};
  Tenure tenure{};
  PrimaryHealth health{};
  LockOffer offer{lock};
  Eligibility eligibility{};
  StandbyTerm term{lock, server, tenure, health, offer, eligibility, acquisition};
};

TEST(RemotePrimaryPart, OnlyARecentResponseOfAPrimaryOfTheSameSystemSupersedesLocalWal) {
  RemoteObserver it;
  UpstreamHistory& response = it.respond();
  response.in_recovery = true;
  EXPECT_FALSE(it.remote.supersedes_local_wal(it.step()));
  response.in_recovery = false;
  response.system_id = 8;
  EXPECT_FALSE(it.remote.supersedes_local_wal(it.step()));
  response.system_id = 7;
  EXPECT_TRUE(it.remote.supersedes_local_wal(it.step()));
  EXPECT_FALSE(it.remote.supersedes_local_wal(it.step(waits::kRemoteAnswerLasts)));
}

TEST(RemotePrimaryPart, AdmitsClientsOnlyOnceTheRemotePrimaryHasTheLocalWal) {
  RemoteObserver it;
  const auto admits = [&] {
    model::PgConfig want;
    want.gate_closed = true;
    it.remote.admit_clients(it.step(), want);
    return !want.gate_closed;
  };
  EXPECT_FALSE(admits());
  UpstreamHistory& response = it.respond();
  response.flush_lsn = Lsn{999};
  EXPECT_FALSE(admits());
  response.flush_lsn = Lsn{1000};
  EXPECT_TRUE(admits());
}

TEST(StandbyTermPart, ADemotionRecordsTheEndOfWalAfterEveryBackendHasExited) {
  TermChanger it;
  it.config().standby_cluster.emplace();
  it.stop_server();
  it.pg.wal_end = model::Position{0, 1, Lsn{1200}};
  it.pg.all_dead = false;
  it.term.demote_cluster(it.step());
  EXPECT_FALSE(it.emitted<Txn>());

  it.pg.all_dead = true;
  it.term.demote_cluster(it.step());
  const model::TermRecord record = it.written<model::TermRecord>(KeyKind::term).value();
  EXPECT_EQ(record.cause, kStandbyTerm);
  EXPECT_EQ(record.demoted_at, Lsn{1200});
  EXPECT_EQ(it.compared(KeyKind::leader), 50);
  EXPECT_EQ(it.compared(KeyKind::config), 2);
}

TEST(StandbyTermPart, AMemberBehindTheDemotionLacksWal) {
  Scene it("b");
  enter_standby_term(it);
  EXPECT_FALSE(lacks_demoted_wal(it.step()));
  it.pg.answers->flush_lsn = Lsn{999};
  EXPECT_TRUE(lacks_demoted_wal(it.step()));
}

TEST(StandbyTermPart, RecordsARemoteTimelineOnDiskAndThenInEtcd) {
  TermChanger it;
  enter_standby_term(it);
  UpstreamHistory source = it.history_of(kRemoteConnUrl);
  source.timeline = 2;
  source.ends[1] = Lsn{1000};
  source.marks[2] = "remote";
  EXPECT_FALSE(it.term.record_timelines(it.step(), &source));
  EXPECT_FALSE(it.emitted<Txn>());

  it.pg.timeline_nonces[2] = it.finish<RecordTimeline>().as<RecordTimeline>()->nonce;
  EXPECT_FALSE(it.term.record_timelines(it.step(), &source));
  it.keys.timelines[2].value = it.written<model::TimelineRecord>(KeyKind::timeline, "2").value();
  EXPECT_EQ(it.keys.timelines[2].value.nonce, "remote");
  EXPECT_TRUE(it.term.record_timelines(it.step(), &source));
}

}  // namespace
}  // namespace pgdba::ha::parts_test
