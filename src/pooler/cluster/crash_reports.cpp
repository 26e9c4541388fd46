#include "pooler/cluster/crash_reports.h"

namespace pgdba::pooler {

void CrashReports::update(const std::vector<ClusterMember>& members) {
  for (const ClusterMember& member : members) {
    if (member.crashed_pid) {
      crashed_pids_[member.name] = *member.crashed_pid;
    } else {
      crashed_pids_.erase(member.name);  // it runs Patroni
    }
  }
}

pool::CrashReport CrashReports::lookup(const std::string& member, uint32_t backend_pid) const {
  const auto found = crashed_pids_.find(member);
  if (found == crashed_pids_.end()) return pool::CrashReport::unavailable;
  const int pid = found->second;
  const bool named = pid < 0 || (pid > 0 && static_cast<uint32_t>(pid) == backend_pid);
  return named ? pool::CrashReport::named : pool::CrashReport::not_named;
}

}  // namespace pgdba::pooler
