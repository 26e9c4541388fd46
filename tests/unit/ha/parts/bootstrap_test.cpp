#include "ha/bootstrap/bootstrap.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "base/lsn.h"
#include "ha/action.h"
#include "ha/bootstrap/external_server.h"
#include "ha/election/eligibility.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/member/requests.h"
#include "ha/replica/data_replacement.h"
#include "ha/standby_cluster/remote_primary.h"
#include "model/key.h"
#include "model/local.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

struct Bootstrapper : Contender {
  explicit Bootstrapper(const std::string& name, std::optional<model::ClusterRecord> record = std::nullopt)
      : Contender(name, std::move(record)) {
    stop_server();
    renew(lock);
  }
  void erase_cluster() {
    pg = {};
    keys.initialize.reset();
    keys.leader.reset();
    keys.sync.reset();
    keys.term.reset();
    keys.timelines.clear();
  }
  bool claims() {
    bootstrap.proceed(step());
    return written<std::string>(KeyKind::initialize) == "";
  }
  [[nodiscard]] bool deletes(KeyKind kind) const {
    return std::ranges::count(emitted<Txn>().value_or(Txn{}).deletes, kind, &model::Key::kind) > 0;
  }

  LocalServer server{};
  Eligibility eligibility{};
  Requests requests{};
  DataReplacement replacement{requests};
  RemotePrimary remote{replacement};
  Bootstrap bootstrap{disk, lock, server, eligibility, acquisition, remote};
};

TEST(BootstrapPart, BothTransactionsRequireThatNoMemberHasData) {
  Bootstrapper it("a");
  it.erase_cluster();
  it.keys.data["b"] = {};
  EXPECT_FALSE(it.claims());
  it.keys.data.clear();
  EXPECT_TRUE(it.claims());
  EXPECT_EQ(it.compared(KeyKind::data), 0);

  it.finish<Txn>();
  it.keys.initialize = {"", it.keys.revision, it.keys.revision, it.lock.id()};
  it.bootstrap.proceed(it.step());
  it.finish<InitDb>();
  it.pg.data = model::DataDir::present;
  it.pg.control = model::ControlFile{7, model::ControlState::shut_down, 1, Lsn{100}, true};
  it.bootstrap.proceed(it.step());
  EXPECT_EQ(it.written<std::string>(KeyKind::initialize), "7");
  EXPECT_EQ(it.compared(KeyKind::data), 0);
}

TEST(BootstrapPart, WaitsForEachMemberOfARememberedCluster) {
  Bootstrapper it("a", scene_record());
  it.erase_cluster();
  auto away = it.keys.members.extract("c");
  EXPECT_FALSE(it.claims());
  it.keys.members.insert(std::move(away));
  EXPECT_TRUE(it.claims());
}

TEST(BootstrapPart, OnlyTheCreatorRemovesTheKeysAndTheTermStays) {
  Bootstrapper other("b");
  other.bootstrap.abandon(other.step());
  EXPECT_FALSE(other.emitted<Txn>());
  EXPECT_TRUE(other.emitted<Exit>());

  Bootstrapper creator("a");
  creator.bootstrap.abandon(creator.step());
  EXPECT_TRUE(creator.deletes(KeyKind::initialize));
  EXPECT_TRUE(creator.deletes(KeyKind::leader));
  EXPECT_FALSE(creator.deletes(KeyKind::term));
}

TEST(ExternalServerPart, LeavesAServerAloneOnlyIfItCannotBeASecondWriter) {
  Scene it("b");
  const LeaderLock lock(it.rules);
  const ExternalServer external(lock);
  it.pg.guardian_alive = false;
  it.pg.newcomer.started_elsewhere = it.pg.newcomer.unclaimed = true;
  EXPECT_FALSE(external.is_unmanaged(it.step()));
  it.keys.initialize->value = "8";
  EXPECT_TRUE(external.is_unmanaged(it.step()));
  it.keys.initialize.reset();
  EXPECT_TRUE(external.is_unmanaged(it.step()));
  it.pg.newcomer.unclaimed = false;
  EXPECT_FALSE(external.is_unmanaged(it.step()));
}

}  // namespace
}  // namespace pgdba::ha::parts_test
