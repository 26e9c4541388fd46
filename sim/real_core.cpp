#include "brain.h"

namespace pgdba::sim {

BrainFactory real_core() {
  return [](const ha::Self& self, const ha::Rules& rules) -> std::unique_ptr<Brain> { return std::make_unique<RealCore>(self, rules); };
}

}  // namespace pgdba::sim
