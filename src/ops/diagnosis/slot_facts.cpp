#include "ops/diagnosis/slot_facts.h"

#include <algorithm>
#include <set>
#include <vector>

#include "doctor/checks.h"
#include "model/names.h"
#include "model/slots.h"
#include "wire/config_json.h"

namespace pgdba::ops {

namespace {

const MemberSight* member_of_slot(const Sight& status, const std::string& slot) {
  const auto found =
      std::ranges::find(status.members, slot, [](const MemberSight& member) { return model::slot_name(member.name); });
  return found == status.members.end() ? nullptr : &*found;
}

void explain_slot_rows(const Sight& status, const model::DeclaredSlots& declared, std::vector<doctor::Fact>& rows) {
  std::set<std::string> on_leader;
  for (const doctor::Fact& row : rows) {
    if (status.leader == row.member) on_leader.insert(row.text("slot_name"));
  }
  std::erase_if(rows, [&](const doctor::Fact& row) {
    const std::string name = row.text("slot_name");
    const MemberSight* reader = member_of_slot(status, name);
    // The slot of a member that streams from another replica.
    if (status.leader == row.member) return reader != nullptr && reader->replicates() && row.is("active", "f");
    // A copy of the leader's slot, which is judged instead.
    return reader != nullptr || (row.is("active", "f") && (declared.contains(name) || on_leader.contains(name)));
  });
  for (doctor::Fact& row : rows) {
    const std::string name = row.text("slot_name");
    if (const MemberSight* reader = member_of_slot(status, name)) row.set("reader", reader->name);
    // pgdba would create a declared slot again.
    row.set("drop",
            doctor::fill(declared.contains(name) ? "pgdba cluster config set slots.{slot_name}=null{flag}"
                                                 : "{psql} -c \"select pg_drop_replication_slot('{slot_name}')\"",
                         row));
  }
}

}  // namespace

void explain_slots(const Sight& status, const std::string& config, doctor::Facts& facts) {
  const auto reading = wire::parse_dynamic_config(config);
  const model::DeclaredSlots declared = reading ? reading->config.slots : model::DeclaredSlots();
  for (auto& [table, rows] : facts) {
    if (!rows.empty() && rows.front().find("wal_status") != nullptr) explain_slot_rows(status, declared, rows);
  }
}

}  // namespace pgdba::ops
