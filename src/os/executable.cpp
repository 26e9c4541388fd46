#include "os/executable.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstring>

#include "base/text.h"
#include "os/clock.h"
#include "os/spawn.h"

namespace pgdba::os {

namespace {

constexpr Duration kCheckTimeout = 10s;

std::vector<std::string> read_proc_list(pid_t pid, const char* file) {
  std::string text = read_prefix(fmt::format("/proc/{}/{}", pid, file), 1 << 20);
  if (text.empty()) return {};
  text.pop_back();
  return split(text, '\0');
}

std::vector<char*> exec_array(std::vector<std::string>& texts) {
  std::vector<char*> out;
  for (std::string& text : texts) out.push_back(text.data());
  out.push_back(nullptr);
  return out;
}

Result<std::string> run_check(const Fd& executable, const Invocation& invocation) {
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC | O_NONBLOCK) != 0) return fail_errno(Errc::unavailable, "pipe failed");
  const Fd reader(ends[0]);
  SpawnPlan plan;
  plan.path = "/proc/self/fd/0";  // spawn() passes only the standard streams
  plan.in = Fd(::fcntl(executable.get(), F_DUPFD_CLOEXEC, 3));
  plan.out = Fd(ends[1]);
  plan.argv = invocation.argv;
  plan.env = invocation.environment;
  const auto child = spawn(std::move(plan));
  if (!child) return fail(Errc::invalid, child.error().text.substr(child.error().text.rfind(": ") + 2));
  int status = 0;
  for (const BootTime deadline = boot_now() + kCheckTimeout; ::waitpid(child->pid, &status, WNOHANG) == 0;) {
    if (boot_now() >= deadline) ::kill(child->pid, SIGKILL);
    if (boot_now() >= deadline + 1s) return fail(Errc::timeout, "it did not exit in time");
    ::usleep(2000);
  }
  std::string output;
  read_up_to(reader, 2000, output);
  if (status == 0) return output;
  if (WIFSIGNALED(status)) return fail(Errc::invalid, fmt::format("it was terminated by signal {}", WTERMSIG(status)));
  return fail(Errc::invalid, fmt::format("exit code {}: {}", WEXITSTATUS(status), trim(output)));
}

}  // namespace

Result<void> write_run_file(const std::string& path, const ProcessId& process) {
  return write_atomic(path, fmt::format("pid={}\nstart={}\nboot={}\n", process.pid, process.start_ticks, boot_id()),
                      0600, false);
}

ProcessId own_process() {
  const auto stat = read_stat(::getpid());
  return stat ? stat->id : ProcessId{::getpid(), 0};
}

// /proc/PID/exe is the last choice, because it follows a file that was renamed and ignores symbolic links.
std::string installed_path(pid_t pid) {
  const auto argv = read_proc_list(pid, "cmdline");
  if (!argv.empty() && argv.front().starts_with('/') && !argv.front().starts_with("/proc/")) return argv.front();
  const std::string prefix = std::string(kExecutableVariable) + "=";
  for (const std::string& variable : read_proc_list(pid, "environ")) {
    if (variable.starts_with(prefix)) return variable.substr(prefix.size());
  }
  return executable_of(pid);
}

std::string file_identity(const std::string& path) {
  struct stat info{};
  return ::stat(path.c_str(), &info) == 0 ? fmt::format("{}:{}", info.st_dev, info.st_ino) : "";
}

bool runs_other_file(pid_t pid, const std::string& path) {
  const std::string running = file_identity(fmt::format("/proc/{}/exe", pid)), installed = file_identity(path);
  return !running.empty() && !installed.empty() && running != installed;
}

Invocation own_invocation() {
  Invocation out{read_proc_list(::getpid(), "cmdline"), {}};
  for (char** variable = environ; *variable != nullptr; ++variable) out.environment.emplace_back(*variable);
  return out;
}

Result<Fd> open_executable(const std::string& path) {
  Fd file(::open(path.c_str(), O_PATH | O_CLOEXEC));
  if (!file) return fail_errno(Errc::invalid, "could not open " + path);
  return file;
}

Result<void> check_executable(const Fd& executable, const std::optional<Invocation>& validation) {
  auto output = run_check(executable, {{"pgdba", kCheckCommand}, own_invocation().environment});
  if (output && !output->ends_with(kCheckOutput)) output = fail(Errc::invalid, "it is not a compatible pgdba");
  if (output && validation) output = run_check(executable, *validation);
  if (!output) return fail(Errc::invalid, "the installed executable is not usable: " + output.error().text);
  return {};
}

Error execute(const Fd& executable, Invocation invocation) {
  ::fexecve(executable.get(), exec_array(invocation.argv).data(), exec_array(invocation.environment).data());
  return errno_error("could not run the installed executable");
}

Result<ProcessId> start_sibling(const Fd& executable, Invocation invocation, const Fd& channel) {
  const auto argv = exec_array(invocation.argv), environment = exec_array(invocation.environment);
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC | O_NONBLOCK) != 0) return fail_errno(Errc::unavailable, "pipe failed");
  const Fd reader(ends[0]), writer(ends[1]);
  pid_t sibling = -1;
  const pid_t child = ::fork();
  if (child < 0) return fail_errno(Errc::unavailable, "fork failed");
  if (child == 0) {
    sibling = ::fork();
    if (sibling != 0) ::_exit(::write(writer.get(), &sibling, sizeof sibling) > 0 ? 0 : 1);
    ::fcntl(channel.get(), F_SETFD, 0);
    ::fexecve(executable.get(), argv.data(), environment.data());
    ::_exit(127);
  }
  ::waitpid(child, nullptr, 0);
  const auto stat = ::read(reader.get(), &sibling, sizeof sibling) > 0 ? read_stat(sibling) : std::nullopt;
  if (!stat) return fail(Errc::unavailable, "the new process did not start");
  return stat->id;
}

void close_inherited_descriptors(int keep) {
  for (const std::string& name : list_folder("/proc/self/fd")) {
    if (const auto fd = static_cast<int>(parse_int(name).value_or(0)); fd > STDERR_FILENO && fd != keep) ::close(fd);
  }
}

}  // namespace pgdba::os
