#include "agent/agent.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "agent/cluster_record.h"
#include "agent/methods.h"
#include "agent/replacement.h"
#include "agent/ui/film_file.h"
#include "base/version.h"
#include "net/log.h"
#include "net/notify.h"
#include "pg/server/processes.h"
#include "wire/drain_tag.h"

namespace pgdba::agent {

namespace {

constexpr std::string_view kLog = "agent";
constexpr Duration kBurst = 100ms;
constexpr Duration kLookAround = 5s;
constexpr int kMostStepsPerBurst = 400;

ha::Self self_of(const conf::AgentSettings& settings, const std::string& run_id, const model::DynamicConfig& config, bool generated) {
  ha::Self self;
  self.generated_config = generated;
  self.name = settings.name;
  self.run_id = run_id;
  self.bootstrap_config = config;
  self.conn_url = fmt::format("postgres://{}/{}", conf::format_address(settings.postgresql.connect_address), settings.postgresql.database);
  self.api_url = fmt::format("{}://{}/patroni", settings.restapi.certfile.empty() ? "http" : "https", conf::format_address(settings.restapi.connect_address));
  if (const auto& proxy = settings.postgresql.proxy_address) self.proxy_url = fmt::format("postgres://{}/{}", conf::format_address(*proxy), settings.postgresql.database);
  self.version = kPatroniVersion;
  self.pgdba_version = kVersion;
  self.tags = settings.tags;
  self.may_bootstrap = settings.bootstrap.present;
  self.custom_bootstrap = settings.bootstrap.custom.has_value();
  self.has_replica_methods = settings.postgresql.create_replica_methods.size() > 1;
  self.has_no_leader_method = has_no_leader_method(settings.postgresql);
  self.bootstrap_delay = settings.bootstrap.delay;
  self.use_pg_rewind = settings.postgresql.use_pg_rewind;
  self.remove_data_on_rewind_failure = settings.postgresql.remove_data_directory_on_rewind_failure;
  self.remove_data_on_diverged_timelines = settings.postgresql.remove_data_directory_on_diverged_timelines;
  return self;
}

}  // namespace

Agent::Agent(Parts parts)
    : loop_(parts.loop),
      store_(parts.store),
      settings_(std::move(parts.settings)),
      prefix_(std::move(parts.prefix)),
      wake_(loop_),
      changed_(loop_),
      local_(loop_, pg_settings(settings_), settings_.bootstrap.pg_hba, [this] { wake_.notify(); }),
      watch_(loop_, store_, prefix_,
             [this] {
               note_cluster();
               pooler_relay_.cluster_changed();
               wake_.notify();
             }),
      peers_(loop_, settings_, std::move(parts.peer_tls)),
      pooler_relay_(loop_, store_, watch_, prefix_, local_.settings()),
      client_access_(loop_, *this, store_, prefix_, parts.settings_file),
      dynamic_(loop_, local_, client_access_, settings_, [this] { render_files(); hooks_.note_reload(); }),
      hands_({loop_, store_, watch_, local_, peers_, prefix_, dynamic_}),
      lanes_(hands_, [this] { wake_.notify(); }),
      run_id_(std::move(parts.run_id)),
      upgrade_(loop_, *this, store_, local_),
      upgrade_api_(loop_, *this, local_, upgrade_),
      backups_(loop_, *this, local_),
      access_(loop_, *this, local_, PasswordSource(parts.settings_file), [this] { render_files(); }),
      settings_check_(loop_, *this, local_, client_access_),
      outage_(loop_, local_),
      site_link_(loop_, *this, local_, parts.settings_file, {[this] { wake_.notify(); }, [this] { if (load_passwords()) render_files(); }}),
      health_(loop_, *this, parts.settings_file),
      api_(loop_, *this, client_access_.api_access()),
      site_(loop_, *this, api_, health_, film_, [this] { return local_.server().local_target("pgdba_page"); }) {
  local_.before_fast_stop = [this] { return hooks_.before_stop(); };
  hands_.on_exit = [this](int code) { exit_code_ = code; };
  hands_.on_answer = [this](const ha::Answer& answer) {
    strict_mode_.answered(answer);
    std::erase_if(orders_.requests, [&](const ha::Request& request) { return request.id == answer.request; });
    if (auto waiting = orders_.answers.find(answer.request); waiting != orders_.answers.end()) waiting->second = answer;
    changed_.notify();
  };
  watch_.follow(kReplacementKey);
}

Agent::~Agent() = default;

Result<void> Agent::prepare() {
  // A newer pgdba has run here: before anything is touched.
  auto record = read_cluster_record(local_.settings().layout);
  if (!record && record.error().code == Errc::conflict) return std::unexpected(std::move(record.error()));
  if (!record) log::error(kLog, "could not read the cluster record, so it will be rewritten: {}", record.error().text);
  ui::load_film(local_.settings().layout, film_);
  load_passwords();
  return upgrade_.load().and_then([this] { return local_.prepare(); });
}

Task<int> Agent::run() {
  net::Job watching = loop_.start(watch_.run(), "etcd watch");
  if (auto allowed = co_await refuse_duplicate(); !allowed) {
    log::fatal(kLog, allowed.error().text);
    co_await watching.stop();
    co_return 1;
  }
  if (orders_.replaced && !pg::living_postmaster(local_.settings().layout)) exit_code_ = 0;
  if (exit_code_) {
    co_await watching.stop();
    co_return *exit_code_;
  }
  dynamic_.load();
  note_cluster();
  apply_start_settings();
  dynamic_.replace_defaults();
  ha::Self self = self_of(settings_, run_id_, dynamic_.wanted(), client_access_.generated());
  if (auto record = read_cluster_record(local_.settings().layout)) self.record = std::move(*record);
  self.failsafe_consent = failsafe_.load();
  core_.emplace(std::move(self));
  upgrade_.begin();
  if (auto serving = co_await serve(); !serving) {
    log::error(kLog, "{}", serving.error().text);
    co_await watching.stop();
    co_return 1;
  }
  net::Job fresh = loop_.start(watch_.stay_fresh(), "etcd freshness");
  net::Job monitoring = loop_.start(health_.run(), "cluster health");
  if (upgrade_.suspended()) {
    co_await upgrade_.run();
    server_->close();
  } else {
    co_await run_core();
  }
  co_await monitoring.stop();
  co_await fresh.stop();
  co_await watching.stop();
  local_.leave_failed_bootstrap();
  co_return exit_code_.value_or(kBeginAnew);
}

Task<void> Agent::run_core() {
  if (local_.page().deadline) hooks_.inherit_primary();
  net::Job upgrading = loop_.start(upgrade_.run(), "upgrade");
  net::Job polling_site = loop_.start(site_link_.run(), "other site");
  net::Job readings = loop_.start(local_.watch(), "postgres readings");
  co_await await_first_reading();
  render_files();  // the settings may have changed while no agent ran
  net::Job configuring = loop_.start(dynamic_.run(), "dynamic configuration");
  net::Job diagnosing = loop_.start(outage_.run(), "exit reason");
  net::Job consenting = loop_.start(failsafe_.run(), "failsafe consent");
  net::Job looking = loop_.start(watch_surroundings(), "disks");
  net::Job backing_up = loop_.start(backups_.run(), "backups");
  net::Job checking_access = loop_.start(access_.run([this] { return await_overdue_renewal(); }), "access checks");
  net::Job rotating = loop_.start(access_.rotation().run(), "password rotation");
  net::Job adjusting = loop_.start(strict_mode_.run(), "strict mode");

  while (!exit_code_) {
    step();
    if (exit_code_) break;
    co_await wake_.wait_until(steps_.next_at);
    // A core that contradicts itself must not take the loop away from the lease.
    const BootTime now = loop_.now();
    if (now > steps_.burst_since + kBurst) {
      steps_.burst_since = now;
      steps_.burst = 0;
    } else if (++steps_.burst > kMostStepsPerBurst) {
      log::warning(kLog, "more than {} steps in {} ms, slowing down: {}", kMostStepsPerBurst, to_ms(kBurst), log_.state());
      co_await loop_.sleep_for(20ms);
    }
  }
  server_->close();
  co_await hooks_.finish();
  co_await checking_access.stop();
  co_await rotating.stop();
  co_await adjusting.stop();
  co_await backing_up.stop();
  co_await looking.stop();
  co_await consenting.stop();
  co_await diagnosing.stop();
  co_await configuring.stop();
  co_await readings.stop();
  co_await polling_site.stop();
  co_await upgrading.stop();
}

// The first reading runs pg_controldata and opens a connection, which on a busy host can take longer than the rest of
// the previous agent's lease. The core therefore runs already, but without the cluster's keys: it then only renews the
// lock or stops the primary. That is limited, so that a member whose disk hangs loses the lock.
Task<void> Agent::await_first_reading() {
  const Duration ttl = dynamic_.in_force().timings.ttl;
  // Without the keys, the core knows neither of a pause nor of the longer lease that Patroni members require.
  const bool same_ttl = ttl == model::adjust(dynamic_.wanted().timings, false).ttl;
  const BootTime renew_until = loop_.after(2 * ttl);
  while (local_.reading().measured_at == BootTime{} && !exit_code_) {
    BootTime next = loop_.after(1s);
    std::optional<model::LocalPg> primary = local_.guarded_primary();
    if (primary && same_ttl && !dynamic_.in_force().pause && loop_.now() < renew_until) {
      ha::View view = take_view();
      view.cluster = nullptr;
      view.pg = std::move(*primary);
      ha::Decision decision = core_->step(view);
      decision.state = "waiting for the status of the running primary";
      log_.decided(decision, view.now);
      next = steps_.next_at = decision.wake_at;
      lanes_.submit(std::move(decision.actions));
      hooks_.apply(decision.hooks, false);
    }
    co_await wake_.wait_until(next);
  }
}

// Patroni's rule (2.9): any HTTP answer from the node registered under our name means that it lives.
Task<Result<void>> Agent::refuse_duplicate() {
  BootTime told{};
  while (watch_.view() == nullptr) {
    if (exit_code_) co_return Result<void>();
    if (told == BootTime{} || loop_.now() > told + 5s) {
      if (told != BootTime{}) log::info(kLog, "waiting for etcd");
      told = loop_.now();
    }
    co_await wake_.wait_for(1s);
  }
  auto member = watch_.view()->members.find(settings_.name);
  if (member == watch_.view()->members.end() || member->second.value.api_url.empty()) co_return Result<void>();
  if (co_await peers_.alive(member->second.value.api_url, loop_.after(3s))) {
    co_return fail(Errc::conflict, fmt::format("Can't start; there is already a node named '{}' running at {}", settings_.name, member->second.value.api_url));
  }
  co_return Result<void>();
}

void Agent::stop_requested() {
  upgrade_.stop_requested();
  if (watch_.view() == nullptr || local_.reading().measured_at == BootTime{}) {  // nothing has begun
    exit_code_ = 0;
    wake_.notify();
    return;
  }
  auto shutdown = std::find_if(orders_.requests.begin(), orders_.requests.end(), [](const ha::Request& r) { return r.kind == ha::Request::Kind::shutdown; });
  if (shutdown == orders_.requests.end()) {
    log::info(kLog, "stopping on request");
    access_.note_shutdown();
    orders_.requests.push_back({orders_.next_id++, ha::Request::Kind::shutdown, false});
  } else if (!shutdown->force) {
    log::info(kLog, "stopping on request, without waiting for clients");
    shutdown->force = true;
  }
  wake_.notify();
}

bool Agent::has_untended_server() const {
  return local_.reading().measured_at == BootTime{} && local_.guarded();
}

Task<void> Agent::stop_untended_server() {
  dynamic_.load();
  if (dynamic_.in_force().pause) co_return;
  log::info(kLog, "stopping PostgreSQL left by a previous agent, with no response from etcd");
  co_await hooks_.before_stop();
  auto stopped = co_await local_.server().stop(pg::Server::StopMode::fast, 30s, loop_.after(60s));
  if (!stopped) log::error(kLog, "{}", stopped.error().text);
  else co_await hooks_.finish_without_core(local_.page().deadline.has_value());
}

void Agent::note_cluster() {
  const model::ClusterView* view = watch_.view();
  if (view == nullptr) return;
  upgrade_.cluster_changed();
  if (upgrade_.suspended()) changed_.notify();
  else if (core_ && !exit_code_ && upgrade_.needs_restart()) exit_code_ = kBeginAnew;  // before the next step (U1)
  const uint64_t film = film_.edition();
  film_.see(*view, loop_.wall_now());
  if (film_.edition() != film) {
    std::string text = wire::format_json_value(film_.to_json(), JsonStyle::compact) + "\n";
    loop_.spawn(ui::save_film(loop_, ui::film_path(local_.settings().layout), std::move(text)), "film");
  }
  health_.note_members(*view);
  site_.close_unused_connection();
  dynamic_.take(*view);
  site_link_.configure(dynamic_.json());
  if (dynamic_.json() != merged_.json && merge_dynamic_settings()) distribute_settings();
  backups_.take(*view, watch_.followed());
  if (!orders_.replaced && is_pending(watch_.followed().value, settings_.name) &&
      !(dynamic_.in_force().pause && pg::living_postmaster(local_.settings().layout))) {
    log::info(kLog, "stopping for an in-place restore");
    orders_.replaced = true;
    orders_.requests.push_back({orders_.next_id++, ha::Request::Kind::shutdown, false});
  }
  const Duration ttl = dynamic_.in_force().timings.ttl;
  hands_.set_ttl(ttl);
  watch_.want_fresh(ttl / 5);
  std::map<std::string, std::string> urls;
  for (const auto& [name, member] : view->members) urls[name] = member.value.conn_url;
  if (urls != told_.members) {
    told_.members = urls;
    local_.set_members(std::move(urls));
  }
  if (view->unreadable != told_.unreadable) {
    told_.unreadable = view->unreadable;
    for (const auto& [key, revision] : told_.unreadable) log::warning("etcd", "the value of {} cannot be read revision={}", key, revision);
  }
}

void Agent::render_files() {
  // Without a data directory there is nothing to render yet: a clone or initdb takes the newest inputs.
  if (local_.reading().data != model::DataDir::present || !rendering_.ask()) return;
  std::vector<ha::Action> own;
  own.push_back({orders_.next_own_action++, ha::ApplyConfig{}, "the parameters changed"});
  log::info("config", "regenerating the configuration files: the parameters changed");
  lanes_.submit(std::move(own));
}

namespace {

std::optional<Duration> longest_drain(const model::ClusterView* cluster) {
  std::optional<Duration> longest;
  if (cluster == nullptr) return longest;
  for (const auto& [id, pooler] : cluster->poolers) {
    if (pooler.value.drain_ms != 0) longest = std::max<Duration>(longest.value_or(0s), std::chrono::milliseconds(pooler.value.drain_ms));
  }
  return longest;
}

}  // namespace

ha::View Agent::take_view() {
  ha::View view;
  view.hooks = hooks_.status(dynamic_.in_force().timings.ttl);
  view.now = loop_.now();
  view.wall = loop_.wall_now();
  view.cluster = watch_.view();
  view.pg = local_.reading();
  view.freeze_record = local_.freeze_record();
  view.guardian_page = local_.page();
  view.peers = hands_.peers;
  view.upstream = hands_.upstream;
  view.remote = hands_.remote;
  view.site = site_link_.standing();
  view.data_servers = registry_.data_servers();
  view.requests = orders_.requests;
  view.drain_timeout = longest_drain(view.cluster);
  view.switchover_obstacles = access_.switchover_obstacles();
  if (planned_) view.scheduled_restart = record_of(*planned_);
  for (ha::Completion& completion : lanes_.take_completed()) {
    log_.ended(completion, view.now);
    if (completion.id >= kOwnActions) {
      rendering_message_ = completion.text;
      if (rendering_.end(completion.outcome, view.now)) render_files();
      continue;
    }
    view.completed.push_back(std::move(completion));
  }
  if (rendering_.retry_due(view.now)) render_files();
  if (rendering_.seen_by(view.pg.measured_at) && !view.pg.pending_restart_outdated) config_shown_ = dynamic_.computed();
  return view;
}

void Agent::plan_restart(std::optional<PlannedRestart> plan) {
  planned_ = std::move(plan);
  log::info(kLog, "{}", planned_ ? fmt::format("a restart is scheduled at {}", record_of(*planned_).schedule) : "the scheduled restart is deleted");
  wake_.notify();
}

void Agent::publish_drain_tag(bool draining) {
  ha::Self self = self_of(settings_, run_id_, dynamic_.wanted(), client_access_.generated());
  if (draining) self.tags.other[wire::kDrainTag] = "true";
  core_->set_self(std::move(self));
  wake_.notify();
}

// The scheduled restart becomes a request when its time has come.
void Agent::follow_plan() {
  if (!planned_ || watch_.view() == nullptr) return;
  const RestartVerdict verdict = judge(*planned_, status(), loop_.wall_now(), dynamic_.in_force().timings.loop_wait);
  if (verdict.due == RestartDue::wait) return;
  if (verdict.due == RestartDue::now) {
    log::info(kLog, "the scheduled restart is due");
    orders_.requests.push_back({orders_.next_id++, ha::Request::Kind::restart, false});
  } else {
    log::warning(kLog, "the scheduled restart was canceled: {}", verdict.why);
  }
  planned_.reset();
}

void Agent::step() {
  follow_plan();
  const ha::View view = take_view();
  ha::Decision decision = core_->step(view);
  const bool supported = view.now < core_->status(view.now).supported_until.value_or(BootTime{});
  tally_.leaders.note(view.cluster, cluster_fresh() || supported || core_->status(view.now).failsafe_active, view.now);
  flow_.note(view.pg, view.cluster);
  ++tally_.steps;
  tally_.actions += decision.actions.size();
  log_.decided(decision, view.now);
  outage_.note(view.completed, decision.actions);
  steps_.next_at = decision.wake_at;
  steps_.conditions = decision.conditions;
  if (planned_) steps_.next_at = std::min(steps_.next_at, loop_.after(500ms));
  local_.observe_every(decision.observe_every);
  lanes_.submit(std::move(decision.actions));
  hooks_.apply(decision.hooks, rendering_.seen_by(view.pg.measured_at));
  changed_.notify();
}

// After a restart or a stall, all periodic checks are due at once. Their logins and processes must not compete with the
// renewal of the lock. The wait ends at the lock's deadline at the latest.
Task<void> Agent::await_overdue_renewal() {
  for (;;) {
    const ha::Core::Status lock = core_->status(loop_.now());
    if (!lock.leader || !lock.deadline || *lock.deadline > loop_.after(dynamic_.in_force().timings.ttl * 2 / 3)) co_return;
    co_await loop_.sleep_for(50ms);
  }
}

// One question at a time: a disk that does not answer costs one helper thread, not all.
Task<void> Agent::watch_surroundings() {
  const std::function<Surroundings()> look = [layout = local_.settings().layout] { return look_around(layout); };
  for (;;) {
    tally_.surroundings = co_await loop_.offload(look);
    if (dynamic_.in_force().sole_standby_timeout > Duration{}) co_await registry_.poll(settings_.scope, settings_.name);
    co_await loop_.sleep_for(kLookAround);
    co_await await_overdue_renewal();
    co_await settings_check_.poll();
  }
}

bool Agent::load_passwords() {
  const wire::PasswordRotation& rotation = access_.rotation().state();
  settings_.restapi.rotating_passwords = rotation.both_passwords("rest");
  pooler_relay_.set_rotating_passwords(rotation.both_passwords("pooler"));
  peers_.set_credentials(settings_);
  return access_.load_passwords();
}

void Agent::distribute_settings() {
  dynamic_.reload(settings_);
  local_.server().set_options(pg_settings(settings_));
  if (core_) core_->set_self(self_of(settings_, run_id_, dynamic_.wanted(), client_access_.generated()));
}

}  // namespace pgdba::agent
