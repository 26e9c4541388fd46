// What happens to a running process: signals, reload, SET, statistics, shutdown.
#include <algorithm>
#include <csignal>
#include <fmt/format.h>
#include <thread>
#include <time.h>
#include <unistd.h>
#include <utility>

#include "conf/pooler_checks.h"
#include "net/log.h"
#include "net/notify.h"
#include "pooler/process/process.h"

namespace pgdba::pooler {

namespace {

constexpr std::chrono::seconds kEnd = std::chrono::seconds(2);  // for workers to say goodbye

}  // namespace

void Process::on_signal(int number) {
  const char* name = number == SIGINT ? "SIGINT" : "SIGTERM";
  switch (number) {
    case SIGHUP: {
      log::info("pooler", "got SIGHUP, re-reading config");
      const net::ReloadNotice notice;
      (void)reload();  // what is wrong is in the log
      return;
    }
    case SIGINT:
    case SIGTERM:
      // systemd signals every process of the unit, and the current process forwards its shutdown as well.
      if (shutting_down_ && draining_) return;
      if (shutting_down_) {
        log::info("pooler", "got {} while shutting down, fast exit", name);
        return end("");
      }
      if (number == SIGTERM) {
        log::info("pooler", "got SIGTERM, shutting down, waiting for all clients disconnect");
        return begin_shutdown(ShutdownMode::wait_for_clients);
      }
      log::info("pooler", "got SIGINT, shutting down, waiting for all servers connections to be released");
      return begin_shutdown(ShutdownMode::wait_for_servers);
    case SIGQUIT: log::info("pooler", "got SIGQUIT, fast exit"); return end("");
    case SIGUSR1:
      if (paused_) {
        log::info("pooler", "got SIGUSR1, but already paused/suspended");
      } else {
        log::info("pooler", "got SIGUSR1, pausing all activity");
        pause(true);
        forward({"PAUSE"}, {});
      }
      return;
    case SIGUSR2:
      if (shutting_down_) {
        log::info("pooler", "got SIGUSR2 while shutting down, ignoring");
      } else if (!paused_) {
        log::info("pooler", "got SIGUSR2, but not paused/suspended");
      } else {
        log::info("pooler", "got SIGUSR2, continuing from PAUSE");
        pause(false);
        forward({"RESUME"}, {});
      }
      return;
    default: return;
  }
}

void Process::pause(bool paused) {
  paused_ = paused;
  on_every_worker([paused](Worker& worker, ClientDirectory&) { worker.core().pause_all(paused); });
}

void Process::shutdown(ShutdownMode mode) {
  post([this, mode] {
    if (shutting_down_ || mode == ShutdownMode::now) end("");
    else begin_shutdown(mode);
  });
}

void Process::begin_shutdown(ShutdownMode mode) {
  if (!draining_) notify_systemd("STOPPING=1");
  ending_.mode = mode;
  shutting_down_ = true;
  limits_.close(std::string(kShutdown));
  on_every_worker([](Worker& worker, ClientDirectory&) { worker.stop_listening_tcp(); });
  if (mode == ShutdownMode::wait_for_servers) {
    pause(true);
    forward({"SHUTDOWN"}, {});
  }
  ending_.next_drain = Clock::now() + kDrain;  // who gave the order has its answer before others hear of it
}

void Process::check_shutdown() {
  if (ending_.done) return;
  if (ending_.mode == ShutdownMode::wait_for_clients) {
    if (limits_.nobody_is_in() && limits_.orphans == 0 && predecessors_.empty()) end("client connections dropped, exiting");
    return;
  }
  // Who waits for a server would wait for ever.
  on_every_worker([](Worker& worker, ClientDirectory&) { worker.core().close_waiting({.text = kShutdown}); });
  ask_totals([this](const Totals& totals) {
    if (totals.lent == 0 && limits_.orphans == 0 && predecessors_.empty()) end("server connections dropped, exiting");
  });
}

// Clients are told and workers end. A worker that does not is not waited for.
void Process::end(const std::string& why) {
  if (ending_.done) return;
  if (!why.empty()) log::info("pooler", "{}", why);
  ending_.done = true;
  shutting_down_ = true;
  for (auto& worker : workers_) worker->stop(std::string(kShutdown));
  const auto until = Clock::now() + kEnd;
  while (running_ != 0 && Clock::now() < until) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  if (running_ == 0) return;
  log::error("pooler", "a worker did not exit");
  log::flush();
  if (!listeners_.unix_path().empty()) ::unlink(listeners_.unix_path().c_str());
  if (const std::string& path = loaded()->config.settings.pidfile; !path.empty() && !draining_) ::unlink(path.c_str());
  ::_exit(0);
}

Result<void> Process::reload() {
  forward({"RELOAD"}, {});
  std::lock_guard reloading(reloading_);
  const std::shared_ptr<const Loaded> running = loaded();
  // Whoever rotates the log wants a new file even when there is a mistake in ours.
  if (auto opened = open_log(); !opened) log::error("pooler", "{}; keeping the current log destination", opened.error().text);
  auto fresh = load_config(running->config.settings.conffile, running.get());
  if (!fresh) {
    for (const std::string& error : fresh.error().errors) log::error("pooler", "{}", error);
    log::error("pooler", "config file loading failed; keeping the old configuration");
    return fail(Errc::invalid, fresh.error().errors.front());
  }
  for (const std::string& warning : fresh->warnings) log::warning("pooler", "{}", warning);
  const conf::PoolerSettings& wanted = fresh->config.settings;
  for (const conf::SettingRow& row : conf::setting_rows()) {
    if (row.reloadable || row.write(wanted) == row.write(running->config.settings)) continue;
    auto at = fresh->config.set_at.find(std::string(row.name));  // none: it was taken out
    log::warning("pooler", "{} cannot change while running; the new value takes effect after a restart ({})", row.name,
                 at == fresh->config.set_at.end() ? wanted.conffile : at->second);
  }
  fresh->config.settings = conf::reloaded_settings(running->config.settings, wanted);
  const std::string tls_problem = std::exchange(fresh->tls_problem, {});
  (void)apply(std::move(*fresh));
  if (tls_problem.empty()) return {};
  log::error("pooler", "TLS configuration could not be reloaded, keeping old configuration: {}", tls_problem);
  return fail(Errc::invalid, tls_problem);
}

Result<std::string> Process::set(std::string_view key, std::string_view value) {
  std::lock_guard reloading(reloading_);
  const std::shared_ptr<const Loaded> running = loaded();
  Loaded fresh = *running;
  if (auto changed = conf::set_setting(fresh.config.settings, key, value); !changed) return std::unexpected(changed.error());
  fresh.config.set_at.insert_or_assign(std::string(key), "SET");
  fresh.cluster_settings.set_locally(std::string(key));
  if (key.starts_with("auth_")) {
    if (std::vector<std::string> errors = load_auth_files(fresh); !errors.empty()) return fail(Errc::invalid, errors.front());
  }
  std::string notice;
  const bool of_tls = key.find("_tls") != std::string_view::npos;
  const std::vector<conf::Contradiction> known = conf::check_pooler(running->config);
  for (const conf::Contradiction& found : conf::check_pooler(fresh.config)) {
    if (std::ranges::count(known, found.sentence, &conf::Contradiction::sentence) != 0) continue;
    if (found.fatal && found.entry.empty() && !of_tls) return fail(Errc::invalid, found.sentence);
    notice = found.sentence;
  }
  if (of_tls) {
    // A certificate and its key can only be named one after the other: what does not fit yet waits for the next SET.
    if (auto tls = load_tls(fresh.config.settings)) fresh.tls = std::move(*tls);
    else notice = "TLS settings could not be applied, still using old configuration: " + tls.error().text;
  }
  if (auto applied = apply(std::move(fresh)); !applied) {
    (void)apply(*running);
    return std::unexpected(applied.error());
  }
  forward({"SET", std::string(key), std::string(value)}, {});
  return notice;
}

// Runs on the watch's thread, before the workers receive the cluster's state and admit the first clients.
void Process::follow_cluster_settings(const std::string& config_json) {
  ClusterSettings::Values values = wire::pooler_section(config_json);
  if (values == loaded()->cluster_settings.values()) return;
  const std::lock_guard reloading(reloading_);
  Loaded fresh = *loaded();
  for (const std::string& warning : fresh.cluster_settings.apply(std::move(values), fresh.config)) log::warning("pooler", "{}", warning);
  log::info("pooler", "applying the cluster's pooler settings");
  (void)apply(std::move(fresh));
}

// The new configuration is in force. Called with reloading_ held. Fails if the log or http_listen cannot be opened, which is
// logged; everything else is applied.
Result<void> Process::apply(Loaded fresh) {
  Result<void> result;
  const std::shared_ptr<const Loaded> running = loaded();
  if (draining_) adjust_for_drain(fresh.config);
  fresh.number = running->number + 1;
  auto shared = std::make_shared<const Loaded>(std::move(fresh));
  {
    std::lock_guard lock(mutex_);
    loaded_ = shared;
  }
  const conf::PoolerSettings& settings = shared->config.settings;
  if (settings.logfile != running->config.settings.logfile || settings.verbose != running->config.settings.verbose ||
      settings.syslog != running->config.settings.syslog || settings.syslog_ident != running->config.settings.syslog_ident ||
      settings.syslog_facility != running->config.settings.syslog_facility) {
    if (result = open_log(); !result) log::error("pooler", "{}; keeping the current log destination", result.error().text);
  }
  if (!shutting_down_ && !draining_) listeners_.set_defer_accept(settings.tcp_defer_accept);
  if (settings.http_listen != running->config.settings.http_listen) {
    if (auto serving = serve_http(settings.http_listen); !serving) {
      log::error("pooler", "{}", serving.error().text);
      result = serving;
    }
  }
  limits_.configure(core_settings(settings));
  limit_logins();
  resolver_.set_ttl(settings.dns_max_ttl, settings.dns_nxdomain_ttl);
  {
    std::lock_guard watching(watch_.mutex);
    if (watch_.dcs != nullptr) watch_.dcs->publish(published_settings(*shared));
  }
  on_every_worker([shared](Worker& worker, ClientDirectory& directory) {
    directory.reload(shared);
    // Whatever made a connection fail may be mended by this: nobody waits for server_login_retry.
    for (const auto& pool : worker.core().pools()) {
      pool->failure.reset();
      pool->logged_failures.clear();
    }
  });
  return result;
}

// Passwords change without a RELOAD, too.
void Process::check_auth_file() {
  std::unique_lock reloading(reloading_, std::try_to_lock);
  if (!reloading) return;
  const std::shared_ptr<const Loaded> running = loaded();
  const FileMark mark = mark_of(running->config.settings.auth_file);
  running->rotating.acknowledge();
  if (mark == FileMark{} || (mark == running->auth_mark && !running->rotating.outdated()) || mark == auth_failed_) return;
  Loaded fresh = *running;
  if (std::vector<std::string> errors = load_userlist(fresh); !errors.empty()) {
    for (const std::string& error : errors) log::error("pooler", "{}; keeping the old user list", error);
    auth_failed_ = mark;
    return;
  }
  for (const std::string& problem : fresh.userlist.errors) log::warning("pooler", "{}", problem);
  log::info("pooler", "auth_file has changed and was reloaded");
  (void)apply(std::move(fresh));
}

void Process::ask_totals(std::function<void(Totals)> answer) {
  struct Sum {
    std::mutex mutex;
    Totals totals;
    size_t missing = 0;
  };
  auto sum = std::make_shared<Sum>();
  sum->missing = workers_.size();
  on_every_worker([this, sum, answer = std::move(answer)](Worker& worker, ClientDirectory&) {
    std::lock_guard lock(sum->mutex);
    for (const auto& pool : worker.core().pools()) {
      pool::Stats& to = sum->totals.stats;
      const pool::Stats& from = pool->stats;
      for (const auto field : {&pool::Stats::transactions, &pool::Stats::queries, &pool::Stats::received, &pool::Stats::sent,
                               &pool::Stats::transaction_us, &pool::Stats::query_us, &pool::Stats::wait_us, &pool::Stats::client_parses,
                               &pool::Stats::server_parses, &pool::Stats::binds}) {
        to.*field += from.*field;
      }
      sum->totals.lent += static_cast<int>(pool->assigned.size() + pool->busy.size());
    }
    if (--sum->missing == 0) {
      post([answer, totals = sum->totals] { answer(totals); });
    }
  });
}

void Process::say_stats(const Totals& now, double seconds) {
  period_.asking = false;
  const pool::Stats before = std::exchange(period_.before, now.stats);
  const auto grown = [&](uint64_t pool::Stats::* field) { return now.stats.*field > before.*field ? now.stats.*field - before.*field : 0; };
  const auto rate = [&](uint64_t pool::Stats::* field) { return static_cast<uint64_t>(static_cast<double>(grown(field)) / std::max(0.001, seconds)); };
  const auto mean = [&](uint64_t pool::Stats::* sum, uint64_t pool::Stats::* count) { return grown(count) == 0 ? 0 : grown(sum) / grown(count); };
  const std::string line = fmt::format(
      "stats: {} xacts/s, {} queries/s, {} client parses/s, {} server parses/s, {} binds/s, in {} B/s, out {} B/s, xact {} us, query {} us, wait {} us",
      rate(&pool::Stats::transactions), rate(&pool::Stats::queries), rate(&pool::Stats::client_parses), rate(&pool::Stats::server_parses),
      rate(&pool::Stats::binds), rate(&pool::Stats::received), rate(&pool::Stats::sent),
      mean(&pool::Stats::transaction_us, &pool::Stats::transactions), mean(&pool::Stats::query_us, &pool::Stats::queries), rate(&pool::Stats::wait_us));
  if (loaded()->config.settings.log_stats) log::info("pooler", "{}", line);
  if (!draining_) notify_systemd("STATUS=" + line);
}

}  // namespace pgdba::pooler
