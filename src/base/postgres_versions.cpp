#include "base/postgres_versions.h"

#include <fmt/format.h>

#include <algorithm>

namespace pgdba {

const PgRelease* find_pg_release(int major) {
  const auto* found = std::ranges::find(kPgReleases, major, &PgRelease::major);
  return found == kPgReleases.end() ? nullptr : found;
}

std::string supported_pg_versions() {
  return fmt::format("{} to {}", kOldestMajor, kNewestMajor);
}

Result<void> check_known_pg_version(int major) {
  if (major <= kNewestMajor) return {};
  return fail(Errc::denied, fmt::format("PostgreSQL {} is newer than the versions that this pgdba supports ({}); "
                                        "update pgdba, or use a supported version",
                                        major, supported_pg_versions()));
}

std::string unknown_pg_version_warning(int major) {
  if (major <= kNewestMajor) return "";
  return fmt::format(
      "PostgreSQL {} is newer than the versions that this pgdba supports ({}), so failover and backups may not work "
      "correctly; update pgdba",
      major, supported_pg_versions());
}

}  // namespace pgdba
