// Runs programs as the cluster's user, regardless of the calling user, and waits for them.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "net/loop.h"
#include "net/pq.h"
#include "os/identity.h"

namespace pgdba::backup {

inline constexpr Duration kQuestion = 2min;     // a repository may be on a slow disk
inline constexpr Duration kLongWork = 7 * 24h;  // what reads or writes the whole database

struct TimeLimits {
  template <class Rep, class Period>
  // NOLINTNEXTLINE(google-explicit-constructor): most callers pass only a duration
  constexpr TimeLimits(std::chrono::duration<Rep, Period> whole, std::optional<Duration> inactive = std::nullopt)
      : total(whole), idle(inactive) {}

  Duration total;
  std::optional<Duration> idle;  // for which the program and its children neither run nor wait for a disk
};
// pgBackRest itself reports a repository that has been silent for a minute.
inline constexpr TimeLimits kRestoreLimits{kLongWork, 90s};

// What Runner::run() returns after a success. Output that is parsed must not contain the warnings of stderr.
enum class Capture : uint8_t { all, standard_output };

class Runner {
 public:
  Runner(net::Loop& loop, os::Identity identity) : loop_(loop), identity_(std::move(identity)) {}

  // Everything that it printed; invalid with what it said if it failed. `progress` gets the output so far, twice a
  // second and after a failure. A PGOPTIONS in `environment` is appended to the default one.
  using Progress = std::function<void(const std::string&)>;
  Result<std::string> run(std::vector<std::string> argv, TimeLimits limits,
                          std::vector<std::pair<std::string, std::string>> environment = {},
                          const Progress& progress = {}, Capture capture = Capture::all);
  Result<net::Rows> ask(net::PgTarget server, std::string sql, Duration timeout = 30s);  // on a connection of its own

  // Programs and sessions ignore the limits that are set for the server, a role or a database. Some of these settings
  // exist only in newer versions, so they are overridden only after this call.
  void set_postgres_major(int major) { postgres_major_ = major; }
  // From now on, chmod() succeeds in the programs without an effect.
  void ignore_mode_changes() { ignores_mode_changes_ = true; }

  [[nodiscard]] net::Loop& loop() const { return loop_; }
  [[nodiscard]] const os::Identity& identity() const { return identity_; }

 private:
  net::Loop& loop_;
  os::Identity identity_;
  int postgres_major_ = 0;
  bool ignores_mode_changes_ = false;
};

// The errors and hints of a failed pgbackrest without their numbers, otherwise the end of its output.
std::string problem_in(std::string_view output);

// Prints a progress message.
using Say = std::function<void(const std::string&)>;
// Prints "43 % copied" a few times while pgbackrest runs.
Runner::Progress say_percent(Say say, std::string what);

}  // namespace pgdba::backup
