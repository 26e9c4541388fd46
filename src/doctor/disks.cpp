#include "doctor/disks.h"

#include <algorithm>

#include "base/text.h"

namespace pgdba::doctor {

std::vector<Fact> disks_in(std::string_view metrics, const Fact& member) {
  constexpr std::string_view label = "place=\"";
  std::vector<Fact> out;
  for (const std::string& line : split(metrics, '\n')) {
    const bool is_free = line.starts_with("pgdba_disk_free_bytes{");
    const size_t at = line.rfind(label);
    if ((!is_free && !line.starts_with("pgdba_disk_size_bytes{")) || at == std::string::npos) continue;
    const size_t begin = at + label.size();
    const std::string place = line.substr(begin, line.find('"', begin) - begin);
    auto row = std::ranges::find_if(out, [&](const Fact& fact) { return fact.is("place", place); });
    if (row == out.end()) row = out.insert(row, member);
    row->set("place", place).set(is_free ? "free" : "total", line.substr(line.rfind(' ') + 1));
  }
  std::erase_if(out, [](const Fact& fact) { return !fact.number("free") || !fact.number("total"); });
  return out;
}

}  // namespace pgdba::doctor
