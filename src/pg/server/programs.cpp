#include "pg/server/programs.h"

#include <fmt/format.h>

#include <vector>

#include "base/text.h"
#include "os/durable.h"

namespace pgdba::pg {

namespace {

std::vector<SelectedPrograms> read_programs_file(const Layout& layout) {
  std::vector<SelectedPrograms> out;
  for (const std::string& line : split(os::read_data_file(layout.in_state("programs")).value_or(""), '\n')) {
    const size_t space = line.find(' ');
    const auto major = space == std::string::npos ? std::nullopt : parse_int(line.substr(0, space));
    if (major) out.push_back({static_cast<int>(*major), line.substr(space + 1)});
  }
  return out;
}

}  // namespace

std::optional<SelectedPrograms> selected_programs(const Layout& layout, int major) {
  std::optional<SelectedPrograms> out;
  for (const SelectedPrograms& programs : read_programs_file(layout)) {
    if (major == 0 || programs.major == major) out = programs;
  }
  return out;
}

Result<void> select_programs(const Layout& layout, const SelectedPrograms& programs) {
  std::vector<SelectedPrograms> all = read_programs_file(layout);
  std::erase_if(all, [&](const SelectedPrograms& each) { return each.major == programs.major; });
  all.push_back(programs);
  std::string text;
  for (const SelectedPrograms& each : all) text += fmt::format("{} {}\n", each.major, each.bin_dir);
  return os::write_durably(layout.in_state("programs"), text);
}

Result<Install> find_member_install(const Layout& layout, const std::string& configured_bin_dir) {
  const int major = data_dir_major(layout.data_dir);
  const auto selected = selected_programs(layout, major);
  if (!selected) return find_install(configured_bin_dir, major);
  if (!configured_bin_dir.empty()) {
    if (auto configured = find_install(configured_bin_dir, selected->major)) return configured;
  }
  return find_install(selected->bin_dir, selected->major);
}

}  // namespace pgdba::pg
