#include "base/format.h"

#include <fmt/format.h>

#include "base/text.h"
#include "base/version.h"

namespace pgdba {

Result<void> check_format(std::string_view where, int64_t found) {
  if (found >= 0 && found <= kFormat) return {};
  return fail(Errc::conflict, fmt::format("{} has format {}, but pgdba {} supports formats up to {}: nothing was "
                                          "changed; use the newer pgdba that wrote it",
                                          where, found, kVersion, kFormat));
}

Result<void> check_format_text(std::string_view where, std::string_view text) {
  auto number = parse_int(trim(text));
  if (number && *number > 0) return check_format(where, *number);
  return fail(Errc::invalid, fmt::format("{} must contain a format number, but contains '{}': nothing was changed; "
                                         "delete it if nothing newer than pgdba {} has run here",
                                         where, trim(text).substr(0, 40), kVersion));
}

}  // namespace pgdba
