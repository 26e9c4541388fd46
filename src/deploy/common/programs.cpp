#include "deploy/common/programs.h"

#include <fmt/format.h>
#include <glob.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <set>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "net/process.h"
#include "os/files.h"
#include "os/packages.h"

namespace pgdba::deploy {

namespace {

constexpr const char* kNeeded[] = {"postgres", "initdb", "pg_basebackup", "pg_rewind", "pg_controldata"};

std::vector<std::string> expand(const char* pattern) {
  std::vector<std::string> out;
  glob_t found{};
  if (::glob(pattern, 0, nullptr, &found) == 0) {
    for (size_t i = 0; i < found.gl_pathc; ++i) out.emplace_back(found.gl_pathv[i]);
  }
  ::globfree(&found);
  return out;
}

std::vector<std::string> path_folders() {
  const char* path = std::getenv("PATH");
  return split(path ? path : "/usr/local/bin:/usr/bin:/bin", ':');
}

std::vector<std::string> missing_programs(const std::string& folder) {
  std::vector<std::string> out;
  for (const char* program : kNeeded) {
    if (::eaccess((folder + "/" + program).c_str(), X_OK) != 0) out.emplace_back(program);
  }
  return out;
}

Result<PostgresPrograms> look_at(const std::string& folder) {
  auto missing = missing_programs(folder);
  if (!missing.empty()) return fail(Errc::not_found, fmt::format("{} has no {}", folder, join(missing, ", ")));
  auto output = run_for_output({folder + "/postgres", "--version"}, kQuickProgram);  // "postgres (PostgreSQL) 15.13 (Debian …)"
  if (!output) return std::unexpected(output.error());
  auto words = split(trim(*output), ' ');
  if (words.size() < 3)
    return fail(Errc::invalid, fmt::format("{}/postgres --version returned unexpected output \"{}\"", folder, trim(*output)));
  PostgresPrograms out{folder, 0, words[2]};
  size_t digits = std::min(out.version.find_first_not_of("0123456789"), out.version.size());
  out.major = static_cast<int>(parse_int(out.version.substr(0, digits)).value_or(0));
  return out;
}

bool supported(const PostgresPrograms& found) {
  return found.major >= kOldestMajor && found.major <= kNewestMajor;
}

}  // namespace

Result<std::string> run_for_output(const std::vector<std::string>& argv, Duration patience, const Variables& variables) {
  net::ProcessSpec spec;
  spec.argv = argv;
  spec.env = variables;
  spec.own_group = false;  // Ctrl-C has to end it with us
  spec.capture_bytes = 8 * 1024 * 1024;
  // As root this is another user by now, who may not enter the caller's folder: PostgreSQL's programs complain about that.
  if (argv.front().starts_with('/') || argv.front().find('/') == std::string::npos) spec.cwd = "/";
  auto ran = net::run_process_blocking(spec, os::boot_now() + patience);
  if (!ran) return fail(ran.error().code == Errc::timeout ? Errc::timeout : Errc::invalid, ran.error().text);
  if (ran->status.success()) return std::move(ran->output);
  return fail(Errc::invalid, fmt::format("{} failed: {}", argv.front(), ran->output.empty() ? "no output" : trim(ran->output)));
}

Result<PostgresPrograms> find_postgres(const std::string& bin_dir) {
  if (!bin_dir.empty()) {
    auto found = look_at(os::absolute(bin_dir));
    if (!found) return std::unexpected(std::move(found.error()).context("--pg-bin-dir"));
    if (found->major < kOldestMajor) {
      return fail(Errc::invalid, fmt::format("{} is PostgreSQL {}; pgdba supports {} to {}", found->bin_dir, found->version,
                                             kOldestMajor, kNewestMajor));
    }
    return found;
  }
  std::vector<std::string> folders;
  for (const char* pattern :
       {"/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/local/pgsql/bin", "/usr/local/pgsql-*/bin",
        "/usr/lib64/pgsql*/bin", "/opt/homebrew/opt/postgresql*/bin", "/opt/pgsql*/bin"}) {
    for (std::string& folder : expand(pattern)) folders.push_back(std::move(folder));
  }
  for (const std::string& folder : path_folders()) {
    if (!folder.empty() && folder.front() == '/') folders.push_back(folder);
  }
  std::optional<PostgresPrograms> best;
  std::set<std::string> seen;
  std::vector<std::string> unsuitable;
  for (const std::string& folder : folders) {
    if (!seen.insert(folder).second || ::eaccess((folder + "/postgres").c_str(), X_OK) != 0) continue;
    auto found = look_at(folder);
    if (!found || !supported(*found)) {
      unsuitable.push_back(found ? fmt::format("{} (PostgreSQL {})", folder, found->version) : found.error().text);
      continue;
    }
    if (!best || found->major > best->major) best = *found;
  }
  if (best) return *best;
  std::string also = unsuitable.empty() ? "" : fmt::format(" Found, but not suitable: {}.", join(unsuitable, "; "));
  return fail(
      Errc::not_found,
      fmt::format("no PostgreSQL {} to {} found in /usr/lib/postgresql, /usr/pgsql-*, /usr/local/pgsql or PATH.{} "
                  "Install it ({}) or specify its location: pgdba up --pg-bin-dir DIR",
                  kOldestMajor, kNewestMajor, also, os::install_hint(os::Package::postgres)));
}

std::string packaged_bin_dir(const std::string& major) {
  const std::string debian = fmt::format("/usr/lib/postgresql/{}/bin", major);
  const std::string rpm = fmt::format("/usr/pgsql-{}/bin", major);
  return !os::target_exists(debian + "/postgres") && os::target_exists(rpm + "/postgres") ? rpm : debian;
}

std::optional<std::string> find_program(const std::string& name) {
  std::vector<std::string> folders = path_folders();
  for (const char* folder : {"/usr/bin", "/usr/local/bin", "/opt/homebrew/bin", "/opt/etcd"})
    folders.emplace_back(folder);
  for (const std::string& folder : folders) {
    std::string program = folder + "/" + name;
    if (!folder.empty() && folder.front() == '/' && ::eaccess(program.c_str(), X_OK) == 0) return program;
  }
  return std::nullopt;
}

Result<std::string> find_etcd() {
  if (auto found = find_program("etcd")) return *found;
  return fail(Errc::not_found, "no etcd found in PATH. Install it: " + os::install_hint(os::Package::etcd));
}

std::string etcd_version_of(const std::string& program) {
  if (program.empty()) return "";
  const std::string text = run_for_output({program, "--version"}, kQuickProgram, etcd_variables()).value_or("");
  constexpr std::string_view kBefore = "Version: ";  // "etcd Version: 3.4.23\n…"
  const size_t at = text.find(kBefore);
  return at == std::string::npos ? "" : text.substr(at + kBefore.size(), text.find('\n', at) - at - kBefore.size());
}

Result<void> check_etcd_is_supported(const std::string& program) {
  const std::string version = etcd_version_of(program);
  const auto parts = split(version, '.');
  if (parts.size() < 2 ||
      std::pair(parse_int(parts[0]).value_or(3), parse_int(parts[1]).value_or(4)) >= std::pair<int64_t, int64_t>(3, 4))
    return {};
  return fail(Errc::invalid, fmt::format("{} is etcd {}, and 3.4 or later is needed ({})", program, version,
                                         os::install_hint(os::Package::etcd)));
}

std::string machine_architecture() {
  utsname system{};
  return ::uname(&system) == 0 ? system.machine : "";
}

Variables etcd_variables(const std::string& architecture) {
  if (architecture != "aarch64") return {};
  return {{"ETCD_UNSUPPORTED_ARCH", "arm64"}};
}

std::optional<std::string> find_postgres_exporter() {
  const auto found = find_program("prometheus-postgres-exporter");
  return found ? found : find_program("postgres_exporter");
}

}  // namespace pgdba::deploy
