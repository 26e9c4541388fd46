// Times as users type or paste them: "2026-12-18 15:04", "2026/12/18 3:04:05.5 PM +01:00", "yesterday 15:04
// Europe/Berlin", "9:05", "now", "1 hour 10 min ago", "@1797606245", and the output of date(1).
//
// A time without a zone is in the caller's zone (TZ). Text with more than one reading is rejected, never guessed.
#pragma once

#include <optional>
#include <string_view>

#include "base/error.h"
#include "base/time.h"

namespace pgdba::backup {

// nullopt: the text does not look like a time. invalid: it does, but it is incomplete, ambiguous or impossible.
std::optional<Result<WallTime>> parse_time_text(std::string_view text, WallTime now);

}  // namespace pgdba::backup
