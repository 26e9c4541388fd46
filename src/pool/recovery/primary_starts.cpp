#include "pool/recovery/primary_starts.h"

#include <algorithm>

#include "base/text.h"

namespace pgdba::pool {

std::string_view current_start(std::string_view starts) {
  const std::string_view last = starts.substr(starts.rfind(',') + 1);
  return last.substr(0, last.find(':'));
}

IdValidity validity_of(uint64_t id, std::string_view start, std::string_view starts) {
  const std::vector<std::string> entries = split(starts, ',');
  const auto own = std::ranges::find(entries, start, current_start);
  if (start.empty() || own == entries.end()) return IdValidity::unknown;
  for (auto later = own + 1; later != entries.end(); ++later) {
    const size_t colon = later->find(':');
    const int64_t boundary = colon == std::string::npos ? 0 : parse_int(later->substr(colon + 1)).value_or(0);
    if (boundary <= 0 && later == own + 1) return IdValidity::unknown;
    if (boundary > 0 && id >= static_cast<uint64_t>(boundary)) return IdValidity::excluded;
  }
  return own + 1 == entries.end() ? IdValidity::same_start : IdValidity::earlier_start;
}

}  // namespace pgdba::pool
