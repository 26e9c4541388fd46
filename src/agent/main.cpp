#include "agent/main.h"

#include <fmt/format.h>
#include <malloc.h>
#include <sys/stat.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <random>

#include "agent/agent.h"
#include "agent/config_commands.h"
#include "agent/other_scope.h"
#include "agent/replacement.h"
#include "agent/startup.h"
#include "agent/stored_format.h"
#include "base/version.h"
#include "dcs/etcd.h"
#include "net/log.h"
#include "net/memory.h"
#include "net/notify.h"
#include "net/pq.h"
#include "pg/conninfo.h"
#include "pg/layout.h"
#include "pg/server/program_names.h"
#include "wire/keys.h"

namespace pgdba::agent {

namespace {

constexpr const char* kUsage =
    "Usage: pgdba agent [FILE] [--validate-config [-p] [-i] | --generate-config [--dsn DSN] | --generate-sample-config]\n"
    "       pgdba agent [FILE] --separate [--yes]\n"
    "\n"
    "Runs the HA agent of one PostgreSQL node until it is stopped.\n"
    "\n"
    "  FILE                      patroni.yml, or a directory of *.yml files; without it, PATRONI_* variables only\n"
    "  --validate-config         validate the settings without changing anything; exit 0 or 1\n"
    "  -p, --print               after validation, print the merged settings, including passwords\n"
    "  -i, --ignore-listen-port  during validation, do not check whether the ports are free\n"
    "  --generate-config         write settings for a running local server to FILE or standard output\n"
    "  --dsn=DSN                 connection string of that server (default: the PG* variables)\n"
    "  --generate-sample-config  write settings for a new cluster to FILE or standard output\n"
    "  --separate                make a copy of another cluster's data directory writable under the scope in FILE\n"
    "  -y, --yes                 with --separate, do not ask for confirmation\n"
    "  --version                 print the version\n"
    "  --help                    print this help\n"
    "\n"
    "SIGTERM hands the leader lock over, stops PostgreSQL and exits; a second one does not wait for clients.\n"
    "SIGUSR2 stops only the agent: PostgreSQL keeps running for the next agent (a primary until its lease expires).\n"
    "SIGHUP reloads FILE.\n";

int complain(int code, std::string_view text) {
  fmt::print(stderr, "pgdba agent: {}\n", text);
  return code;
}

std::string fresh_run_id() {
  std::random_device random;
  return fmt::format("{:08x}{:08x}", random(), random());
}

log::Options log_options(const conf::LogSettings& settings) {
  log::Options options;
  if (auto level = log::parse_level(settings.level)) options.level = *level;
  options.to_stderr = settings.dir.empty();
  options.dir = settings.dir;
  options.file = "patroni.log";  // what Patroni's tools rotate and read
  options.file_count = settings.file_num;
  options.file_bytes = static_cast<size_t>(settings.file_size);
  options.file_mode = settings.mode;
  options.format = settings.format;
  options.date_format = settings.dateformat;
  options.most_waiting = static_cast<size_t>(settings.max_queue_size);
  options.background = true;
  return options;
}

dcs::EtcdOptions etcd_options(const conf::EtcdSettings& settings) {
  dcs::EtcdOptions options;
  for (const auto& endpoint : settings.endpoints) options.endpoints.push_back(fmt::format("{}://{}", endpoint.protocol, conf::format_address(endpoint.address)));
  options.srv_domain = settings.srv;
  options.srv_suffix = settings.srv_suffix;
  options.srv_requires_tls = settings.srv_requires_tls;
  options.discover = !settings.use_proxies;
  options.user = settings.username;
  options.password = settings.password;
  options.tls.ca_file = settings.cacert;
  options.tls.cert_file = settings.cert;
  options.tls.key_file = settings.key;
  options.tls.verify = !settings.cacert.empty();
  return options;
}

// Patroni's rule: the certificates of peers are not verified by the agent.
Result<std::shared_ptr<net::TlsContext>> peer_tls(const conf::AgentSettings& settings) {
  net::TlsClientOptions options;
  options.ca_file = settings.ctl.cacert;
  options.cert_file = settings.ctl.certfile;
  options.key_file = settings.ctl.keyfile;
  options.key_password = settings.ctl.keyfile_password;
  options.verify = false;
  return net::TlsContext::client(options);
}

// Once it has settled; what happens only at a failover comes back when it does.
Task<void> tidy_memory(net::Loop& loop) {
  co_await loop.sleep_for(15s);
  net::forget_startup_pages();
}

// To the cluster this is a killed agent, so it needs no rule of its own: the guardian keeps the deadline, and the next
// agent proves the lock again (L5). Nothing is unwound, since a start that is cancelled kills its server.
[[noreturn]] void leave_to_next_agent() {
  log::info("agent", "exiting for a restart: PostgreSQL keeps running for the next agent");
  log::flush();
  std::_Exit(0);
}

Task<void> handle_signals(net::Loop& loop, Agent& agent, bool& stopping) {
  net::Signals signals(loop, {SIGTERM, SIGINT, SIGHUP, SIGUSR2});
  // It does its work from here on. Whether PostgreSQL serves is another question, to which a unit's start cannot wait.
  net::notify_systemd("READY=1");
  for (;;) {
    auto signal = co_await signals.next(loop.after(24h));
    if (!signal) continue;
    if (*signal == SIGUSR2) leave_to_next_agent();
    if (*signal == SIGHUP) {
      (void)agent.reload();  // it has logged what is wrong
    } else {
      net::notify_stopping();
      // Right after a restart: with a sight of the cluster it can hand over.
      for (const BootTime until = loop.after(3s); !stopping && agent.has_untended_server() && loop.now() < until;)
        co_await loop.sleep_for(20ms);
      stopping = true;
      agent.stop_requested();
    }
  }
}

// The agent has nothing to do before etcd answers, so it may as well wait here. Told to stop, it ends by itself.
Task<void> run_agent(net::Loop& loop, Agent& agent, dcs::Store& store, std::string prefix, const bool& stopping,
                     int& code) {
  if (auto known = co_await settle_etcd_format(loop, store, prefix, stopping); known) {
    code = co_await agent.run();
    if (stopping && (agent.has_untended_server() || code == kBeginAnew)) co_await agent.stop_untended_server();
    if (stopping && code == kBeginAnew) code = 0;
  } else {
    log::error("agent", "{}", known.error().text);
  }
  if (agent.is_replaced() && code == 0) {
    const Replacing replacing{loop, store, prefix, agent.settings().name, pg_settings(agent.settings()).layout};
    co_await follow_replacement(replacing, stopping);
    if (!stopping) code = kBeginAnew;
  }
  loop.stop();
}

int run(const std::string& file, conf::AgentSettings settings, std::vector<std::pair<std::string, std::string>> environment) {
  pg::set_program_names(settings.postgresql.bin_name);
  pg::Settings pg = pg_settings(settings);
  if (auto known = check_data_format(pg.layout); !known) return complain(1, known.error().text);
  if (auto made = pg::prepare(pg.layout); !made) return complain(1, made.error().text);
  auto lock = DataDirLock::take(pg.layout.state_dir);
  if (!lock) return complain(1, lock.error().text);
  if (auto own = admit_data_directory({settings, pg.layout, etcd_options(settings.etcd), file}); !own) return complain(1, own.error().text);
  note_data_format(pg.layout);
  if (auto logging = log::init(log_options(settings.log)); !logging) return complain(1, logging.error().text);

  if (auto usable = pg::usable_passfile(settings.postgresql.pgpass); !usable) {
    log::warning("config", "ignoring postgresql.pgpass and using a password file in {} instead: {}", pg.layout.run_dir, usable.error().text);
    settings.postgresql.pgpass.clear();
  }

  net::Loop loop;
  auto store = dcs::make_etcd_store(loop, etcd_options(settings.etcd));
  if (!store) return complain(1, store.error().text);
  auto tls = peer_tls(settings);
  if (!tls) return complain(1, tls.error().text);
  const std::string prefix = wire::key_prefix(settings.name_space, settings.scope);
  log::info("agent", "pgdba {} starts member={} scope={} data_dir={}", kVersion, settings.name, settings.scope, settings.postgresql.data_dir);

  const conf::LogSettings log_settings = settings.log;
  Agent agent({loop, **store, std::move(settings), prefix, fresh_run_id(), *tls, file});
  if (auto prepared = agent.prepare(); !prepared) {
    log::flush();
    return complain(1, prepared.error().text);
  }
  agent.set_reload([file, environment, logs = log_settings]() mutable -> Result<conf::SettingsReading> {
    auto reading = read_settings(file, environment);
    if (!reading) return std::unexpected(std::move(reading.error()));
    if (!reading->ok()) return fail(Errc::invalid, fmt::format("{}", fmt::join(reading->errors, "; ")));
    for (const std::string& warning : reading->warnings) log::warning("config", "{}", warning);
    if (!pg::usable_passfile(reading->settings.postgresql.pgpass)) reading->settings.postgresql.pgpass.clear();  // as at the start
    if (reading->settings.log != logs) {
      if (auto logging = log::init(log_options(reading->settings.log)); !logging) return std::unexpected(std::move(logging.error()));
      logs = reading->settings.log;
    }
    return reading;
  });
  int code = 1;
  bool stopping = false;
  loop.spawn(handle_signals(loop, agent, stopping), "signals");
  loop.spawn(run_agent(loop, agent, **store, prefix, stopping, code), "agent");
  loop.spawn(keep_scope_recorded(loop, agent, pg.layout), "scope");
  loop.spawn(tidy_memory(loop), "memory");
  loop.run();
  if (code != kBeginAnew) log::info("agent", "exiting code={}", code);
  log::flush();
  return code;
}

int run_separate(const std::string& file, const conf::AgentSettings& settings, bool confirmed) {
  pg::set_program_names(settings.postgresql.bin_name);
  const pg::Layout layout = pg_settings(settings).layout;
  if (auto known = check_data_format(layout); !known) return complain(1, known.error().text);
  const auto done = separate_copy({settings, layout, etcd_options(settings.etcd), file}, confirmed);
  return done ? 0 : complain(static_cast<int>(done.error().exit), done.error().text);
}

}  // namespace

int agent_main(const std::vector<std::string>& arguments) {
  std::string file;
  std::optional<std::string> dsn;
  bool validate = false, generate = false, sample = false, print = false, ignore_ports = false, separate = false, yes = false;
  const std::map<std::string, bool*> flags = {{"--validate-config", &validate}, {"--generate-config", &generate}, {"--generate-sample-config", &sample},
                                              {"--print", &print}, {"-p", &print}, {"--ignore-listen-port", &ignore_ports}, {"-i", &ignore_ports},
                                              {"--separate", &separate}, {"--yes", &yes}, {"-y", &yes}};
  for (size_t i = 0; i < arguments.size(); ++i) {
    const std::string& argument = arguments[i];
    if (argument == "--help" || argument == "-h") {
      fmt::print("{}", kUsage);
      return 0;
    }
    if (argument == "--version") {
      fmt::print("pgdba {} (patroni {})\n", kVersion, kPatroniVersion);
      return 0;
    }
    if (flags.contains(argument)) {
      *flags.at(argument) = true;
    } else if (argument == "-ip" || argument == "-pi") {
      print = ignore_ports = true;
    } else if (argument.starts_with("--dsn=")) {
      dsn = argument.substr(argument.find('=') + 1);
    } else if (argument == "--dsn") {
      if (++i == arguments.size()) return complain(2, "--dsn requires a connection string");
      dsn = arguments[i];
    } else if (argument.starts_with("-") || !file.empty()) {
      return complain(2, fmt::format("unexpected argument '{}'\n{}", argument, kUsage));
    } else {
      file = argument;
    }
  }

  if (validate + generate + sample + separate > 1 || (yes && !separate) || (dsn && !generate) || ((print || ignore_ports) && !validate))
    return complain(2, fmt::format("invalid combination of options\n{}", kUsage));
  if (generate || sample) {
    const auto written = sample ? generate_sample_config(file) : generate_config(file, dsn.value_or(""));
    return written ? 0 : complain(1, written.error().text);
  }

  // Whoever starts the agent may have PGPASSWORD or PGOPTIONS for a psql of their own; here it would beat the passfile.
  net::forget_libpq_environment();
  net::ignore_sigpipe();
  auto environment = take_environment();
  if (file.empty() && environment.empty()) return complain(2, fmt::format("no FILE, and no PATRONI_* variables\n{}", kUsage));
  auto reading = read_settings(file, environment);
  if (!reading) return complain(1, reading.error().text);
  for (const std::string& warning : reading->warnings) complain(0, "warning: " + warning);
  for (const std::string& error : reading->errors) complain(1, error);
  if (!reading->ok()) return 1;
  if (validate) {
    if (auto valid = check_bootstrap_config(reading->settings); !valid) return complain(1, valid.error().text);
    const auto free = ignore_ports ? Result<void>() : check_listen_ports(reading->settings);
    if (free && print) fmt::print("{}", local_settings_yaml(reading->settings));
    return free ? 0 : complain(1, free.error().text);
  }

  auto user = leave_root(reading->settings.postgresql.data_dir);
  if (!user) return complain(1, user.error().text);
  if (!user->empty()) complain(0, fmt::format("running as {}, since PostgreSQL does not run as root", *user));
  umask(077);
  if (separate) return run_separate(file, reading->settings, yes);
  // One arena: the helper threads allocate little, and each arena of their own would cost resident memory.
  mallopt(M_ARENA_MAX, 1);
  enable_agent_restart(environment);
  net::hide_notify_socket();  // a restart keeps the environment that was recorded above
  for (;;) {
    if (const int code = run(file, reading->settings, environment); code != kBeginAnew) return code;
    if (auto again = read_settings(file, environment); again && again->ok()) reading = std::move(again);
  }
}

}  // namespace pgdba::agent
