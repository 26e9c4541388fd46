#include "ha/election/preference.h"

#include "ha/slots/logical_slots.h"

namespace pgdba::ha {

// A member judges its own copies by its key too, so that all members arrive at the same order.
Preference preference_of(const Step& step, const std::string& name) {
  const model::Member without_key;
  const model::Member& member = step.member(name) != nullptr ? *step.member(name) : without_key;
  const model::Tags& tags = name == step.self.name ? step.self.tags : member.tags;
  return {tags.failover_priority, has_all_copies(step.keys(), member)};
}

}  // namespace pgdba::ha
