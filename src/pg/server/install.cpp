#include "pg/server/install.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <set>
#include <vector>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "net/log.h"
#include "net/process.h"
#include "os/durable.h"
#include "pg/server/program_names.h"

namespace pgdba::pg {

namespace {

constexpr Duration kTellsVersion = 30s;  // it takes milliseconds, unless its disk hangs

// "postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)" -> 150018; "18beta1" -> 180000.
std::optional<int> parse_version(std::string_view text) {
  auto at = text.find("PostgreSQL) ");
  if (at == std::string_view::npos) return std::nullopt;
  text.remove_prefix(at + 12);
  int number[2] = {0, 0};
  int which = 0;
  bool any = false;
  for (char c : text) {
    if (c >= '0' && c <= '9') {
      number[which] = number[which] * 10 + (c - '0');
      any = true;
    } else if (c == '.' && which == 0) {
      which = 1;
    } else {
      break;
    }
  }
  if (!any) return std::nullopt;
  return number[0] * 10000 + number[1];
}

std::optional<int> version_of(const std::string& bin_dir) {
  std::string program = program_path(bin_dir, "postgres");
  if (::access(program.c_str(), X_OK) != 0) return std::nullopt;
  net::ProcessSpec spec;
  spec.argv = {program, "--version"};
  spec.own_group = false;  // Ctrl-C has to end it with us
  auto ran = net::run_process_blocking(spec, os::boot_now() + kTellsVersion);
  const std::optional<int> version = ran ? parse_version(ran->output) : std::nullopt;
  // Only the program can tell why it does not run, a missing library for one.
  if (!version) log::warning("postgres", "{} --version: {}", program, trim(ran ? ran->output : ran.error().text));
  return version;
}

std::vector<std::string> places(int major) {
  std::vector<std::string> out;
  for (int version = major != 0 ? major : kNewestMajor; version >= std::max(major, kOldestMajor); --version) {
    out.push_back(fmt::format("/usr/lib/postgresql/{}/bin", version));
    out.push_back(fmt::format("/usr/pgsql-{}/bin", version));
  }
  if (const char* path = std::getenv("PATH")) {
    for (std::string& folder : split(path, ':')) {
      if (folder.starts_with('/')) out.push_back(std::move(folder));
    }
  }
  return out;
}

}  // namespace

std::string Install::program(std::string_view name) const {
  return program_path(bin_dir, name);
}

int data_dir_major(const std::string& data_dir) {
  auto text = os::read_data_file(data_dir + "/PG_VERSION", 64);
  if (!text) return 0;
  return static_cast<int>(parse_int(trim(*text)).value_or(0));
}

Result<Install> find_install(const std::string& bin_dir, int major) {
  auto usable = [&](int version) { return version / 10000 >= kOldestMajor && (major == 0 || version / 10000 == major); };
  if (!bin_dir.empty()) {
    auto version = version_of(bin_dir);
    if (!version) return fail(Errc::not_found, fmt::format("there is no PostgreSQL server in {}", bin_dir));
    if (!usable(*version)) {
      return fail(Errc::invalid, major != 0
                                     ? fmt::format("{} has PostgreSQL {}, but the data directory is of version {}",
                                                   bin_dir, *version / 10000, major)
                                     : fmt::format("{} has PostgreSQL {}; version {} or later is needed", bin_dir,
                                                   *version / 10000, kOldestMajor));
    }
    return Install{bin_dir, *version};
  }
  std::vector<std::string> looked = places(major);
  for (const std::string& place : looked) {
    if (auto version = version_of(place); version && usable(*version)) return Install{place, *version};
  }
  return fail(Errc::not_found, fmt::format("no PostgreSQL {} found in {}",
                                           major != 0 ? std::to_string(major) : supported_pg_versions(), join(looked, ", ")));
}

}  // namespace pgdba::pg
