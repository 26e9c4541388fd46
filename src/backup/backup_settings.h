// The settings with which a restored data directory was running, as far as a temporary server needs them.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace pgdba::backup {

// From the output of pg_controldata. With other values, the end of recovery could discard data, such as the commit
// timestamps, or a check could run out of locks.
std::vector<std::pair<std::string_view, std::string>> control_file_settings(std::string_view controldata);

struct Preloaded {
  std::string libraries;  // shared_preload_libraries
  std::string settings;   // configuration file lines: dynamic_library_path and the parameters of extensions
};
// `configuration` is the text of the backup's configuration files. `more_libraries` are added to its own.
Preloaded preloaded_libraries(std::string_view configuration, std::string_view more_libraries);

}  // namespace pgdba::backup
