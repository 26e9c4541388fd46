// Finds PostgreSQL's and etcd's programs on this machine. Runs nothing but `--version`.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/error.h"
#include "base/time.h"

namespace pgdba::deploy {

struct PostgresPrograms {
  std::string bin_dir;
  int major = 0;
  std::string version;  // "15.13"
};

// `bin_dir` empty: the newest supported major version in Debian's, PGDG's, Homebrew's and the
// customary folders and in PATH. An error names where it looked and what to install or pass.
// A given `bin_dir` may have a newer version than pgdba knows: see check_known_pg_version().
Result<PostgresPrograms> find_postgres(const std::string& bin_dir);
// The directory of this major version in PGDG's RPM layout if only that is installed, otherwise in Debian's.
std::string packaged_bin_dir(const std::string& major);
Result<std::string> find_etcd();  // its path
std::string etcd_version_of(const std::string& program);  // empty: unknown
// Fails if etcd is older than 3.4, which introduced learners. An unreadable version is accepted.
Result<void> check_etcd_is_supported(const std::string& program);

using Variables = std::vector<std::pair<std::string, std::string>>;
std::string machine_architecture();  // as `uname -m` prints it
// The environment that etcd needs: version 3.4 refuses to run on ARM64 without it.
Variables etcd_variables(const std::string& architecture = machine_architecture());

// Accepts Debian's name of the program and that of its authors.
std::optional<std::string> find_postgres_exporter();
// In PATH and the customary folders.
std::optional<std::string> find_program(const std::string& name);

inline constexpr Duration kQuickProgram = 30s;                       // it only prints what it knows
inline constexpr Duration kSlowProgram = std::chrono::minutes(15);  // systemctl may wait ten minutes for an agent to stop

// Output of a short-lived program (at most 8 MiB), or Errc::invalid with what it said. After `patience` it is killed: Errc::timeout.
Result<std::string> run_for_output(const std::vector<std::string>& argv, Duration patience = kSlowProgram,
                                   const Variables& variables = {});

}  // namespace pgdba::deploy
