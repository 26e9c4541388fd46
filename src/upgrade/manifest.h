// The list of the primary's new data directory, from which a standby builds its own. Parents precede their contents.
#pragma once

#include <string>
#include <vector>

#include "upgrade/workspace.h"

namespace pgdba::upgrade {

inline constexpr const char* kManifest = "manifest";  // in the workspace

struct ManifestEntry {
  enum class Kind : char { directory = 'd', tablespace = 't', file = 'f' };
  Kind kind = Kind::file;
  uint64_t size = 0;
  uint64_t used = 0;  // of a linked file, the size without the empty pages at its end
  std::string path;
  std::string old_path;  // of the same file or tablespace in the old data directory; empty: there is none
};

Result<void> write_manifest(const Workspace& work);
Result<std::vector<ManifestEntry>> parse_manifest(std::string_view text);

}  // namespace pgdba::upgrade
