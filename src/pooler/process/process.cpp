#include "pooler/process/process.h"

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <fcntl.h>
#include <fmt/format.h>
#include <openssl/rand.h>
#include <optional>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>
#include <utility>

#include "base/base64.h"
#include "base/version.h"
#include "conf/pooler_rules.h"
#include "net/log.h"
#include "net/memory.h"
#include "os/clock.h"
#include "pooler/console/blockers.h"

namespace pgdba::pooler {

namespace {

constexpr std::chrono::seconds kLook = std::chrono::seconds(1);                // at auth_file
constexpr std::chrono::seconds kSettled = std::chrono::seconds(15);            // after the start
constexpr int64_t kLeastLogins = 100;                                          // connections that are not in yet
constexpr int64_t kSpareDescriptors = 10;                                      // beside clients and servers

std::vector<std::string> urls_of(const conf::Endpoints& endpoints) {
  std::vector<std::string> urls;
  for (const conf::Address& address : endpoints.addresses) {
    urls.push_back((endpoints.tls ? "https://" : "http://") + conf::format_address(address));
  }
  return urls;
}

}  // namespace

Process::Process(Arguments arguments, Loaded loaded, Inheritance inherited)
    : arguments_(std::move(arguments)),
      inherited_(std::move(inherited)),
      loaded_(std::make_shared<const Loaded>(std::move(loaded))),
      seed_(32, '\0'),
      resolver_(net::Resolver::system_lookup, os::boot_now_us) {}

Process::~Process() {
  predecessors_.release();
  end_watch();
  http_.reset();
  for (std::thread& thread : threads_) {
    if (thread.joinable()) thread.join();
  }
  resolver_.close();
  for (int fd : {wakeup_, signals_}) {
    if (fd >= 0) ::close(fd);
  }
}

std::shared_ptr<const Loaded> Process::loaded() const {
  std::lock_guard lock(mutex_);
  return loaded_;
}

int Process::die(const std::string& why) {
  if (inherited_.channel) (void)os::send_message(inherited_.channel, {"error", why});
  if (logging_) log::fatal("pooler", why);
  if (!logging_ || arguments_.quiet || arguments_.daemon) fmt::print(stderr, "pgdba pooler: {}\n", why);
  return 1;
}

int Process::run() {
  if (auto started = start(); !started) {
    for (auto& worker : workers_) worker->stop(std::string(kShutdown));
    return die(started.error().text);
  }
  auto next_look = Clock::now() + kLook;
  period_.began = Clock::now();
  std::optional<Clock::time_point> settled = Clock::now() + kSettled;
  while (!ending_.done) {
    const auto now = Clock::now();
    if (settled && now >= *settled) {
      settled.reset();
      net::forget_startup_pages();
    }
    if (now >= next_look) {
      next_look = now + kLook;
      check_auth_file();
    }
    if (now - period_.began >= loaded()->config.settings.stats_period && !period_.asking) {
      period_.asking = true;
      const double seconds = std::chrono::duration<double>(now - period_.began).count();
      period_.began = now;
      ask_totals([this, seconds](const Totals& totals) { say_stats(totals, seconds); });
    }
    if (shutting_down_ && now >= ending_.next_drain) {
      ending_.next_drain = now + kDrain;
      check_shutdown();
    }
    std::vector<pollfd> ready;
    for (const int fd : {signals_, wakeup_, control_.get(), successor_.get()}) ready.push_back({fd, POLLIN, 0});
    for (const int fd : predecessors_.descriptors()) ready.push_back({fd, POLLIN, 0});
    const auto until = shutting_down_ ? ending_.next_drain : awaited_.empty() ? next_look : now + kDrain;
    const auto wait = std::chrono::duration_cast<std::chrono::milliseconds>(until - now).count() + 1;
    if (::poll(ready.data(), ready.size(), static_cast<int>(std::max<int64_t>(0, wait))) < 0 && errno != EINTR) break;
    uint64_t count = 0;
    if ((ready[1].revents & POLLIN) != 0) [[maybe_unused]] const ssize_t got = ::read(wakeup_, &count, sizeof count);
    signalfd_siginfo signal{};
    while (!ending_.done && ::read(signals_, &signal, sizeof signal) == static_cast<ssize_t>(sizeof signal)) on_signal(static_cast<int>(signal.ssi_signo));
    std::vector<std::function<void()>> work;
    {
      std::lock_guard lock(mutex_);
      work.swap(posted_);
    }
    for (const auto& each : work) {
      if (!ending_.done) each();
    }
    if (!ending_.done) serve_other_processes();
  }
  return ending_.code;
}

// Everything up to "process up". What cannot be had is the error; what was made goes with this object.
Result<void> Process::start() {
  const std::shared_ptr<const Loaded> loaded = this->loaded();
  const conf::PoolerSettings& settings = loaded->config.settings;
  const std::string& user = arguments_.user.empty() ? settings.user : arguments_.user;
  if (::geteuid() == 0 && user.empty()) {
    return fail(Errc::invalid, "PgBouncer should not run as root: specify another user with -u USER, or `user = ` in " + arguments_.file);
  }
  if (arguments_.daemon) {
    if (settings.pidfile.empty()) return fail(Errc::invalid, "daemon needs pidfile configured");
    if (settings.logfile.empty() && !settings.syslog) return fail(Errc::invalid, "daemon needs logfile configured");
  }
  const bool replaces = static_cast<bool>(inherited_.channel);
  if (!settings.pidfile.empty() && !replaces) {
    if (auto free = PidFile::check(settings.pidfile); !free) return free;
  }
  if (arguments_.daemon && !replaces) {
    if (auto entered = background_.enter(); !entered) return entered;
  }
  // Before the first thread, which would get them else.
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number : {SIGHUP, SIGINT, SIGTERM, SIGQUIT, SIGUSR1, SIGUSR2}) sigaddset(&signals, number);
  ::pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  ::signal(SIGPIPE, SIG_IGN);
  signals_ = ::signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
  wakeup_ = ::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  file_limit_ = raise_file_limit();

  std::vector<std::string> warnings = loaded->warnings;
  if (auto opened = replaces ? inherit_listeners(settings) : listeners_.open(settings, warnings); !opened) {
    for (const std::string& warning : warnings) fmt::print(stderr, "pgdba pooler: {}\n", warning);
    return opened;
  }
  if (!user.empty()) {
    if (auto changed = become(user, ::geteuid() == 0 ? listeners_.unix_path() : ""); !changed) return changed;
  }
  if (::getuid() == 0 || ::geteuid() == 0) return fail(Errc::invalid, "PgBouncer should not run as root: user \"" + user + "\" is root, too");
  if (auto opened = open_log(); !opened) return opened;
  logging_ = true;
  if (!settings.pidfile.empty() && !replaces) {
    if (auto claimed = pid_file_.claim(settings.pidfile); !claimed) return claimed;
  }
  for (const std::string& warning : warnings) log::warning("pooler", "{}", warning);
  say_limits();

  if (settings.auth_seed_file.empty()) {
    RAND_bytes(reinterpret_cast<unsigned char*>(seed_.data()), static_cast<int>(seed_.size()));
    if (replaces) seed_ = base64_decode(inherited_.seed).value_or(seed_);
  } else {
    auto seed = load_seed(settings.auth_seed_file);
    if (!seed) return fail(seed.error().code, "auth_seed_file: " + seed.error().text);
    seed_ = std::move(*seed);
  }
  make_workers(loaded);
  if (auto serving = serve_http(replaces ? std::nullopt : settings.http_listen); !serving) return serving;
  if (auto watched = watch_cluster(); !watched) return watched;
  running_ = workers_.size();
  for (auto& worker : workers_) {
    threads_.emplace_back([this, worker = worker.get()] {
      worker->run();
      --running_;
      wake();
    });
  }
  open_control_socket();
  if (auto taken = replaces ? take_over_from_predecessor() : Result<void>(); !taken) return taken;
  say_up();
  return {};
}

// Their threads start later, so that each finds all of its colleagues.
void Process::make_workers(const std::shared_ptr<const Loaded>& loaded) {
  const conf::PoolerSettings& settings = loaded->config.settings;
  const auto count = static_cast<size_t>(std::max(1, settings.workers));
  limits_.configure(core_settings(settings));
  limit_logins();
  limits_.set_workers(count);
  resolver_.set_ttl(settings.dns_max_ttl, settings.dns_nxdomain_ttl);
  resolver_.on_change([this](const std::string& name, const std::vector<std::string>& addresses) {
    for (auto& worker : workers_) {
      worker->post([worker = worker.get(), name, addresses] { worker->retire_vanished(name, addresses); });
    }
  });
  for (size_t i = 0; i < count; ++i) {
    directories_.push_back(std::make_unique<ClientDirectory>(loaded, seed_, secrets_));
    workers_.push_back(std::make_unique<Worker>(*directories_.back(), limits_, resolver_, workers_, i));
    directories_.back()->attach(*workers_.back());
  }
  for (const Listeners::Socket& socket : listeners_.sockets()) {
    if (!inherited_.channel) workers_[socket.worker]->listen(socket.fd, socket.tcp, socket.shared);
    if (socket.worker == 0) log::info("pooler", "listening on {}", socket.text);
  }
  console_ = std::make_unique<Console>(workers_, limits_);
  for (auto& worker : workers_) {
    worker->use_console(console_.get());
    worker->use_process(this);
  }
}

// In place of what answered before.
Result<void> Process::serve_http(const std::optional<conf::Address>& address) {
  http_.reset();
  if (!address) return {};
  http_ = std::make_unique<HttpEndpoint>(*console_);
  if (auto listening = http_->start(*address); !listening) {
    http_.reset();
    return fail(listening.error().code, "http_listen: " + listening.error().text);
  }
  log::info("pooler", "http on {}", conf::format_address(*address));
  return {};
}

Result<void> Process::open_log() {
  const conf::PoolerSettings settings = loaded()->config.settings;
  log::Options options;
  const int verbose = settings.verbose + arguments_.verbose;
  options.level = verbose <= 0 ? log::Level::info : verbose == 1 ? log::Level::debug : log::Level::trace;
  options.pgbouncer = true;
  options.most_waiting = 65536;  // a line or two for each client
  options.to_stderr = !arguments_.quiet && !arguments_.daemon;
  options.path = settings.logfile;
  if (settings.syslog) {
    options.syslog_ident = settings.syslog_ident;
    options.syslog_facility = settings.syslog_facility;
  }
  options.background = true;
  return log::init(options);
}

// As PgBouncer counts: each pool of each user, full, and each client.
int64_t Process::most_descriptors() const {
  const std::shared_ptr<const Loaded> loaded = this->loaded();
  const conf::PoolerSettings& settings = loaded->config.settings;
  const int64_t users = std::max<int64_t>(1, static_cast<int64_t>(loaded->userlist.users.size()));
  int64_t most = int64_t{settings.max_client_conn} + kSpareDescriptors;
  for (const conf::DatabaseEntry& entry : loaded->config.databases) {
    const int64_t size = entry.pool_size.value_or(settings.default_pool_size);
    const int64_t limit = entry.max_db_connections.value_or(settings.max_db_connections);
    const int64_t full = entry.user ? size : size * users;
    most += limit > 0 ? std::min(full, limit) : full;
  }
  return most;
}

// Of connections that are not in: as many as may be, and at least a hundred, where descriptors are left for them.
void Process::limit_logins() {
  const int64_t left = static_cast<int64_t>(std::min<uint64_t>(file_limit_.soft, 1U << 30)) - most_descriptors();
  const int64_t most = loaded()->config.settings.max_client_conn;
  const int64_t wanted = most == 0 ? left : std::max(kLeastLogins, most);
  limits_.set_most_logins(static_cast<int>(left < kSpareDescriptors ? wanted : std::min(left, wanted)));
}

void Process::say_limits() const {
  const std::shared_ptr<const Loaded> loaded = this->loaded();
  const conf::PoolerSettings& settings = loaded->config.settings;
  const int64_t most = most_descriptors();
  log::info("pooler", "kernel file descriptor limit: {} (hard: {}); max_client_conn: {}, max expected fd use: {}", file_limit_.soft,
            file_limit_.hard, settings.max_client_conn, most);
  if (static_cast<uint64_t>(most) > file_limit_.soft) {
    log::warning("pooler", "the file descriptor limit may be too low: raise the limit (systemd: LimitNOFILE) or lower max_client_conn");
  }
}

void Process::say_up() {
  std::string version = version_text();
  version.resize(version.find('\n'));
  log::info("pooler", "process up: {} (pgdba {}), workers: {}", version, kVersion, workers_.size());
  background_.ready();
  notify_systemd("READY=1");
}

LeaderWatch::Published Process::published_settings(const Loaded& loaded) {
  return {drain_timeout(loaded.config), json_of(loaded.cluster_settings.report(loaded.config.settings))};
}

Result<void> Process::watch_cluster() {
  const conf::PoolerSettings settings = loaded()->config.settings;
  const auto news = [this, registers = settings.reads_cluster_keys()](const ClusterNews& now) {
    on_every_worker([now](Worker&, ClientDirectory& directory) { directory.apply(now); });
    if (now.known && !registers) follows_cluster_ = true;
  };
  if (!settings.reads_cluster_keys()) {
    if (settings.cluster_api.addresses.empty()) return {};
    watch_.api = std::make_unique<ApiWatch>(ApiWatch::Options{.endpoints = urls_of(settings.cluster_api), .ca_file = settings.cluster_dcs_ca_file}, news);
    if (auto started = watch_.api->start(); !started) return fail(started.error().code, "cluster_api: " + started.error().text);
  } else {
    LeaderWatch::Options options;
    options.endpoints = urls_of(settings.cluster_dcs);
    if (!settings.cluster_dcs_credentials.empty()) {
      auto login = load_dcs_login(settings.cluster_dcs_credentials);
      if (!login) return fail(login.error().code, "cluster_dcs_credentials: " + login.error().text);
      options.user = login->user;
      options.password = login->password;
    }
    options.agents = urls_of(settings.cluster_agents);
    const std::string setting = options.agents.empty() ? "cluster_dcs: " : "cluster_agents: ";
    if (!options.agents.empty()) {
      options.user = settings.auth_user;
      options.agent_password = [this, user = settings.auth_user] {
        const auto current = loaded();
        const Secret* password = current->userlist.find(user);
        return password != nullptr ? *password : Secret();
      };
      if (options.agent_password().empty()) return fail(Errc::invalid, setting + "set auth_user, and add its password to auth_file");
    }
    options.ca_file = settings.cluster_dcs_ca_file;
    options.cert_file = settings.cluster_dcs_cert_file;
    options.key_file = settings.cluster_dcs_key_file;
    options.scope = settings.cluster_scope;
    options.name_space = settings.cluster_namespace;
    options.registered = [this] { follows_cluster_ = true; };
    options.port = inherited_.channel || settings.so_reuseport || settings.listen_addr.names.empty() ? 0 : settings.listen_port;
    options.published = published_settings(*loaded());
    options.configure = std::bind_front(&Process::follow_cluster_settings, this);
    options.refuse = [this](const std::string& why) {
      post([this, why] {
        ending_.code = die(why);
        end("");
      });
    };
    options.find_blockers = std::bind_front(&Process::find_blockers, this);
    options.ask_contact = [this](ContactCheck check, const std::shared_ptr<ServerContact>& contact) {
      on_every_worker([check, contact](Worker& worker, ClientDirectory&) { check_server_contact(worker, check, *contact); });
    };
    watch_.dcs = std::make_unique<LeaderWatch>(std::move(options), news,
                                           [this](std::function<void(LeaderWatch::Load)> answer) { ask_load(std::move(answer)); });
    if (auto started = watch_.dcs->start(); !started) return fail(started.error().code, setting + started.error().text);
  }
  for (const auto& worker : workers_) {
    worker->on_suspicion([this] {
      std::lock_guard lock(watch_.mutex);
      if (watch_.dcs != nullptr) watch_.dcs->look();
      if (watch_.api != nullptr) watch_.api->look();
    });
  }
  return {};
}

// A worker may be suspicious while the watch ends.
void Process::end_watch() {
  std::unique_ptr<LeaderWatch> watch;
  std::unique_ptr<ApiWatch> api_watch;
  std::lock_guard lock(watch_.mutex);
  watch.swap(watch_.dcs);
  api_watch.swap(watch_.api);
}

// Adds up what all workers have in flight and in their queues.
void Process::ask_load(std::function<void(LeaderWatch::Load)> answer) {
  struct Sum {
    std::mutex mutex;
    LeaderWatch::Load load;
    size_t missing = 0;
  };
  auto sum = std::make_shared<Sum>();
  sum->missing = workers_.size();
  sum->load.clients = limits_.clients();
  on_every_worker([sum, answer = std::move(answer)](Worker& worker, ClientDirectory&) {
    const pool::Core::Load load = worker.core().load(pool::Route::primary);
    std::unique_lock lock(sum->mutex);
    sum->load.in_flight += load.assigned;
    sum->load.held += load.waiting;
    sum->load.waiting += load.waiting;
    for (auto route : {pool::Route::fixed, pool::Route::replica, pool::Route::any}) sum->load.waiting += worker.core().load(route).waiting;
    if (--sum->missing == 0) answer(sum->load);
  });
}

void Process::find_blockers(bool terminate, std::function<void(std::string)> answer) {
  struct Found {
    std::mutex mutex;
    std::vector<ConnFigures> clients;
    size_t missing = 0;
  };
  auto found = std::make_shared<Found>();
  found->missing = workers_.size();
  on_every_worker([found, terminate, answer = std::move(answer)](Worker& worker, ClientDirectory&) {
    const std::vector<ConnFigures> clients = clients_in_flight(worker);
    if (terminate) end_transactions_in_flight(worker.core());
    std::unique_lock lock(found->mutex);
    found->clients.insert(found->clients.end(), clients.begin(), clients.end());
    if (--found->missing == 0) answer(describe_clients(std::move(found->clients)));
  });
}

void Process::on_every_worker(const std::function<void(Worker&, ClientDirectory&)>& work) {
  for (size_t i = 0; i < workers_.size(); ++i) {
    workers_[i]->post([work, worker = workers_[i].get(), directory = directories_[i].get()] { work(*worker, *directory); });
  }
}

void Process::wake() {
  const uint64_t one = 1;
  [[maybe_unused]] const ssize_t written = ::write(wakeup_, &one, sizeof one);
}

void Process::post(std::function<void()> work) {
  {
    std::lock_guard lock(mutex_);
    posted_.push_back(std::move(work));
  }
  wake();
}

}  // namespace pgdba::pooler
