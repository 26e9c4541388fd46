// Conditions in JSON: a list of {"code", "severity", "member", "text", "fields"}.
#pragma once

#include <span>
#include <string_view>

#include "model/condition.h"
#include "wire/json_value.h"

namespace pgdba::wire {

// Carries the code of a response whose body must remain Patroni's.
inline constexpr std::string_view kCodeHeader = "Pgdba-Code";

JsonValue conditions_json(std::span<const model::Condition> conditions);
// An unknown code is kept, and an unknown severity counts as a problem.
model::Conditions parse_conditions(const JsonValue& list);

}  // namespace pgdba::wire
