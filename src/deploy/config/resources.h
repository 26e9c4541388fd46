// The memory and CPUs that a process can use, computed from the contents of files in /proc and /sys. Performs no I/O.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace pgdba::deploy {

// 0 means unknown or unlimited.
struct Resources {
  int64_t memory = 0, cpus = 0, disk = 0;  // memory and disk in bytes

  void limit_to(const Resources& other);
  [[nodiscard]] Resources shared_by(int64_t members) const;
  [[nodiscard]] std::string describe() const;
};

using SystemFiles = std::map<std::string, std::string>;  // contents by path; a missing file is empty

inline constexpr const char* kOwnCgroups = "/proc/self/cgroup";

// The files that the functions below need. `cgroups` is the content of kOwnCgroups.
std::vector<std::string> resource_files(const std::string& cgroups);
Resources machine_resources(const SystemFiles& files);
// The lowest limits of the control groups and their ancestors, version 1 or 2, and of the CPU affinity.
Resources process_limits(const SystemFiles& files);

}  // namespace pgdba::deploy
