#include "deploy/config/resources.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/human.h"
#include "base/text.h"
#include "base/units.h"

namespace pgdba::deploy {

namespace {

constexpr const char* kMeminfo = "/proc/meminfo";
constexpr const char* kOwnStatus = "/proc/self/status";
constexpr const char* kOnlineCpus = "/sys/devices/system/cpu/online";

struct LimitFile {
  const char* controller;  // empty: version 2
  const char* name;
};
constexpr LimitFile kLimitFiles[] = {
    {"", "memory.max"},          {"", "memory.high"},         {"", "cpu.max"}, {"memory", "memory.limit_in_bytes"},
    {"cpu", "cpu.cfs_quota_us"}, {"cpu", "cpu.cfs_period_us"}};

// The rest of the first line that starts with `prefix`.
std::string system_value(const SystemFiles& files, const std::string& path, std::string_view prefix = "") {
  if (!files.contains(path)) return "";
  for (const std::string& line : split(files.at(path), '\n')) {
    if (line.starts_with(prefix)) return std::string(trim(line.substr(prefix.size())));
  }
  return "";
}

// `list` has the form "0-3,8".
int64_t count_cpus(const std::string& list) {
  int64_t count = 0;
  for (const std::string& range : split(list, ',')) {
    const auto first = parse_int(range.substr(0, range.find('-'))), last = parse_int(range.substr(range.find('-') + 1));
    if (first && last) count += *last - *first + 1;
  }
  return count;
}

int64_t quota_cpus(const std::string& quota_text, const std::string& period_text) {
  const int64_t quota = parse_int(quota_text).value_or(0), period = parse_int(period_text).value_or(0);
  return quota > 0 && period > 0 ? (quota - 1) / period + 1 : 0;
}

}  // namespace

void Resources::limit_to(const Resources& other) {
  for (const auto field : {&Resources::memory, &Resources::cpus, &Resources::disk}) {
    if (other.*field > 0 && (this->*field == 0 || other.*field < this->*field)) this->*field = other.*field;
  }
}

Resources Resources::shared_by(int64_t members) const {
  return {memory / members, (cpus + members - 1) / members, disk / members};
}

std::string Resources::describe() const {
  return fmt::format("{} of memory, {} CPU{}{}", human_bytes(static_cast<uint64_t>(memory)), cpus, cpus == 1 ? "" : "s",
                     disk > 0 ? fmt::format(", {} of disk", human_bytes(static_cast<uint64_t>(disk))) : "");
}

std::vector<std::string> resource_files(const std::string& cgroups) {
  std::vector<std::string> paths = {kMeminfo, kOwnStatus, kOnlineCpus};
  for (const std::string& line : split(cgroups, '\n')) {
    const auto fields = split(line, ':');  // ID:CONTROLLERS:PATH
    if (fields.size() < 3) continue;
    const std::string group = line.substr(fields[0].size() + fields[1].size() + 2);
    for (const auto& [controller, name] : kLimitFiles) {
      if (fields[1] != controller && std::ranges::count(split(fields[1], ','), controller) == 0) continue;
      // A container may see its own group at the root of the mount.
      std::string directory = fields[1].empty() ? "/sys/fs/cgroup" : fmt::format("/sys/fs/cgroup/{}", controller);
      paths.push_back(directory + "/" + name);
      for (const std::string& part : split(group, '/')) {
        if (part == "..") break;
        if (!part.empty()) paths.push_back(directory.append("/" + part) + "/" + name);
      }
    }
  }
  return paths;
}

Resources machine_resources(const SystemFiles& files) {
  return {parse_bytes(system_value(files, kMeminfo, "MemTotal:")).value_or(0),
          count_cpus(system_value(files, kOnlineCpus))};
}

Resources process_limits(const SystemFiles& files) {
  Resources limits{.cpus = count_cpus(system_value(files, kOwnStatus, "Cpus_allowed_list:"))};
  for (const auto& [path, content] : files) {
    const std::string directory = path.substr(0, path.rfind('/') + 1), name = path.substr(directory.size());
    const std::string value(trim(content));
    if (name.starts_with("memory.")) {
      limits.limit_to({.memory = parse_int(value).value_or(0)});
    } else if (name == "cpu.max") {
      limits.limit_to({.cpus = quota_cpus(value.substr(0, value.find(' ')), value.substr(value.find(' ') + 1))});
    } else if (name == "cpu.cfs_quota_us") {
      limits.limit_to({.cpus = quota_cpus(value, system_value(files, directory + "cpu.cfs_period_us"))});
    }
  }
  return limits;
}

}  // namespace pgdba::deploy
