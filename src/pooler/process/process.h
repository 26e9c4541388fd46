// The process around the workers: start, signals, reload, statistics, end.
//
// run() is the life of the process, on the main thread: it binds, gives up root, goes into the background, starts workers
// and the leader watch, then waits for signals and for what falls due. Other threads reach it through ProcessControl.
// Invariants: the configuration in force is whole: a reload with a mistake changes nothing; directories see it on their own
// worker's thread only. Once a shutdown has begun no client comes in and it is not taken back.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "net/resolver.h"
#include "pooler/auth/directory.h"
#include "pooler/auth/secrets.h"
#include "pooler/cluster/api_watch.h"
#include "pooler/cluster/leader_watch.h"
#include "pooler/config/arguments.h"
#include "pooler/config/config.h"
#include "pooler/console/console.h"
#include "pooler/console/http.h"
#include "pooler/process/daemon.h"
#include "pooler/process/handover.h"
#include "pooler/process/listeners.h"
#include "pooler/process/process_control.h"
#include "pooler/workers/limits.h"
#include "pooler/workers/worker.h"

namespace pgdba::pooler {

inline constexpr std::string_view kShutdown = "server shutting down";  // what clients are told

class Process : public ProcessControl {
 public:
  Process(Arguments arguments, Loaded loaded, Inheritance inherited = {});
  ~Process() override;

  int run();  // the exit code

  // ProcessControl, from any thread
  Result<void> reload() override;
  void shutdown(ShutdownMode mode) override;
  Result<std::string> set(std::string_view key, std::string_view value) override;
  [[nodiscard]] bool shutting_down() const override { return shutting_down_; }
  void forward(std::vector<std::string> words, std::function<void(bool)> done) override;
  [[nodiscard]] bool has_predecessors() const override { return has_predecessors_; }

  // For the console: what is in force now.
  [[nodiscard]] std::shared_ptr<const Loaded> loaded() const;

 private:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::milliseconds kDrain{100};  // between looks at who is left
  // Over all workers.
  struct Totals {
    pool::Stats stats;
    int lent = 0;
  };
  struct Ending {
    ShutdownMode mode = ShutdownMode::now;
    Clock::time_point next_drain;  // when it is looked who is left; the answers to it wake us, too
    bool done = false;
    int code = 0;  // that run() returns
  };
  // The log tells what was counted since the period began.
  struct StatsPeriod {
    Clock::time_point began;
    pool::Stats before;
    bool asking = false;  // totals are on their way
  };
  // Workers ask for a look from their own threads, while the main thread may end the watch.
  struct ClusterWatch {
    std::mutex mutex;
    std::unique_ptr<LeaderWatch> dcs;
    std::unique_ptr<ApiWatch> api;
  };

  static LeaderWatch::Published published_settings(const Loaded& loaded);
  Result<void> start();
  void make_workers(const std::shared_ptr<const Loaded>& loaded);
  Result<void> open_log();
  Result<void> serve_http(const std::optional<conf::Address>& address);
  Result<void> watch_cluster();
  void end_watch();
  void ask_load(std::function<void(LeaderWatch::Load)> answer);
  void find_blockers(bool terminate, std::function<void(std::string)> answer);
  [[nodiscard]] int64_t most_descriptors() const;
  void limit_logins();
  void say_limits() const;
  void say_up();
  Result<void> apply(Loaded fresh);
  void follow_cluster_settings(const std::string& config_json);
  void on_signal(int number);
  void pause(bool paused);
  void begin_shutdown(ShutdownMode mode);
  void check_shutdown();
  void end(const std::string& why);
  void check_auth_file();
  void say_stats(const Totals& now, double seconds);
  void ask_totals(std::function<void(Totals)> answer);
  void on_every_worker(const std::function<void(Worker&, ClientDirectory&)>& work);
  void post(std::function<void()> work);  // to the main thread
  void wake();
  int die(const std::string& why);

  // process_handover.cpp
  bool holds_on_all_workers(const std::function<bool(Worker&)>& condition);  // blocks
  void open_control_socket();
  void serve_restart_request();
  Result<void> start_successor(const os::Fd& executable);
  Result<void> send_inheritance(const os::Fd& channel);
  Result<void> switch_to_successor(const os::Fd& channel, const os::ProcessId& successor);
  Result<void> inherit_listeners(const conf::PoolerSettings& settings);
  Result<void> take_over_from_predecessor();
  // process_drain.cpp
  static void adjust_for_drain(conf::PoolerConfig& config);
  void begin_drain();
  void serve_other_processes();
  bool run_forwarded(const os::ControlMessage& message);  // false: not complete yet

  const Arguments arguments_;
  Inheritance inherited_;
  mutable std::mutex mutex_;  // of loaded_ and posted_
  std::mutex reloading_;      // one change of the configuration at a time
  std::shared_ptr<const Loaded> loaded_;
  std::vector<std::function<void()>> posted_;
  std::atomic<bool> shutting_down_ = false;
  Ending ending_;
  bool paused_ = false;
  bool logging_ = false;   // the log is open: errors go there
  std::string seed_;
  int wakeup_ = -1;
  int signals_ = -1;
  Background background_;
  PidFile pid_file_;
  Listeners listeners_;
  FileLimit file_limit_;
  FileMark auth_failed_;   // the auth_file that could not be read
  Limits limits_;
  SecretCache secrets_;
  net::Resolver resolver_;
  std::vector<std::unique_ptr<ClientDirectory>> directories_;
  std::vector<std::unique_ptr<Worker>> workers_;
  std::unique_ptr<Console> console_;
  std::unique_ptr<HttpEndpoint> http_;
  ClusterWatch watch_;
  std::vector<std::thread> threads_;
  std::atomic<size_t> running_ = 0;
  StatsPeriod period_;
  os::Fd control_, successor_;
  std::atomic<bool> follows_cluster_ = false, draining_ = false, has_predecessors_ = false;
  std::vector<os::ControlMessage> awaited_;
  Predecessors predecessors_;
};

}  // namespace pgdba::pooler
