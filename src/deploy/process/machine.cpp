#include "deploy/process/machine.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <ctime>
#include <thread>

#include "base/text.h"
#include "deploy/config/monitoring.h"
#include "deploy/process/leftovers.h"
#include "deploy/supervisor/supervisor.h"
#include "os/clock.h"
#include "os/files.h"
#include "os/ports.h"

namespace pgdba::deploy {

namespace {

constexpr Duration kPoolerDrainTime = 5s;

// Backends overwrite their command line with a title: "postgres: pg: checkpointer".
bool is_postmaster(const os::ProcessStat& process) {
  return process.name.starts_with("postgres") && !os::command_line(process.id.pid).starts_with("postgres: ");
}

// Requests a fast shutdown. False if no postmaster can respond.
bool shut_down_postmasters(const std::vector<os::ProcessStat>& processes) {
  bool found = false;
  for (const os::ProcessStat& process : processes) {
    if (!is_postmaster(process) || process.frozen()) continue;
    os::send_signal(process.id, SIGINT);
    found = true;
  }
  return found;
}

Reached count(const std::vector<os::ProcessStat>& processes) {
  Reached out;
  for (const os::ProcessStat& process : processes) {
    out.pids.push_back(process.id.pid);
    if (process.name.starts_with("postgres")) {
      (is_postmaster(process) ? out.postmasters : out.backends)++;
    } else if (process.name.starts_with("pgdba")) {
      std::string command = os::command_line(process.id.pid);
      bool guards = command.find(" guardian") != std::string::npos, pools = command.find(" pooler ") != std::string::npos;
      (guards ? out.guardians : pools ? out.poolers : out.agents)++;
    } else {
      out.others++;
    }
  }
  return out;
}

}  // namespace

std::string describe(const Reached& reached) {
  std::vector<std::string> parts;
  if (reached.agents) parts.emplace_back("agent");
  if (reached.guardians) parts.emplace_back("guardian");
  if (reached.postmasters) parts.emplace_back("postgres");
  if (reached.poolers) parts.emplace_back("pooler");
  int more = reached.backends + reached.others;
  if (parts.empty()) return more == 0 ? "nothing" : more == 1 ? "1 process" : fmt::format("{} processes", more);
  std::string out = join(parts, ", ");
  if (more > 0) out += fmt::format(" and {} more process{}", more, more == 1 ? "" : "es");
  return out;
}

std::vector<std::string> Machine::names() const {
  std::vector<std::string> out;
  for (const auto& node : cluster_.nodes) out.push_back(node.name);
  for (const auto& member : cluster_.etcd) out.push_back(member.name);
  if (cluster_.pooler_port != 0) out.emplace_back(kPooler);
  for (std::string& name : monitors(cluster_)) out.push_back(std::move(name));
  return out;
}

std::vector<std::string> Machine::names_of_etcd() const {
  std::vector<std::string> out;
  for (const auto& member : cluster_.etcd) out.push_back(member.name);
  return out;
}

os::NodeMark Machine::mark(const std::string& name) const {
  std::string data = is_node(name) ? cluster_.data_dir(name) : std::string();
  if (char* real = data.empty() ? nullptr : ::realpath(data.c_str(), nullptr)) {
    data = real;
    ::free(real);
  }
  return {node_marker(cluster_.node_folder(name)), data};
}

ProcessReport Machine::report(const std::string& name) const {
  ProcessReport out{
      name, is_node(name), supervised_.read_want(name), supervised_.running(name), false, supervised_.read_exits(name)};
  if (out.id) {
    auto stat = os::read_stat(out.id->pid);
    out.frozen = stat && stat->frozen();
  }
  return out;
}

NodePids Machine::pids(const std::string& node) const {
  NodePids out;
  if (auto id = supervised_.running(node)) out.agent = id->pid;
  auto text = os::read_file(cluster_.data_dir(node) + "/postmaster.pid", 4096);
  auto pid = text ? parse_int(trim(text->substr(0, text->find('\n')))) : std::nullopt;
  auto stat = pid ? os::read_stat(static_cast<pid_t>(*pid)) : std::nullopt;
  // The file outlives a killed postmaster, and its pid may be anybody's by then.
  if (!stat || stat->gone() || !stat->name.starts_with("postgres")) return out;
  if (os::command_line(stat->id.pid).find(cluster_.data_dir(node)) == std::string::npos) return out;
  out.postmaster = stat->id.pid;
  auto parent = os::read_stat(stat->parent);
  if (parent && os::command_line(parent->id.pid).find(" guardian") != std::string::npos) out.guardian = parent->id.pid;
  return out;
}

bool Machine::supervisor_is_another_program() const {
  auto id = supervisor();
  struct stat theirs {
  }, ours{};
  if (!id || ::stat(fmt::format("/proc/{}/exe", id->pid).c_str(), &theirs) != 0 || ::stat("/proc/self/exe", &ours) != 0)
    return false;
  return theirs.st_ino != ours.st_ino || theirs.st_dev != ours.st_dev;
}

bool Machine::anything_runs() const {
  auto all = names();
  return supervisor() || std::ranges::any_of(all, [&](const std::string& name) { return !processes(name).empty(); });
}

Result<os::ProcessId> Machine::ensure_supervisor(const os::Identity& identity) const {
  if (auto id = supervisor()) return *id;
  auto program = program_for(identity, cluster_.root);
  if (!program) return std::unexpected(program.error());
  return start_supervisor(supervised_, cluster_.root + "/log/supervisor.log", identity, *program);
}

Result<void> Machine::stop_supervisor() const {
  auto id = supervisor();
  if (!id) return {};
  os::send_signal(*id, SIGTERM);
  os::send_signal(*id, SIGCONT);
  if (os::wait_gone({*id}, 2s)) return {};
  os::send_signal(*id, SIGKILL);
  if (os::wait_gone({*id}, 5s)) return {};
  return fail(Errc::timeout, fmt::format("the supervisor (process {}) did not exit", id->pid));
}

Result<Reached> Machine::stop(const std::string& name, Duration timeout) const {
  if (auto done = want(name, Want::stopped); !done) return std::unexpected(done.error());
  auto give_up = os::boot_now() + timeout;
  Reached reached = count(processes(name));
  auto id = supervised_.running(name);
  if (id) {
    // After SIGTERM, the pooler would wait for all idle clients. After SIGINT, it waits for those that hold a server connection.
    os::send_signal(*id, name == kPooler ? SIGINT : SIGTERM);
    // A frozen one would never notice.
    os::signal_node(mark(name), SIGCONT);
    os::wait_gone({*id}, name == kPooler ? std::min(timeout, kPoolerDrainTime) : timeout);
  }
  // The guardian and the last processes of PostgreSQL follow within moments.
  Duration grace = id ? Duration(2s) : Duration(0s);
  // PostgreSQL outlives an agent that has crashed, or that exits while the cluster is paused.
  if (os::boot_now() < give_up && shut_down_postmasters(processes(name))) grace = timeout;
  auto until = std::min(give_up, os::boot_now() + grace);
  while (!processes(name).empty() && os::boot_now() < until) std::this_thread::sleep_for(10ms);
  if (processes(name).empty()) return reached;
  // Before the timeout, only the pooler and helper processes such as pgBackRest can remain.
  reached.killed = os::boot_now() >= give_up;
  auto killed = os::kill_node(mark(name), 10s);
  if (!killed) return std::unexpected(killed.error());
  return reached;
}

Result<Reached> Machine::kill(const std::string& name) const {
  if (auto done = want(name, Want::killed); !done) return std::unexpected(done.error());
  Reached reached = count(processes(name));  // before: the dead have no command line
  remember_shared_memory(cluster_, name, processes(name));
  auto killed = os::kill_node(mark(name), 10s);
  if (!killed) return std::unexpected(killed.error());
  return reached;
}

Result<Reached> Machine::freeze(const std::string& name) const {
  return signal_until(name, SIGSTOP, true);
}
Result<Reached> Machine::thaw(const std::string& name) const {
  return signal_until(name, SIGCONT, false);
}

// A signal is taken when the process is next scheduled, which can be a while: one that runs on would make the fault half
// a fault.
Result<Reached> Machine::signal_until(const std::string& name, int signal, bool frozen) const {
  Reached reached = count(os::signal_node(mark(name), signal));
  auto give_up = os::boot_now() + 10s;
  for (;;) {
    auto left = processes(name);
    std::erase_if(left, [&](const os::ProcessStat& process) { return process.frozen() == frozen; });
    if (left.empty()) return reached;
    if (os::boot_now() >= give_up) {
      return fail(Errc::timeout, fmt::format("process {} ({}) of {} is in state {} after the signal", left.front().id.pid,
                                             left.front().name, name, left.front().state));
    }
    std::this_thread::sleep_for(5ms);
  }
}

Result<os::ProcessId> Machine::wait_started(const std::string& name, Duration patience) const {
  auto give_up = os::boot_now() + patience;
  for (;;) {
    if (auto id = supervised_.running(name)) return *id;
    if (os::boot_now() >= give_up)
      return fail(Errc::timeout, fmt::format("{} was not started in time", name));
    std::this_thread::sleep_for(5ms);
  }
}

Result<std::vector<std::string>> Machine::purge() const {
  for (const auto& node : cluster_.nodes) remove_shared_memory(cluster_, node.name);
  if (cluster_.socket_root != cluster_.root + "/run") {
    if (auto done = os::remove_tree(cluster_.socket_root); !done) return std::unexpected(done.error());
  }
  std::vector<std::string> left;
  for (const std::string& name : names()) {
    for (const os::ProcessStat& process : processes(name))
      left.push_back(fmt::format("process {} ({}) of {}", process.id.pid, process.name, name));
  }
  if (auto id = supervisor()) left.push_back(fmt::format("process {} (supervisor)", id->pid));
  if (left.empty()) {
    // cluster.json goes last: a purge that is killed half-way can be repeated.
    std::vector<std::string> last = {"cluster.json", "lock"};
    auto entries = os::list_folder(cluster_.root);
    std::ranges::stable_partition(
        entries, [&](const std::string& entry) { return std::ranges::find(last, entry) == last.end(); });
    for (const std::string& entry : entries) {
      if (auto done = os::remove_tree(cluster_.root + "/" + entry); !done) left.push_back(done.error().text);
    }
    // The folder above may be writable for the caller only (root); what `up` made there goes, too, when it is empty.
    os::ActAsCaller caller;
    ::rmdir(cluster_.root.c_str());
    std::string parent = cluster_.root.substr(0, cluster_.root.rfind('/'));
    if (parent.ends_with("/pgdba")) ::rmdir(parent.c_str());
  }
  for (uint16_t port : cluster_.ports()) {
    if (!os::port_is_free(port)) left.push_back(os::describe_holder(os::find_holder(port)));
  }
  for (const std::string& path : {cluster_.root, cluster_.socket_root}) {
    if (os::exists(path)) left.push_back(path + " still exists");
  }
  return left;
}

std::vector<std::string> log_sources(const ClusterFile& cluster) {
  std::vector<std::string> out = Machine(cluster).names();
  out.emplace_back(Supervised::supervisor);
  return out;
}

LogFiles log_files(const ClusterFile& cluster) {
  return [cluster](const std::string& source) {
    std::vector<std::string> out;
    const bool node = cluster.find_node(source) != nullptr;
    const std::string folder = node ? cluster.log_folder(source) : cluster.root + "/log";
    for (const std::string& name : os::list_folder(folder)) {
      if (node || name == source + ".log" || name == source + ".log.1") out.push_back(folder + "/" + name);
    }
    return out;
  };
}

}  // namespace pgdba::deploy
