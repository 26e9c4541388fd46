#include "deploy/compose/docker.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <csignal>

#include "base/text.h"
#include "net/process.h"
#include "os/clock.h"
#include "os/files.h"
#include "os/spawn.h"

namespace pgdba::deploy {

namespace {

constexpr size_t kMostOutput = 8 * 1024 * 1024;
constexpr size_t kMostComplaint = 16 * 1024;

// One pipe's reading end, and what of its last line is still missing.
struct Stream {
  os::Fd fd;
  std::string rest;
};

Result<os::SpawnPlan> plan_docker(const DockerCall& call) {
  net::ProcessSpec spec;
  spec.argv = {"docker"};
  spec.argv.insert(spec.argv.end(), call.arguments.begin(), call.arguments.end());
  spec.cwd = call.folder;
  // Whoever ends this command ends what it began, too; the next one goes on from there.
  spec.parent_death_signal = SIGTERM;
  spec.own_group = false;
  for (const std::string& name : call.without) spec.env.emplace_back(name, "");
  auto plan = net::plan_spawn(spec);
  if (!plan && plan.error().code == Errc::not_found) return fail(Errc::not_found, "could not find `docker` in PATH");
  if (!plan) return plan;
  // The spec would remove a variable that is empty, and Compose tells that from one that is not set.
  for (const std::string& variable : call.variables) {
    const std::string name = variable.substr(0, variable.find('=')) + "=";
    std::erase_if(plan->env, [&](const std::string& entry) { return entry.starts_with(name); });
    plan->env.push_back(variable);
  }
  return plan;
}

std::vector<std::string> take_lines(std::string& rest, bool all) {
  std::vector<std::string> out;
  size_t begin = 0;
  for (size_t end; (end = rest.find('\n', begin)) != std::string::npos; begin = end + 1)
    out.push_back(rest.substr(begin, end - begin));
  rest.erase(0, begin);
  if (all && !rest.empty()) out.push_back(std::exchange(rest, {}));
  return out;
}

std::string command_of(const DockerCall& call) {
  return "docker " + join(call.arguments, " ");
}

}  // namespace

Result<DockerAnswer> run_docker(const DockerCall& call) {
  auto plan = plan_docker(call);
  if (!plan) return std::unexpected(plan.error());
  int out_ends[2], err_ends[2];
  if (::pipe2(out_ends, O_CLOEXEC) != 0) return std::unexpected(os::errno_error("pipe"));
  Stream streams[2] = {{os::Fd(out_ends[0]), {}}, {}};
  plan->out = os::Fd(out_ends[1]);
  if (::pipe2(err_ends, O_CLOEXEC) != 0) return std::unexpected(os::errno_error("pipe"));
  streams[1].fd = os::Fd(err_ends[0]);
  plan->err = os::Fd(err_ends[1]);
  DockerAnswer answer;
  auto child = os::spawn(std::move(*plan));
  if (!child) {  // not_found would tell callers that Docker is missing, when it may be the folder
    answer.code = 1;
    answer.complaint = (call.folder.empty() ? "" : call.folder + ": ") + child.error().text + "\n";
    return answer;
  }
  auto give_up = os::boot_now() + call.patience.value_or(Duration{});
  char buffer[16384];
  while (streams[0].fd || streams[1].fd) {
    auto left = std::chrono::duration_cast<std::chrono::milliseconds>(give_up - os::boot_now());
    pollfd wait[2] = {{streams[0].fd.get(), POLLIN, 0}, {streams[1].fd.get(), POLLIN, 0}};
    int ready = ::poll(wait, 2, call.patience ? static_cast<int>(std::max<int64_t>(0, left.count())) : -1);
    if (ready == 0) {
      (void)net::reap_child(child->pid, os::boot_now());
      return fail(Errc::timeout, command_of(call) + " timed out and was killed");
    }
    for (int i = 0; i < 2; ++i) {
      if (ready < 0 || (wait[i].revents & (POLLIN | POLLHUP | POLLERR)) == 0) continue;
      Stream& stream = streams[i];
      ssize_t n = ::read(stream.fd.get(), buffer, sizeof buffer);
      if (n < 0 && errno == EINTR) continue;
      std::string_view text(buffer, n > 0 ? static_cast<size_t>(n) : 0);
      if (n <= 0) stream.fd.reset();
      if (i == 1) answer.complaint += text;
      if (answer.complaint.size() > 2 * kMostComplaint) answer.complaint.erase(0, answer.complaint.size() - kMostComplaint);
      if (call.on_lines) {
        stream.rest += text;
        if (auto lines = take_lines(stream.rest, n <= 0); !lines.empty()) call.on_lines(lines);
      } else if (i == 0 && answer.output.size() < kMostOutput) {
        answer.output += text;
      }
    }
  }
  auto status = net::reap_child(child->pid, os::boot_now() + 30s);  // it has closed its outputs, so it ends at once
  if (!status) return std::unexpected(std::move(status.error()).context(command_of(call)));
  answer.code = status->code ? *status->code : 128 + *status->signal;
  return answer;
}

Error docker_error(const DockerCall& call, const DockerAnswer& answer) {
  // What Compose tells of its progress begins with a blank; what went wrong does not.
  std::vector<std::string> said, progress;
  for (const std::string& line : split(answer.complaint, '\n')) {
    if (trim(line).empty()) continue;
    (line.front() == ' ' ? progress : said).emplace_back(trim(line));
  }
  if (said.empty()) said = progress;
  constexpr size_t enough = 4;
  if (said.size() > enough) said.erase(said.begin(), said.end() - enough);
  std::string text = said.empty() ? fmt::format("{} failed with exit code {}", command_of(call), answer.code) : join(said, "\n    ");
  std::string words = lower(text);
  Errc code = Errc::invalid;
  if (words.find("permission denied") != std::string::npos && words.find("sock") != std::string::npos) {
    code = Errc::denied;
  } else if (words.find("cannot connect to the docker daemon") != std::string::npos ||
             words.find("failed to connect to the docker") != std::string::npos ||
             words.find("error during connect") != std::string::npos) {
    code = Errc::unavailable;
  }
  return {code, text};
}

Result<std::string> ask_docker(const DockerCall& call) {
  auto answer = run_docker(call);
  if (!answer) return std::unexpected(answer.error());
  if (answer->code != 0) return std::unexpected(docker_error(call, *answer));
  return std::move(answer->output);
}

Result<void> check_docker() {
  auto answer = run_docker({.arguments = {"compose", "version", "--short"}});
  if (!answer) return std::unexpected(answer.error());
  if (answer->code != 0) return fail(Errc::not_found, "`docker` is installed, but the Compose v2 plugin is missing (docker compose version)");
  auto version = ask_docker({.arguments = {"version", "--format", "{{.Server.Version}}"}});
  if (!version) return std::unexpected(version.error());
  return {};
}

}  // namespace pgdba::deploy
