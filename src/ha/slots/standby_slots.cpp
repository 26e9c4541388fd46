#include "ha/slots/standby_slots.h"

#include <algorithm>
#include <iterator>
#include <vector>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "model/names.h"

namespace pgdba::ha {

// Early minor releases reject the name of a slot that does not exist, so only a server without member slots gets one.
std::string synchronized_standby_slots(const model::PgAnswers& pg, const model::SyncNames& names,
                                       const model::DynamicConfig& config) {
  if (!pg_has(pg.server_version / 10000, PgFeature::failover_slots) || !config.postgresql.use_slots ||
      names.kind == model::SyncNames::Kind::none)
    return {};
  // Without a failover slot, a lost connection is not worth a reload.
  const bool has_consumer = std::ranges::any_of(pg.slots, [](const model::Slot& slot) { return slot.kind.failover; });
  std::vector<std::string> listed, all;
  for (const model::Slot& slot : pg.slots) {
    if (slot.kind.logical) continue;
    const auto member = std::ranges::find(names.names, slot.name, model::slot_name);
    const bool synchronous = member != names.names.end();
    if (synchronous || (slot.made && !config.slots.contains(slot.name))) all.push_back(slot.name);
    const auto streams = [&](const model::ReplicationRow& row) {
      return row.application_name == *member && row.state == "streaming";
    };
    if (synchronous && (!has_consumer || std::ranges::any_of(pg.replication, streams))) listed.push_back(slot.name);
  }
  if (std::ssize(listed) >= std::max(1, names.count)) return join(listed, ",");
  return all.empty() ? "pgdba_no_standby" : join(all, ",");
}

}  // namespace pgdba::ha
