#include "backup/pgbackrest_version.h"

#include <fmt/format.h>

#include <cstdint>
#include <optional>
#include <utility>

#include "base/text.h"
#include "os/packages.h"

namespace pgdba::backup {

namespace {

using PgBackRestVersion = std::pair<int64_t, int64_t>;

constexpr PgBackRestVersion kOldestPgBackRest{2, 39};  // added repo-bundle, which the generated settings enable
constexpr PgBackRestVersion kAllowsDottedBuckets{2, 58};
constexpr PgBackRestVersion kStopsAtInvalidPages{2, 60};

// "pgBackRest 2.60.0", "pgBackRest 2.61dev"
std::optional<PgBackRestVersion> parse_pgbackrest_version(std::string_view output) {
  constexpr std::string_view kName = "pgBackRest ";
  const size_t name = output.rfind(kName);
  if (name == std::string_view::npos) return std::nullopt;
  const auto parts = split(output.substr(name + kName.size()), '.');
  if (parts.size() < 2) return std::nullopt;
  const auto major = parse_int(parts[0]),
             minor = parse_int(parts[1].substr(0, parts[1].find_first_not_of("0123456789")));
  if (!major || !minor) return std::nullopt;
  return PgBackRestVersion(*major, *minor);
}

bool has_dotted_bucket(const wire::BackupPlan& plan) {
  if (!plan.in_s3()) return false;
  const std::string_view location = std::string_view(plan.repo).substr(plan.repo.find("//") + 2);
  return location.substr(0, location.find('/')).contains('.');
}

}  // namespace

std::string ask_pgbackrest_version(Runner& runner) {
  return runner.run({"pgbackrest", "version"}, 30s, {}, {}, Capture::standard_output).value_or("");
}

Result<void> check_pgbackrest_version(std::string_view version_output, const wire::BackupPlan& plan) {
  const auto version = parse_pgbackrest_version(version_output);
  if (!version) return {};
  const bool dotted = has_dotted_bucket(plan);
  const PgBackRestVersion needed = dotted ? kAllowsDottedBuckets : kOldestPgBackRest;
  if (*version >= needed) return {};
  return fail(Errc::denied, fmt::format("pgBackRest {}.{} is too old{}; install version {}.{} or later from {}",
                                        version->first, version->second, dotted ? " for a bucket name with dots" : "",
                                        needed.first, needed.second, pgbackrest_source()));
}

bool stops_at_invalid_pages(std::string_view version_output) {
  return parse_pgbackrest_version(version_output) >= kStopsAtInvalidPages;
}

std::string_view pgbackrest_source() {
  return os::Distribution::local().uses_rpm() ? "yum.postgresql.org" : "apt.postgresql.org";
}

}  // namespace pgdba::backup
