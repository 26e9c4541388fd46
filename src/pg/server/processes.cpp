#include "pg/server/processes.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/ipc.h>
#include <sys/shm.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "base/text.h"
#include "os/durable.h"
#include "os/process.h"
#include "pg/server/program_names.h"

namespace pgdba::pg {

namespace {

// A DBA's shell may stand in the data directory as well: only these programs count.
bool is_postgres_or_job(pid_t pid) {
  const std::string program = os::executable_of(pid);
  const std::string name = program.substr(program.rfind('/') + 1);
  for (std::string_view known : {"postgres", "pg_basebackup", "pg_rewind", "initdb"}) {
    if (name == known || program_path("", known).ends_with("/" + name)) return true;
  }
  return false;
}

bool works_in(pid_t pid, const struct stat& folder) {
  struct stat cwd {};
  return ::stat(fmt::format("/proc/{}/cwd", pid).c_str(), &cwd) == 0 && cwd.st_dev == folder.st_dev &&
         cwd.st_ino == folder.st_ino;
}

}  // namespace

std::optional<PostmasterPid> read_postmaster_pid(const Layout& layout) {
  auto text = os::read_data_file(layout.postmaster_pid(), 65536);
  if (!text) return std::nullopt;
  std::vector<std::string> lines = split(*text, '\n');
  auto pid = lines.size() > 1 ? parse_int(trim(lines[0])) : std::nullopt;
  if (!pid || *pid <= 0) return std::nullopt;
  PostmasterPid out;
  out.pid = static_cast<pid_t>(*pid);
  if (lines.size() > 5) {
    out.port = static_cast<uint16_t>(parse_int(trim(lines[3])).value_or(0));
    out.socket_dir = std::string(trim(lines[4]));
    out.listen_addr = std::string(trim(lines[5]));
  }
  if (lines.size() > 7) {
    std::string_view line = trim(lines[6]);
    if (auto blank = line.rfind(' '); blank != std::string_view::npos)
      out.shm_id = static_cast<int>(parse_int(line.substr(blank + 1)).value_or(-1));
    out.status = std::string(trim(lines[7]));
  }
  return out;
}

std::vector<pid_t> processes_in(const std::string& data_dir) {
  std::vector<pid_t> out;
  struct stat folder {};
  if (::stat(data_dir.c_str(), &folder) != 0) return out;
  for (pid_t pid : os::all_pids()) {
    if (works_in(pid, folder) && is_postgres_or_job(pid)) out.push_back(pid);
  }
  return out;
}

pid_t restore_command_pid(const Layout& layout) {
  const auto postmaster = living_postmaster(layout);
  const std::vector<os::ProcessStat> all = os::all_processes();
  for (const os::ProcessStat& child : all) {
    if (child.parent != postmaster || os::command_line(child.id.pid).find(": startup") == std::string::npos) continue;
    const auto command = std::ranges::find(all, child.id.pid, &os::ProcessStat::parent);
    if (command != all.end()) return command->id.pid;
  }
  return 0;
}

std::optional<pid_t> living_postmaster(const Layout& layout) {
  auto file = read_postmaster_pid(layout);
  struct stat folder {};
  if (!file || ::stat(layout.data_dir.c_str(), &folder) != 0 || !works_in(file->pid, folder) ||
      !is_postgres_or_job(file->pid))
    return std::nullopt;
  return file->pid;
}

LocalAddress local_address(const Layout& layout, uint16_t port) {
  const LocalAddress ours{layout.run_dir, port};
  auto file = read_postmaster_pid(layout);
  if (!file || file->port == 0 || file->socket_dir == layout.run_dir || !living_postmaster(layout)) return ours;
  if (!file->socket_dir.empty()) return {file->socket_dir, file->port};
  const bool any = file->listen_addr.empty() || file->listen_addr == "*" || file->listen_addr == "0.0.0.0";
  return {any ? "127.0.0.1" : file->listen_addr, file->port};
}

bool shared_memory_in_use(int shm_id) {
  if (shm_id < 0) return false;
  shmid_ds segment{};
  return ::shmctl(shm_id, IPC_STAT, &segment) == 0 && segment.shm_nattch > 0;
}

void remove_own_socket_locks(const Layout& layout, const std::string& folders, uint16_t port) {
  for (const std::string& folder : split(folders, ',')) {
    std::string socket = fmt::format("{}/.s.PGSQL.{}", trim(folder), port);
    auto lock = os::read_data_file(socket + ".lock", 4096);
    if (!lock) continue;
    std::vector<std::string> lines = split(*lock, '\n');
    if (lines.size() < 2 || lines[1] != layout.data_dir) continue;
    ::unlink(socket.c_str());
    ::unlink((socket + ".lock").c_str());
  }
}

bool kill_unguarded(const Layout& layout) {
  auto file = read_postmaster_pid(layout);
  const auto postmaster = living_postmaster(layout);
  if (postmaster) ::kill(*postmaster, SIGSTOP);  // it dies last, as under a guardian
  std::vector<pid_t> left = processes_in(layout.data_dir);
  for (pid_t pid : left) {
    if (pid != postmaster) ::kill(pid, SIGKILL);
  }
  if (postmaster) ::kill(*postmaster, SIGKILL);
  // An unfinished copy can contain the postmaster.pid of its running source.
  if (!left.empty() || (file && shared_memory_in_use(file->shm_id) && !os::target_exists(layout.unusable_mark()))) return false;
  if (file) ::unlink(layout.postmaster_pid().c_str());
  return true;
}

}  // namespace pgdba::pg
