#include "dcs/health.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <map>

namespace pgdba::dcs {

namespace {

constexpr int64_t kDefaultQuota = int64_t{2} * 1024 * 1024 * 1024;
constexpr int64_t kWarnPercent = 80;

int64_t percent_used(const MemberReport& member) {
  return member.db_size * 100 / (member.db_quota > 0 ? member.db_quota : kDefaultQuota);
}

// Commands to paste. The revision is the newest, so that nothing but the present values stays.
std::string make_room(const std::vector<MemberReport>& members) {
  std::vector<std::string> endpoints;
  int64_t revision = 0;
  for (const MemberReport& member : members) {
    endpoints.push_back(member.endpoint);
    revision = std::max(revision, member.revision);
  }
  const bool tls = !endpoints.empty() && endpoints.front().starts_with("https:");
  return fmt::format("run{}: export ETCDCTL_ENDPOINTS={}; etcdctl compact {}; etcdctl defrag",
                     tls ? " with a client certificate (see docs/etcd.md)" : "", fmt::join(endpoints, ","), revision);
}

}  // namespace

bool ends_renewed_leases(std::string_view version) {
  std::array<int, 3> parts{};  // "3.5.13-rc.0" is 3.5.13
  for (int& part : parts) {
    const auto [end, error] = std::from_chars(version.data(), version.data() + version.size(), part);
    if (error != std::errc()) return false;  // an unknown version is not reported
    version.remove_prefix(static_cast<size_t>(end - version.data()));
    if (version.starts_with('.')) version.remove_prefix(1);
  }
  return parts < std::array{3, 4, 31} || (parts >= std::array{3, 5, 0} && parts < std::array{3, 5, 13});
}

model::Conditions judge(const std::vector<MemberReport>& members) {
  model::Conditions out;
  if (std::ranges::any_of(members, &MemberReport::no_space)) {
    out.push_back(model::condition("etcd_full", make_room(members)));
  } else if (!members.empty()) {
    const auto fullest = std::ranges::max_element(members, {}, percent_used);
    if (percent_used(*fullest) >= kWarnPercent) {
      out.push_back(model::condition("etcd_almost_full", std::to_string(percent_used(*fullest)), fullest->name,
                                     make_room(members)));
    }
  }
  std::map<std::string, std::vector<std::string>> old;
  for (const MemberReport& member : members) {
    if (ends_renewed_leases(member.version)) old[member.version].push_back(member.name);
  }
  for (auto& [version, names] : old) {
    std::ranges::sort(names);
    out.push_back(model::condition("etcd_outdated", version, fmt::to_string(fmt::join(names, ", "))));
  }
  return out;
}

}  // namespace pgdba::dcs
