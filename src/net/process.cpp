#include "net/process.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <grp.h>
#include <poll.h>
#include <pwd.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <cerrno>
#include <csignal>
#include <cstring>

#include "base/text.h"
#include "net/asio_util.h"
#include "os/process.h"
#include "os/identity.h"
#include "os/spawn.h"

extern char** environ;

namespace pgdba::net {
namespace {

constexpr auto kWaitForPidfd = static_cast<idtype_t>(3);  // P_PIDFD, which glibc declares only since 2.36

std::vector<std::string> environment(const ProcessSpec& spec) {
  std::vector<std::string> out;
  auto replaced = [&](std::string_view name) {
    for (const auto& [key, value] : spec.env) {
      if (key == name) return true;
    }
    return false;
  };
  if (!spec.clean_env) {
    for (char** entry = environ; *entry != nullptr; ++entry) {
      std::string_view text = *entry;
      if (!replaced(text.substr(0, text.find('=')))) out.emplace_back(text);
    }
  }
  for (const auto& [key, value] : spec.env) {
    if (!value.empty()) out.push_back(key + "=" + value);
  }
  return out;
}

Result<std::string> find_program(const std::string& name) {
  if (name.empty()) return fail(Errc::invalid, "no program given");
  if (name.find('/') != std::string::npos) return name;
  const char* path = getenv("PATH");
  for (const std::string& dir : split(path != nullptr ? path : "/usr/local/bin:/usr/bin:/bin", ':')) {
    std::string candidate = (dir.empty() ? "." : dir) + "/" + name;
    if (access(candidate.c_str(), X_OK) == 0) return candidate;
  }
  return fail(Errc::not_found, fmt::format("cannot start {}: not found in PATH", name));
}

int pidfd_open(pid_t pid) { return static_cast<int>(syscall(SYS_pidfd_open, pid, 0)); }

Result<void> pidfd_signal(int pidfd, int signal) {
  if (syscall(SYS_pidfd_send_signal, pidfd, signal, nullptr, 0) == 0) return {};
  return os::fail_errno(errno == ESRCH ? Errc::not_found : Errc::denied, "cannot send a signal");
}

bool readable_now(int fd) {
  pollfd entry{fd, POLLIN, 0};
  return poll(&entry, 1, 0) > 0;
}

bool readable_by(int fd, BootTime deadline) {
  pollfd entry{fd, POLLIN, 0};
  for (BootTime now = os::boot_now(); now < deadline; now = os::boot_now()) {
    // poll() does not count a suspend, so the clock is read again each second.
    const auto wait = std::chrono::ceil<std::chrono::milliseconds>(std::min<Duration>(deadline - now, 1s));
    if (poll(&entry, 1, static_cast<int>(wait.count())) > 0) return true;
  }
  return readable_now(fd);
}

std::unexpected<Error> killed_late(std::string_view name, std::string_view output) {
  std::string_view tail = trim(output);
  if (tail.size() > 500) tail.remove_prefix(tail.size() - 500);
  return fail(Errc::timeout, fmt::format("{} timed out and was killed{}{}", name, tail.empty() ? "" : ": ", tail));
}

// `read_end` is set when the output is captured. If `errors` is open, it becomes the child's stderr.
Result<os::Spawned> launch(const ProcessSpec& spec, os::Fd& read_end, os::Fd errors = {}) {
  auto planned = plan_spawn(spec);
  if (!planned) return std::unexpected(planned.error());
  os::SpawnPlan& plan = *planned;
  plan.err = std::move(errors);
  switch (spec.output) {
    case ProcessSpec::Output::inherit: break;
    case ProcessSpec::Output::discard: plan.out = os::Fd(fcntl(plan.in.get(), F_DUPFD_CLOEXEC, 3)); break;
    case ProcessSpec::Output::append:
      plan.out = os::Fd(open(spec.append_to.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600));
      if (!plan.out) return os::fail_errno(Errc::invalid, "cannot write " + spec.append_to);
      break;
    case ProcessSpec::Output::capture: {
      int ends[2];
      if (pipe2(ends, O_CLOEXEC) != 0) return os::fail_errno(Errc::unavailable, "could not create a pipe");
      read_end = os::Fd(ends[0]);
      plan.out = os::Fd(ends[1]);
      break;
    }
  }
  if (!spec.input.empty()) {
    plan.in = os::Fd(memfd_create("input", MFD_CLOEXEC));
    if (!plan.in || ::pwrite(plan.in.get(), spec.input.data(), spec.input.size(), 0) != std::ssize(spec.input))
      return os::fail_errno(Errc::unavailable, "could not store the input of " + spec.argv[0]);
  }
  return os::spawn(std::move(plan));
}

}  // namespace

std::string ExitStatus::describe() const {
  if (code) return fmt::format("exited with code {}", *code);
  if (!signal) return "is running";
  const char* name = sigabbrev_np(*signal);
  return fmt::format("was killed by signal {} (SIG{})", *signal, name != nullptr ? name : "?");
}

Result<RunAs> find_user(const std::string& name) {
  std::array<char, 16384> buffer;
  passwd entry{};
  passwd* found = nullptr;
  getpwnam_r(name.c_str(), &entry, buffer.data(), buffer.size(), &found);
  if (found == nullptr) return fail(Errc::not_found, fmt::format("user {} does not exist", name));
  return RunAs{found->pw_uid, found->pw_gid, os::groups_of(name, found->pw_gid), found->pw_dir};
}

Result<os::SpawnPlan> plan_spawn(const ProcessSpec& spec) {
  os::SpawnPlan plan;
  auto path = find_program(spec.argv.empty() ? std::string() : spec.argv[0]);
  if (!path) return std::unexpected(path.error());
  plan.path = std::move(*path);
  plan.env = environment(spec);
  plan.argv = spec.argv;
  plan.cwd = spec.cwd;
  plan.own_group = spec.own_group;
  plan.own_session = spec.own_session;
  plan.parent_death_signal = spec.parent_death_signal;
  plan.umask = spec.umask;
  plan.keeps_modes = spec.keeps_modes;
  if (spec.run_as) {
    plan.switch_user = true;
    plan.uid = spec.run_as->uid;
    plan.gid = spec.run_as->gid;
    plan.groups = spec.run_as->groups;
  }
  plan.in = os::Fd(open("/dev/null", O_RDWR | O_CLOEXEC));
  if (!plan.in) return os::fail_errno(Errc::unavailable, "cannot open /dev/null");
  return plan;
}

// ---- without a loop

Result<ExitStatus> reap_child(pid_t pid, BootTime deadline) {
  const os::Fd pidfd(pidfd_open(pid));
  if (pidfd && !readable_by(pidfd.get(), deadline)) {
    (void)pidfd_signal(pidfd.get(), SIGKILL);
    // A process that waits for a dead disk does not even end by SIGKILL.
    if (readable_by(pidfd.get(), os::boot_now() + 2s)) waitpid(pid, nullptr, WNOHANG);
    return fail(Errc::timeout, fmt::format("process {} timed out and was killed", pid));
  }
  int status = 0;
  while (waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  if (WIFEXITED(status)) return ExitStatus{WEXITSTATUS(status), std::nullopt};
  return ExitStatus{std::nullopt, WTERMSIG(status)};
}

Result<ProcessResult> run_process_blocking(const ProcessSpec& spec, BootTime deadline) {
  os::Fd read_end;
  auto child = launch(spec, read_end);
  if (!child) return std::unexpected(child.error());
  std::string output;
  std::array<char, 8192> buffer;
  while (read_end && readable_by(read_end.get(), deadline)) {
    const ssize_t size = read(read_end.get(), buffer.data(), buffer.size());
    if (size < 0 && errno == EINTR) continue;
    if (size <= 0) break;
    output.append(buffer.data(), static_cast<size_t>(size));
    if (output.size() > spec.capture_bytes) output.erase(0, output.size() - spec.capture_bytes);
    if (os::boot_now() >= deadline) break;
  }
  if (!readable_by(child->pidfd.get(), deadline)) {
    kill(spec.own_group || spec.own_session ? -child->pid : child->pid, SIGKILL);
    (void)reap_child(child->pid, deadline);
    return killed_late(spec.argv[0], output);
  }
  auto status = reap_child(child->pid, deadline);
  if (!status) return std::unexpected(status.error());
  return ProcessResult{*status, std::move(output)};
}

Result<void> start_and_forget(ProcessSpec spec) {
  spec.output = ProcessSpec::Output::discard;
  os::Fd none;
  if (auto child = launch(spec, none); !child) return std::unexpected(child.error());
  return {};
}

// ---- Process

struct Process::Impl {
  Impl(Loop& l, os::Spawned child, size_t limit)
      : loop(l),
        pid(child.pid),
        capture_bytes(limit),
        pidfd(l.context(), child.pidfd.release()),
        pipe(l.context()),
        ended(l) {}
  // The child is reaped only here: until then neither its pid nor its group can belong to anybody else.
  ~Impl() {
    siginfo_t info{};
    waitid(kWaitForPidfd, static_cast<id_t>(pidfd.native_handle()), &info, WEXITED | WNOHANG);
  }

  Loop& loop;
  pid_t pid;
  uint64_t start_time = 0;
  bool group = false;
  bool detached = false;
  size_t capture_bytes;
  asio::posix::stream_descriptor pidfd;
  asio::posix::stream_descriptor pipe;
  std::string output;
  os::Fd errors;  // a file in memory
  std::optional<ExitStatus> status;
  bool finished = false;  // ended and its output read
  Event ended;

  std::optional<ExitStatus> look() const {
    siginfo_t info{};
    int fd = const_cast<asio::posix::stream_descriptor&>(pidfd).native_handle();
    if (waitid(kWaitForPidfd, static_cast<id_t>(fd), &info, WEXITED | WNOWAIT | WNOHANG) != 0) return std::nullopt;
    if (info.si_pid == 0) return std::nullopt;
    if (info.si_code == CLD_EXITED) return ExitStatus{info.si_status, std::nullopt};
    return ExitStatus{std::nullopt, info.si_status};
  }

  static Task<void> read_output(std::shared_ptr<Impl> self) {
    std::array<char, 8192> buffer;
    while (true) {
      auto [ec, size] = co_await self->pipe.async_read_some(asio::buffer(buffer), as_result);
      if (ec) break;
      self->output.append(buffer.data(), size);
      if (self->output.size() > self->capture_bytes) {
        self->output.erase(0, self->output.size() - self->capture_bytes);
      }
    }
  }

  static Task<void> watch(std::shared_ptr<Impl> self) {
    Job reader;
    if (self->pipe.is_open()) reader = self->loop.start(read_output(self), "process output");
    while (!(self->status = self->look())) {
      co_await self->pidfd.async_wait(asio::posix::stream_descriptor::wait_read, as_result);
      co_await checkpoint();
    }
    // Its own children may hold the pipe open for ever.
    co_await self->loop.run_until(reader.join(), self->loop.after(100ms));
    co_await reader.stop();
    self->finished = true;
    self->ended.notify();
  }
};

Result<std::unique_ptr<Process>> Process::start(Loop& loop, ProcessSpec spec) {
  os::Fd read_end, errors, childs_errors;
  if (spec.separate_errors) {
    errors = os::Fd(memfd_create("errors", MFD_CLOEXEC));
    if (errors) childs_errors = os::Fd(fcntl(errors.get(), F_DUPFD_CLOEXEC, 3));
    if (!childs_errors) return os::fail_errno(Errc::unavailable, "could not store the errors of a child process");
  }
  auto child = launch(spec, read_end, std::move(childs_errors));
  if (!child) return std::unexpected(child.error());
  auto impl = std::make_shared<Impl>(loop, std::move(*child), spec.capture_bytes);
  impl->errors = std::move(errors);
  impl->group = spec.own_group || spec.own_session;
  impl->start_time = process_start_time(impl->pid).value_or(0);
  if (read_end) impl->pipe.assign(read_end.release());
  loop.spawn(Impl::watch(impl), "process watch");
  return std::unique_ptr<Process>(new Process(std::move(impl)));
}

Process::~Process() {
  if (impl_->detached || impl_->look()) return;
  if (impl_->group) {
    (void)kill_group(SIGKILL);
  } else {
    (void)signal(SIGKILL);
  }
}

pid_t Process::pid() const { return impl_->pid; }
uint64_t Process::start_time() const { return impl_->start_time; }
std::optional<ExitStatus> Process::status() const { return impl_->look(); }
const std::string& Process::output() const { return impl_->output; }

std::string Process::error_output() const {
  struct stat file{};
  if (!impl_->errors || fstat(impl_->errors.get(), &file) != 0) return {};
  std::string out(std::min(static_cast<size_t>(file.st_size), impl_->capture_bytes), '\0');
  const ssize_t size = pread(impl_->errors.get(), out.data(), out.size(), file.st_size - std::ssize(out));
  out.resize(static_cast<size_t>(std::max<ssize_t>(size, 0)));
  return out;
}

void Process::detach() { impl_->detached = true; }

Task<Result<ExitStatus>> Process::wait(BootTime deadline) {
  std::shared_ptr<Impl> impl = impl_;
  while (!impl->finished) {
    if (!co_await impl->ended.wait_until(deadline) && !impl->finished) {
      co_return fail(Errc::timeout, fmt::format("process {} is still running", impl->pid));
    }
  }
  co_return *impl->status;
}

Result<void> Process::signal(int signal) {
  if (impl_->look()) return fail(Errc::not_found, fmt::format("process {} has exited", impl_->pid));
  return pidfd_signal(impl_->pidfd.native_handle(), signal);
}

Result<void> Process::kill_group(int signal) {
  if (!impl_->group) return fail(Errc::bug, "the process has no group of its own");
  if (kill(-impl_->pid, signal) == 0) return {};
  return os::fail_errno(errno == ESRCH ? Errc::not_found : Errc::denied, "cannot signal a group");
}

Task<Result<ProcessResult>> run_process(Loop& loop, ProcessSpec spec, BootTime deadline) {
  std::string name = spec.argv.empty() ? "" : spec.argv[0];
  auto process = Process::start(loop, std::move(spec));
  if (!process) co_return std::unexpected(process.error());
  auto status = co_await (*process)->wait(deadline);
  if (status) co_return ProcessResult{*status, (*process)->output()};
  if (auto killed = (*process)->kill_group(SIGKILL); !killed) (void)(*process)->signal(SIGKILL);
  (void)co_await (*process)->wait(loop.after(2s));
  co_return killed_late(name, (*process)->output());
}

// ---- ProcessWatch

Result<uint64_t> process_start_time(pid_t pid) {
  const auto process = os::read_stat(pid);
  if (!process || process->gone()) return fail(Errc::not_found, fmt::format("process {} does not exist", pid));
  return process->id.start_ticks;
}

struct ProcessWatch::Impl {
  Impl(Loop& loop, pid_t p, int fd) : pid(p), pidfd(loop.context(), fd), ended(loop) {}
  pid_t pid;
  asio::posix::stream_descriptor pidfd;
  Event ended;
  Job job;

  bool alive() { return !readable_now(pidfd.native_handle()); }

  static Task<void> watch(std::shared_ptr<Impl> self) {
    while (self->alive()) {
      co_await self->pidfd.async_wait(asio::posix::stream_descriptor::wait_read, as_result);
      co_await checkpoint();
    }
    self->ended.notify();
  }
};

Result<std::unique_ptr<ProcessWatch>> ProcessWatch::open(Loop& loop, pid_t pid, std::optional<uint64_t> start_time) {
  int fd = pid > 0 ? pidfd_open(pid) : -1;
  if (fd < 0) return fail(Errc::not_found, fmt::format("process {} does not exist", pid));
  auto impl = std::make_shared<Impl>(loop, pid, fd);
  auto now = process_start_time(pid);
  if (!now || (start_time && *now != *start_time)) {
    return fail(Errc::not_found, fmt::format("process {} no longer exists{}", pid, now ? "; its PID was reused" : ""));
  }
  impl->job = loop.start(Impl::watch(impl), "process watch");
  return std::unique_ptr<ProcessWatch>(new ProcessWatch(std::move(impl)));
}

ProcessWatch::~ProcessWatch() { impl_->job.cancel(); }

pid_t ProcessWatch::pid() const { return impl_->pid; }
bool ProcessWatch::alive() const { return impl_->alive(); }

Task<bool> ProcessWatch::exited(BootTime deadline) {
  std::shared_ptr<Impl> impl = impl_;
  while (impl->alive()) {
    if (!co_await impl->ended.wait_until(deadline)) co_return !impl->alive();
  }
  co_return true;
}

Result<void> ProcessWatch::signal(int signal) {
  if (!impl_->alive()) return fail(Errc::not_found, fmt::format("process {} has exited", impl_->pid));
  return pidfd_signal(impl_->pidfd.native_handle(), signal);
}

}  // namespace pgdba::net
