// ApplyConfig: the files of a configuration, and the proof that the running server goes by them.
#include <fmt/format.h>
#include <signal.h>

#include <algorithm>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "os/durable.h"
#include "pg/datadir/newcomer.h"
#include "pg/server/processes.h"
#include "pg/server/server.h"
#include "pg/wal/probe_file.h"

namespace pgdba::pg {

constexpr Duration kBackendIsTold = 200ms;  // of a reload; then a new one is asked

Task<Result<void>> Server::check_inputs(BootTime deadline) {
  // All roles at once, so that a promotion does not wait for a check.
  while (checked_roles_ != inputs_.roles) {
    std::map<std::string, RoleInputs> asked = inputs_.roles, good = asked;
    for (auto& role : good) {
      auto checked = co_await check_parameters(loop_, install_, settings_.layout.run_dir, role.second.parameters, deadline);
      if (!checked) co_return std::unexpected(checked.error());
      role.second.parameters = std::move(checked->good);
    }
    checked_roles_ = std::move(asked);
    good_roles_ = std::move(good);
  }
  while (!checked_ || *checked_ != inputs_.parameters) {
    const std::map<std::string, std::string> asked = inputs_.parameters;  // others may be set meanwhile
    auto checked = co_await check_parameters(loop_, install_, settings_.layout.run_dir, asked, deadline);
    if (!checked) co_return std::unexpected(checked.error());
    good_ = std::move(*checked);
    checked_ = asked;
  }
  co_return Result<void>{};
}

Task<Result<Applied>> Server::apply(model::PgConfig config, BootTime deadline) {
  if (config.sync_names.kind == model::SyncNames::Kind::none && config.term == 0) had_no_sync_names_ = true;
  if (postmaster_elsewhere(settings_.layout)) co_return co_await apply_elsewhere(*this, std::move(config), deadline);
  if (auto checked = co_await check_inputs(deadline); !checked) co_return std::unexpected(checked.error());
  FileInputs inputs = inputs_;
  inputs.parameters = good_.good;
  inputs.roles = good_roles_;
  auto written = std::make_shared<Written>();
  std::function<Result<void>()> write = [written, settings = settings_, inputs, config,
                                         install = install_]() mutable -> Result<void> {
    const Layout& layout = settings.layout;
    if (!os::target_exists(layout.postgresql_conf()) && !os::target_exists(layout.base_conf())) {  // somebody's, who keeps them elsewhere
      if (auto taken = take_own_files(layout, find_own_files(layout, settings.config_dir)); !taken) return taken;
    }
    if (!inputs.parameters.contains("unix_socket_directories")) {
      if (std::string sockets = own_socket_folders(layout, inputs.custom_conf); !sockets.empty()) {
        inputs.parameters["unix_socket_directories"] = sockets;
        for (auto& role : inputs.roles) role.second.parameters.emplace("unix_socket_directories", sockets);
      }
    }
    auto done = write_files(settings, inputs, config, install);
    if (!done) return std::unexpected(done.error());
    *written = std::move(*done);
    return {};
  };
  // A backend takes a reload when its next statement comes: one that waits for that from an earlier reload would read the
  // files that we write now and prove nothing about the postmaster.
  if (db_ && db_->is_open()) {
    if (auto idle = co_await db_->query("SELECT 1", {}, deadline); !idle) db_.reset();
  }
  if (auto done = co_await on_files(write); !done) co_return std::unexpected(done.error());
  needs_agent_role_ = written->needs_agent_role;
  Applied out;
  out.warnings = good_.warnings;
  out.warnings.insert(out.warnings.end(), written->warnings.begin(), written->warnings.end());

  auto postmaster = living_postmaster(settings_.layout);
  auto file = read_postmaster_pid(settings_.layout);
  // Before its status is there a postmaster does not yet handle SIGHUP; it reads the files by itself then.
  if (!postmaster || !file || file->status.empty() || file->status == "stopping") co_return out;
  if (::kill(*postmaster, SIGHUP) != 0) co_return out;
  if (file->status != "ready") co_return out;
  if (written->auto_conf_changed) db_.reset();  // an existing backend can show this generation before the reload
  if (auto confirmed = co_await confirm_reload(written->generation, deadline); !confirmed) co_return std::unexpected(confirmed.error());
  out.loaded = true;
  if (config.upstream == model::PgConfig::Upstream::frozen && pg_has(install_.major(), PgFeature::restore_command_reload)) {
    if (auto free = co_await unblock_freeze(config.freeze_nonce, std::min(deadline, loop_.after(300ms))); !free)
      co_return std::unexpected(free.error());
  }
  co_return out;
}

// A postmaster that has a signal pending, or handles one, forks for no connection that comes later, and it takes settings and pg_hba
// in one piece. So after our signal only two things are open: whether it lives, and whether the files are good. A backend that
// shows the new generation, and finds no wrong rule, tells both.
Task<Result<void>> Server::confirm_reload(std::string generation, BootTime deadline) {
  confirmed_generation_.clear();
  signalled_generation_ = generation;
  for (BootTime patience = loop_.after(kBackendIsTold);;) {
    const bool kept = db_ && db_->is_open();
    auto seen = co_await query("SELECT current_setting('pgdba.config_generation', true)", {}, deadline);
    if (!seen && (!kept || seen.error().code == Errc::timeout)) co_return std::unexpected(std::move(seen.error()).context("while confirming a reload"));
    if (seen && seen->text(0, 0).value_or("") == generation) break;
    if (seen && !seen->text(0, 0)) co_return fail(Errc::conflict, "PostgreSQL was started outside pgdba and does not read pgdba.ha.conf");
    if (seen && loop_.now() + 5ms >= deadline) co_return std::unexpected(co_await why_not_loaded());
    if (!seen || loop_.now() >= patience) {
      db_.reset();
      patience = loop_.after(kBackendIsTold);
    }
    co_await loop_.sleep_for(1ms);
  }
  auto rules = co_await query(std::string(kWrongRules), {}, deadline);
  if (!rules) co_return std::unexpected(std::move(rules.error()).context("while confirming a reload"));
  if (auto wrong = rules->text(0, 0)) co_return fail(Errc::invalid, fmt::format("PostgreSQL rejected pg_hba.conf: {}", *wrong));
  confirmed_generation_ = generation;
  co_return Result<void>{};
}

Task<Error> Server::why_not_loaded() {
  auto why = co_await query(
      "SELECT string_agg(name || ' in ' || sourcefile || ': ' || error, '; ') FROM pg_file_settings "
      "WHERE error IS NOT NULL AND error <> 'setting could not be applied'",
      {}, loop_.after(500ms));
  const std::string_view text = why ? why->text(0, 0).value_or("") : "";
  if (text.empty()) co_return Error{Errc::timeout, "PostgreSQL has not loaded the new configuration in time"};
  co_return Error{Errc::invalid, fmt::format("PostgreSQL rejected the configuration: {}", text)};
}

// The startup process takes the frozen configuration only where it waits for WAL. What keeps it from getting there:
// a paused replay, and queries on this standby with which the replay is in conflict (E3).
Task<Result<void>> Server::unblock_freeze(std::string nonce, BootTime deadline) {
  bool woken = false;
  for (int round = 0; loop_.now() < deadline; ++round) {
    const int calls = read_probe_calls(settings_.layout, nonce).repeated;
    if (calls >= 2) co_return Result<void>{};
    if (calls == 1) {
      // It waits for wal_retrieve_retry_interval now, and a signal ends that wait: the second call comes in milliseconds.
      if (auto postmaster = living_postmaster(settings_.layout); postmaster && !woken) woken = ::kill(*postmaster, SIGHUP) == 0;
      co_await loop_.sleep_for(2ms);
      continue;
    }
    const ReplayUnblocking how{.ends_pause = true, .cancels_queries = round == 0};
    auto in_recovery = co_await unblock_replay(how, deadline);
    if (!in_recovery && in_recovery.error().code != Errc::timeout) co_return std::unexpected(in_recovery.error());
    if (!in_recovery.value_or(false)) co_return Result<void>{};
    co_await loop_.sleep_for(5ms);
  }
  co_return Result<void>{};
}

}  // namespace pgdba::pg
