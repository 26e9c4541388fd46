// The PostgreSQL programs that the tests use: those in PGDBA_POSTGRES_BIN, or else the newest that are installed.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>

#include "base/postgres_versions.h"

namespace pgdba::test {

inline std::string find_bin() {
  if (const char* selected = std::getenv("PGDBA_POSTGRES_BIN"); selected != nullptr && *selected != '\0')
    return selected;
  for (int major = kNewestMajor; major >= kOldestMajor; --major) {
    for (const char* prefix : {"/usr/lib/postgresql/", "/usr/pgsql-"}) {
      std::string directory = prefix + std::to_string(major) + "/bin";
      if (std::filesystem::exists(directory + "/postgres")) return directory;
    }
  }
  return "PostgreSQL is not installed, and PGDBA_POSTGRES_BIN is not set";
}

inline int major_of(const std::string& data_dir) {
  int major = 0;
  std::ifstream(data_dir + "/PG_VERSION") >> major;
  return major;
}

}  // namespace pgdba::test
