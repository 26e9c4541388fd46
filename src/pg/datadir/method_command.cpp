#include "pg/datadir/method_command.h"

#include <fmt/format.h>

#include <csignal>

#include "base/text.h"
#include "net/log.h"
#include "os/process.h"
#include "pg/datadir/job_steps.h"
#include "pg/server/processes.h"
#include "pg/wal/history.h"

namespace pgdba::pg {

namespace {

// Identifies the descendants of a method's command, which can outlive the agent.
constexpr const char* kMethodVariable = "PGDBA_METHOD_OF";
constexpr Duration kMethodKillTimeout = 60s;

Result<void> tidy_restored_files(const Layout& layout) {
  // Some backup tools omit the configuration files, so Patroni keeps copies of them.
  for (const std::string& path :
       {layout.postgresql_conf(), layout.base_conf(), layout.hba_conf(), layout.ident_conf()}) {
    if (os::target_exists(path) || !os::target_exists(path + ".backup")) continue;
    if (auto copied = os::copy_durably(path + ".backup", path); !copied) return copied;
  }
  int error = 0;
  for (const std::string& slot : os::list_folder(layout.in_data("pg_replslot"), &error)) {
    if (auto removed = os::remove_tree(layout.in_data("pg_replslot/" + slot)); !removed) return removed;
  }
  if (auto removed = os::remove_durably(layout.in_data("promote")); !removed) return removed;
  if (auto removed = os::remove_durably(layout.postmaster_pid()); !removed) return removed;
  return remove_history_stubs(layout);
}

// Also stops a server that the command has left running, and creates the data directory if it is missing.
Task<Result<net::ProcessResult>> run_method_once(Server& server, net::ProcessSpec process, BootTime deadline) {
  const Layout layout = server.settings().layout;
  process.env.emplace_back(kMethodVariable, layout.state_dir);
  auto ran = co_await net::run_process(server.loop(), std::move(process), deadline);
  if (auto stopped = co_await stop_method_processes(server); !stopped) co_return std::unexpected(stopped.error());
  const BootTime limit = server.loop().after(kMethodKillTimeout);
  while (!kill_unguarded(layout)) {
    if (server.loop().now() >= limit) co_return fail(Errc::timeout, "some processes of PostgreSQL cannot be killed");
    co_await server.loop().sleep_for(20ms);
  }
  co_return ran;
}

// The shell replaces itself with a simple command, which then receives the parent-death signal. In a list of commands,
// `exec` would skip all but the first.
std::string shell_script(std::string_view command) {
  if (command.ends_with(';') && !command.ends_with("\\;")) command.remove_suffix(1);
  const bool assigns = command.substr(0, command.find(' ')).find('=') != std::string_view::npos;
  const bool simple = !assigns && command.find_first_of(";&|(\n") == std::string_view::npos;
  return fmt::format("{}{} \"$@\"", simple ? "exec " : "", command);
}

}  // namespace

net::ProcessSpec method_process(const std::string& command, const std::vector<std::string>& arguments) {
  net::ProcessSpec spec;
  spec.argv = {"/bin/sh", "-c", shell_script(trim(command)), "sh"};
  spec.argv.insert(spec.argv.end(), arguments.begin(), arguments.end());
  spec.env.emplace_back("NOTIFY_SOCKET", "");
  spec.parent_death_signal = SIGKILL;
  return spec;
}

Task<Result<void>> stop_method_processes(Server& server) {
  std::function<Result<void>()> stop = [layout = server.settings().layout]() -> Result<void> {
    if (!os::target_exists(layout.unusable_mark())) return {};
    auto killed = os::kill_node({fmt::format("{}={}", kMethodVariable, layout.state_dir), ""}, kMethodKillTimeout);
    if (!killed) return std::unexpected(killed.error());
    return prepare(layout);
  };
  co_return co_await server.on_files(stop);
}

Task<Result<void>> run_method(Server& server, std::string name, net::ProcessSpec process, bool may_repeat,
                              BootTime deadline) {
  const Layout layout = server.settings().layout;
  const auto has_data = [&] {
    return data_dir_major(layout.data_dir) != 0 && os::target_exists(layout.in_data("global/pg_control"));
  };
  auto ran = co_await run_method_once(server, process, deadline);
  // Patroni does not create the data directory, and commands such as `cp -a` depend on that.
  if (may_repeat && ran && data_dir_major(layout.data_dir) == 0) {
    if (ran->status.success()) {
      if (auto wiped = co_await jobs::wipe_offloaded(server, name + " was interrupted", deadline); !wiped)
        co_return wiped;
    }
    if (::rmdir(layout.data_dir.c_str()) == 0) {
      log::info("pg", "nothing was restored into the empty data directory; trying again without the directory: {}",
                jobs::with_output(name, ran->status, ran->output).text);
      ran = co_await run_method_once(server, process, deadline);
    }
  }
  if (!ran) co_return std::unexpected(ran.error());
  if (!ran->status.success()) co_return std::unexpected(jobs::with_output(name, ran->status, ran->output));
  if (!has_data())
    co_return fail(Errc::invalid, fmt::format("{} did not create a data directory in {}", name, layout.data_dir));
  if (auto found = server.prepare(); !found) co_return fail(Errc::invalid, found.error().text);
  std::function<Result<void>()> tidy = [layout] { return tidy_restored_files(layout); };
  co_return co_await server.on_files(tidy);
}

}  // namespace pgdba::pg
