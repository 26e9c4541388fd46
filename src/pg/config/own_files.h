// Reading the configuration files that a server had before pgdba came.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/error.h"
#include "pg/layout.h"

namespace pgdba::pg {

// On the command line of a postmaster that only finishes a recovery for us.
inline constexpr std::string_view kRecoveryJob = "pgdba.job=recovery";
// A marker file beside the data directory during adoption, which shows that pgdba created standby.signal. For a backup,
// it contains kRecovery.
inline constexpr std::string_view kRecovery = "recovery\n";
inline std::string bring_in_mark(const Layout& layout) {
  return layout.in_state("bring-in");
}

// The last value that a configuration file gives a setting, without its quotes.
std::optional<std::string> setting_in(std::string_view text, std::string_view name);
// `postgres -c` accepts more names than a configuration file does, and one such line makes every reload fail.
bool is_valid_in_file(std::string_view name, std::string_view value = {});
// One line of a configuration file, with the value quoted. Empty if it would be invalid.
std::string setting_line(std::string_view name, std::string_view value);
// The text of a configuration file with that of the files that it includes in their places.
Result<std::string> with_includes(const std::string& path);

}  // namespace pgdba::pg
