#include "cli/logical_view.h"

#include <fmt/format.h>

#include <vector>

#include "base/human.h"
#include "base/text.h"

namespace pgdba::cli {

std::string logical_replication_text(const wire::LogicalReplication& logical) {
  std::string out;
  for (const wire::SlotConsumer& each : logical.consumers) {
    const std::vector<std::string> copies(each.copies.begin(), each.copies.end());
    out +=
        fmt::format("logical slot {} in {}: {}   lag: {}   copies: {}\n", each.slot, each.database, each.state,
                    each.lag_bytes ? human_bytes(*each.lag_bytes) : "-", copies.empty() ? "none" : join(copies, ", "));
  }
  for (const model::Subscription& each : logical.subscriptions) {
    out += fmt::format("subscription {} in {}: {}   lag: {}   errors: {}\n", each.name, each.database,
                       each.running   ? "running"
                       : each.enabled ? "down"
                                      : "disabled",
                       each.lag_ms ? human_seconds(static_cast<double>(*each.lag_ms) / 1000) : "-",
                       each.errors ? std::to_string(*each.errors) : "-");
  }
  return out;
}

}  // namespace pgdba::cli
