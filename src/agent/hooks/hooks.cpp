#include "agent/hooks/hooks.h"

#include <algorithm>

namespace pgdba::agent {

namespace {

constexpr Duration kReloadSettles = 1s;  // a reload and the change of parameters that it causes are one event
constexpr Duration kCallbacksAtExit = 10s;
constexpr Duration kPrePromoteWarning = 5min;

}  // namespace

void Hooks::inherit_primary() {
  watchdog_.inherit();
  events_.inherit_primary();
}

ha::HookStatus Hooks::status(Duration ttl) {
  watchdog_.configure(settings_.watchdog, ttl);
  watchdog_.maintain(orders_.watchdog_deadline);
  status_.has_pre_promote = !settings_.postgresql.scripts.pre_promote.empty();
  const bool has_before_stop = !settings_.postgresql.scripts.before_stop.empty();
  status_.before_stop_timeout = has_before_stop ? Duration(settings_.postgresql.pg_ctl_timeout) : Duration{};
  status_.watchdog = watchdog_.state();
  status_.stop_by = watchdog_.stop_by();
  return status_;
}

void Hooks::apply(const ha::HookOrders& orders, bool files_loaded) {
  const bool new_run = orders.pre_promote_run != 0 && orders.pre_promote_run != orders_.pre_promote_run;
  orders_ = orders;
  if (new_run) loop_.spawn(pre_promote(orders.pre_promote_run), "pre_promote");
  if (orders.watchdog_deadline) {
    watchdog_.maintain(orders.watchdog_deadline);
  } else {
    watchdog_.disarm();
  }
  if (watchdog_.state() != status_.watchdog) changed_();

  if (const auto event = events_.next(orders.server, callbacks_.idle())) call(callbacks_, *event);
  if (reload_due_ && loop_.now() >= *reload_due_ && files_loaded) {
    reload_due_.reset();
    if (const auto role = events_.running_role()) call(reload_callbacks_, {"on_reload", *role});
  }
}

void Hooks::note_reload() {
  if (events_.running_role()) reload_due_ = loop_.after(kReloadSettles);
}

void Hooks::call(ScriptQueue& queue, CallbackEvent event) {
  const auto& callbacks = settings_.postgresql.scripts.callbacks;
  const auto found = callbacks.find(event.action);
  if (found == callbacks.end()) return;
  Script script{event.action, found->second, true};
  script.command.insert(script.command.end(),
                        {script.name, std::string(model::to_string(event.role)), settings_.scope});
  queue.add(std::move(script));
}

Task<void> Hooks::pre_promote(uint64_t run) {
  const std::function<bool()> canceled = [this, run] { return orders_.pre_promote_run != run; };
  auto running = run_script(loop_, {"pre_promote", settings_.postgresql.scripts.pre_promote}, canceled);
  const Result<void> result = co_await std::move(running);
  if (canceled()) co_return;
  status_.finished_run = run;
  status_.run_error = result ? "" : result.error().text;
  warn_of_pre_promote_until_ = result ? BootTime{} : loop_.after(kPrePromoteWarning);
  changed_();
}

Task<void> Hooks::before_stop() {
  const conf::PostgresqlSettings& postgresql = settings_.postgresql;
  if (postgresql.scripts.before_stop.empty() || orders_.stop_is_urgent) co_return;
  const BootTime deadline = loop_.after(std::max<Duration>(postgresql.pg_ctl_timeout, 1s));
  const std::function<bool()> must_end = [this, deadline] { return orders_.stop_is_urgent || loop_.now() >= deadline; };
  auto running = run_script(loop_, {"before_stop", postgresql.scripts.before_stop}, must_end);
  (void)co_await std::move(running);
}

Task<void> Hooks::finish() {
  orders_ = {};
  watchdog_.disarm();
  const BootTime deadline = loop_.after(kCallbacksAtExit);
  while (!callbacks_.idle() && loop_.now() < deadline) co_await loop_.sleep_for(20ms);
}

Task<void> Hooks::finish_without_core(bool was_primary) {
  watchdog_.configure(settings_.watchdog, {});
  if (was_primary) watchdog_.inherit();
  call(callbacks_, {"on_stop", was_primary ? model::Role::primary : model::Role::replica});
  return finish();
}

model::Conditions Hooks::warnings() const {
  model::Conditions out;
  if (watchdog_failed()) out.push_back(model::condition("watchdog_unusable", watchdog_.problem()));
  if (watchdog_.lacks_magic_close()) out.push_back(model::condition("watchdog_disarms", settings_.watchdog.device));
  if (status_.has_pre_promote && loop_.now() < warn_of_pre_promote_until_)
    out.push_back(model::condition("promotion_canceled", status_.run_error, settings_.name));
  return out;
}

}  // namespace pgdba::agent
