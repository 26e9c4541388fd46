#include "ha/slots/slot_keeper.h"

#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "base/time.h"
#include "ha/action.h"
#include "ha/lock/leader_lock.h"
#include "ha/waits.h"
#include "model/cluster.h"
#include "model/slots.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

struct SlotLeader : Scene {
  SlotLeader() : Scene("a") {
    keys.status = {model::Status{}, 70, 70, 0};
    hold(lock);
  }
  void add_slot(const std::string& name, bool made) {
    model::Slot& slot = pg.answers->slots.emplace_back();
    slot.name = name;
    slot.made = made;
  }

  LeaderLock lock{rules};
  SlotKeeper slots{lock};
};

TEST(SlotKeeperPart, CreatesAMissingSlotAtOnce) {
  SlotLeader it;
  it.add_slot("b", true);
  EXPECT_TRUE(it.slots.maintain(it.step(), true));
  EXPECT_EQ(it.emitted<SyncSlots>().value().make, std::set<std::string>{"c"});

  it.finish_for<SyncSlots>(it.slots);
  it.add_slot("c", true);
  EXPECT_FALSE(it.slots.maintain(it.step(2s), true));
}

TEST(SlotKeeperPart, DropsItsOwnSlotsAfterTheFirstClientsAndOnceASecond) {
  SlotLeader it;
  for (const char* name : {"b", "c", "obsolete"}) it.add_slot(name, true);
  it.add_slot("foreign", false);
  EXPECT_FALSE(it.slots.maintain(it.step(waits::kClientsReturn - 1ms), true));
  EXPECT_TRUE(it.slots.maintain(it.step(1ms), true));
  EXPECT_EQ(it.emitted<SyncSlots>().value().drop, std::vector<std::string>{"obsolete"});

  const BootTime dropped_at = it.view.now;
  it.finish_for<SyncSlots>(it.slots);
  it.pg.answers->slots.at(2).name = "also_obsolete";
  EXPECT_FALSE(it.slots.maintain(it.step_at(dropped_at + 1s - 1ms), true));
  EXPECT_TRUE(it.slots.maintain(it.step(1ms), true));
}

}  // namespace
}  // namespace pgdba::ha::parts_test
