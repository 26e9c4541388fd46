// A temporary PostgreSQL server on a restored data directory. It completes recovery, runs queries, and is stopped by
// the destructor. It listens only on a socket in a private directory, and archives nothing. It also does not fsync: a
// caller that keeps the data does that once, at the end.
//
// It runs with the settings in the backup's pg_control, and preloads the backup's libraries without starting their
// background workers, which could act on the outside world. If it cannot start with the libraries, it starts without.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "backup/runner.h"
#include "net/pq.h"
#include "net/process.h"
#include "pg/server/program_names.h"

namespace pgdba::backup {

class PrivateServer {
 public:
  // `socket_dir` must be short enough for a socket path. It is created here and removed by the destructor.
  PrivateServer(Runner& runner, std::string bin_dir, std::string data_dir, std::string socket_dir,
                std::string superuser);
  ~PrivateServer();
  PrivateServer(const PrivateServer&) = delete;
  PrivateServer& operator=(const PrivateServer&) = delete;

  // Before start(): libraries that the cluster may have added since the backup.
  void also_preload(std::string libraries) { more_libraries_ = std::move(libraries); }

  // Waits until the server has reached its recovery target and accepts connections. invalid: it did not; the error
  // contains PostgreSQL's message.
  Result<void> start(Duration timeout);
  // In place of start(): as a standby with these settings, which ends by itself at their recovery target. It does not
  // wait for a primary, and it fails as soon as `stalled` returns true.
  using Settings = std::vector<std::pair<std::string_view, std::string>>;
  Result<void> replay(Settings settings, const std::function<bool()>& stalled);
  Result<net::Rows> ask(const std::string& sql, Duration timeout = 30s);
  Result<void> stop();  // as a shutdown that leaves nothing to recover

  // The time of the last replayed transaction according to the log; nullopt if there was none.
  [[nodiscard]] std::optional<WallTime> last_transaction() const;
  [[nodiscard]] bool has_libraries() const { return has_libraries_; }  // configured, even if they were left out
  // Why the libraries were left out; empty if they were not.
  [[nodiscard]] const std::string& preload_error() const { return preload_error_; }
  // False after a failed start(): PostgreSQL rejected its settings or lacked resources, and did not read the data.
  [[nodiscard]] bool was_launched() const { return launched_; }
  // The end of the server's log. The SQLSTATE precedes the severity: "XX001 ERROR:  invalid page".
  [[nodiscard]] std::string server_log() const { return process_ ? process_->output() : std::string(); }
  [[nodiscard]] const std::string& socket_dir() const { return socket_dir_; }
  [[nodiscard]] std::string program(const std::string& name) const { return pg::program_path(bin_dir_, name); }

 private:
  [[nodiscard]] std::vector<std::string> command(const Settings& more) const;
  Result<void> launch(const Settings& more);
  Result<void> spawn(const Settings& settings);  // returns when the postmaster has created its socket
  Result<void> wait_ready(BootTime deadline);

  Runner& runner_;
  std::string bin_dir_, data_dir_, socket_dir_, superuser_;
  std::string more_libraries_, preload_error_;
  std::string database_ = "postgres";
  bool launched_ = false, has_libraries_ = false;
  std::unique_ptr<net::Process> process_;
};

// A restored data directory as a server that pgdba has never seen: marks of the cluster that it came from are gone, the
// settings that came with it count again, and nothing in it names a place to archive to.
Result<void> make_ownerless(const std::string& data_dir);

}  // namespace pgdba::backup
