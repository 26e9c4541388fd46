#include "cli/etcd_view.h"

#include <fmt/format.h>

#include <algorithm>

namespace pgdba::cli {

std::string etcd_summary(const deploy::EtcdQuorum& quorum) {
  using Member = deploy::EtcdQuorum::Member;
  if (!quorum.unchecked.empty()) return quorum.unchecked;
  if (quorum.members.empty()) return "etcd: no voting member responds";
  const auto healthy =
      std::ranges::count_if(quorum.members, [](const Member& one) { return one.voter && one.healthy(); });
  std::string counts = fmt::format("etcd: {} of {} voting members available", healthy,
                                   std::ranges::count_if(quorum.members, &Member::voter));
  if (!quorum.failures_tolerated) return counts;
  const int spare = *quorum.failures_tolerated;
  if (spare == 0) return counts + ", no voting server may fail";
  return fmt::format("{}, {} server{} may fail", counts, spare, spare == 1 ? "" : "s");
}

wire::JsonValue etcd_quorum_json(const deploy::EtcdQuorum& quorum) {
  wire::JsonValue members = wire::JsonValue::list();
  for (const auto& member : quorum.members) {
    wire::JsonValue one;
    members.add(one.set("name", member.name).set("voter", member.voter).set("state", member.state));
  }
  wire::JsonValue problems = wire::JsonValue::list();
  for (const auto& problem : quorum.problems) problems.add(problem.text);
  wire::JsonValue out;
  out.set("checked", quorum.unchecked.empty()).set("summary", etcd_summary(quorum));
  out.set("failures_tolerated",
          quorum.failures_tolerated ? wire::JsonValue(*quorum.failures_tolerated) : wire::JsonValue());
  return out.set("members", std::move(members)).set("problems", std::move(problems));
}

}  // namespace pgdba::cli
