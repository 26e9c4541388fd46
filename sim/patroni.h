// Members that run Patroni, for rules M1 to M3.
//
// The model uses Patroni's keys and writes no terms, timeline records or promises. It does not have Patroni's own
// hazards: it has a watchdog, never reuses a timeline number, and races only if it has every acknowledged write. A
// violation is therefore caused by a pgdba member. Like Patroni, a named candidate takes a free lock unconditionally,
// and a new primary accepts writes before it updates `sync` and `history`.
#pragma once

#include <memory>
#include <string_view>

#include "brain.h"
#include "plan.h"

namespace pgdba::sim {

class Node;

inline constexpr std::string_view kPatroniFocus = "patroni";

// Selects the members that run Patroni, in plans of kPatroniFocus and of M1 to M3.
void draw_patroni(Plan& plan);
std::unique_ptr<Brain> make_patroni(Node& node, const ha::Self& self);

}  // namespace pgdba::sim
