// Creates a replica with the first method that succeeds; see actions.h.
#include <fmt/format.h>

#include <algorithm>

#include "base/host_port.h"
#include "base/text.h"
#include "net/log.h"
#include "pg/datadir/job_steps.h"
#include "pg/datadir/marks.h"
#include "pg/datadir/method_command.h"
#include "pg/datadir/private_recovery.h"
#include "pg/datadir/room.h"
#include "pg/datadir/source.h"

namespace pgdba::pg {

namespace {

// Extracts the cause from output such as "pg_basebackup: error: could not write …".
std::string error_line(std::string_view text) {
  const size_t error = text.find("error: ");
  if (error != std::string_view::npos) text.remove_prefix(error + 7);
  return std::string(trim(text.substr(0, std::min<size_t>(text.find('\n'), 500))));
}

// Prepares for a method with keep_data. The marker permits a later wipe, so the same check applies.
Result<void> invalidate_data(const Layout& layout, const std::string& why) {
  if (auto allowed = jobs::may_be_wiped(layout); !allowed) return allowed;
  if (auto marked = mark_unusable(layout, why); !marked) return marked;
  if (auto cleared = clear_first_data(layout); !cleared) return cleared;
  return allow_tablespaces(layout, true, false);
}

class CloneJob {
 public:
  CloneJob(Server& server, ClonePlan plan, Progress* progress, BootTime deadline)
      : server_(server),
        layout_(server.settings().layout),
        plan_(std::move(plan)),
        progress_(progress),
        deadline_(deadline) {}

  // Nothing is destroyed if the source does not respond or the copy would not fit.
  Task<Result<void>> check_source(std::string conn_url) {
    const auto address = parse_conn_url(conn_url);
    if (!address) co_return std::unexpected(address.error());
    source_ = *address;
    origin_ = host_port(address->host, address->port);
    jobs::show(progress_, "querying the source");
    net::Loop& loop = server_.loop();
    auto answer = co_await fetch_history(server_, conn_url, std::min(deadline_, loop.after(5s)));
    if (!answer) co_return std::unexpected(std::move(answer.error()).context("the source of the clone"));
    if (plan_.system_id != 0 && plan_.system_id != answer->system_id) {
      co_return fail(Errc::unavailable,
                     fmt::format("the server at {} belongs to a different database system: {}, expected {}", origin_,
                                 answer->system_id, plan_.system_id));
    }
    plan_.system_id = answer->system_id;
    data_ = co_await ask_source(server_, *address, std::min(deadline_, loop.after(5s)));
    std::function<Result<void>()> measure = [path = layout_.data_dir, need = data_.bytes] {
      return room_for(path, need);
    };
    co_return co_await net::with_deadline(loop, loop.offload(measure), deadline_);
  }

  Task<Result<void>> run() {
    select_methods();
    if (plan_.methods.empty()) {
      co_return fail(Errc::invalid,
                     "there is no server to copy and no method that restores a backup; set standby_cluster.host or "
                     "standby_cluster.create_replica_methods with `pgdba cluster config set`");
    }
    Result<void> copied;
    for (const CloneMethod& method : plan_.methods) {
      if (!copied) log::warning("pg", "replica creation method failed, trying the next one: {}", copied.error().text);
      if (auto cleared = co_await discard_data(method.keep_data); !cleared) co_return cleared;
      auto file_system = std::make_shared<os::FileSystem>(layout_.data_dir);
      copied = co_await copy(method);
      if (!copied) continue;
      jobs::show(progress_, "syncing");
      if (auto synced = co_await jobs::make_durable(server_, file_system, !method.custom, deadline_); !synced)
        co_return synced;
      if (auto found = server_.prepare(); !found) co_return found;
      log::info("pg", "replica has been created using {}", method.name);
      jobs::show(progress_, "configuring");
      co_return co_await jobs::finish(server_, true, deadline_);
    }
    // The log and `pgdba status` show the marker's text.
    const std::string why = fmt::format("the clone from {} failed: {}", origin_, error_line(copied.error().text));
    std::function<Result<void>()> record = [layout = layout_, why] { return mark_unusable(layout, why); };
    (void)co_await server_.on_files(record);
    co_return copied;
  }

 private:
  // A command restores tablespaces and WAL directories to the source's paths, whichever server uses them (elsewhere.h).
  void select_methods() {
    if (!source_) {
      std::erase_if(plan_.methods, [](const CloneMethod& method) { return !method.process; });
      return;
    }
    const Settings& settings = server_.settings();
    const bool external = !data_.tablespaces.empty() || !remembered_waldir(layout_).empty() ||
                          !jobs::given(settings.basebackup_options, "--waldir").empty();
    const std::string& host = source_->host;
    const bool same_host = !settings.create_tablespace || host == "localhost" || host == "::1" ||
                           host.starts_with("127.") || host == plan_.own_host;
    std::erase_if(plan_.methods, [&](const CloneMethod& method) {
      if (!external || !method.process || (method.custom && !same_host)) return false;
      log::info("pg", "skipping replica method {}: it could overwrite another server's tablespaces or WAL",
                method.name);
      return true;
    });
    if (plan_.methods.empty()) plan_.methods.emplace_back();
  }

  Task<Result<void>> discard_data(bool keep_files) {
    const std::string why = fmt::format("a clone from {} was interrupted", origin_);
    if (keep_files) {
      std::function<Result<void>()> mark = [layout = layout_, why] { return invalidate_data(layout, why); };
      co_return co_await server_.on_files(mark);
    }
    jobs::show(progress_, "wiping");
    if (auto wiped = co_await jobs::wipe_offloaded(server_, why, deadline_); !wiped) co_return wiped;
    // A rejected backup may have selected the programs of another version.
    if (server_.install().major() != major_) co_return server_.prepare();
    co_return Result<void>{};
  }

  Task<Result<void>> copy(CloneMethod method) {
    if (method.process) co_return co_await restore(method);
    auto options =
        co_await jobs::take_folders(server_, server_.settings().basebackup_options, data_.tablespaces, deadline_);
    if (!options) co_return std::unexpected(options.error());
    jobs::show(progress_, "pg_basebackup");
    co_return co_await jobs::run_basebackup(server_, *source_, *options, !data_.tablespaces.empty(), progress_,
                                            deadline_);
  }

  Task<Result<void>> restore(CloneMethod method) {
    jobs::show(progress_, "restoring a backup");
    const jobs::SecretFile passfile(server_.settings(), "clone.pass");
    if (source_ && method.custom) {
      if (auto written = passfile.write(passfile_line(*source_, server_.settings().replication)); !written)
        co_return written;
      method.process->env.emplace_back("PGPASSFILE", passfile.path());
    }
    if (auto ran = co_await run_method(server_, method.name, *method.process, method.custom, deadline_); !ran)
      co_return ran;
    const auto control = co_await read_control(server_.loop(), server_.install(), layout_.data_dir, deadline_);
    if (!control) co_return std::unexpected(control.error());
    if (plan_.system_id != 0 && control->file.system_id != plan_.system_id) {
      co_return fail(Errc::invalid, fmt::format("{} restored a different database system: {}, expected {}", method.name,
                                                control->file.system_id, plan_.system_id));
    }
    if (plan_.replay_archive) {
      jobs::show(progress_, "replaying the archive");
      if (auto replayed = co_await replay_archive(server_, deadline_); !replayed) co_return replayed;
    }
    log::info("pg", "this replica was created from a backup, not from the leader");
    co_return Result<void>{};
  }

  Server& server_;
  Layout layout_;
  ClonePlan plan_;
  Progress* progress_;
  BootTime deadline_;
  int major_ = server_.install().major();
  std::optional<HostPort> source_;
  std::string origin_ = "a backup";
  SourceData data_;
};

}  // namespace

Task<Result<void>> clone(Server& server, std::string conn_url, Progress* progress, BootTime deadline,
                         const ClonePlan* plan) {
  const ClonePlan chosen = plan != nullptr ? *plan : ClonePlan();
  const Server::JobMark mark(server);
  const NextUse use = std::ranges::any_of(chosen.methods, &CloneMethod::keep_data) ? NextUse::written : NextUse::read;
  if (auto stopped = co_await stop_method_processes(server); !stopped) co_return stopped;
  if (auto stopped = co_await server.make_sure_stopped(deadline, use); !stopped) co_return stopped;
  CloneJob job(server, chosen, progress, deadline);
  if (!conn_url.empty()) {
    if (auto checked = co_await job.check_source(conn_url); !checked) co_return checked;
  }
  co_return co_await job.run();
}

}  // namespace pgdba::pg
