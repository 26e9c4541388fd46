#include "wire/program_versions.h"

#include <fmt/format.h>

#include <vector>

#include "base/text.h"

namespace pgdba::wire {

namespace {

std::map<std::string, std::vector<std::string>> names_by_version(const ProgramVersions& versions) {
  std::map<std::string, std::vector<std::string>> names;
  for (const auto& [name, version] : versions.members) names[version].push_back(name);
  for (const auto& [name, version] : versions.poolers) names[version].push_back("pooler " + name);
  return names;
}

}  // namespace

ProgramVersions differing_versions(const model::ClusterView& view) {
  ProgramVersions versions;
  for (const auto& [name, member] : view.members) {
    if (member.value.runs_pgdba()) versions.members[name] = member.value.pgdba_version;
  }
  for (const auto& [name, pooler] : view.poolers) versions.poolers[name] = pooler.value.version;
  return names_by_version(versions).size() > 1 ? versions : ProgramVersions{};
}

std::string describe_versions(const ProgramVersions& versions) {
  std::vector<std::string> groups;
  for (const auto& [version, names] : names_by_version(versions))
    groups.push_back(fmt::format("{} on {}", version, join(names, ", ")));
  return join(groups, "; ");
}

}  // namespace pgdba::wire
