#include "net/self_restart.h"

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <thread>

#include "net/log.h"
#include "os/control_socket.h"

namespace pgdba::net {

namespace {

constexpr const char* kRestartedVariable = "PGDBA_RESTARTED";

// Sockets and child processes survive execve().
void release_inherited_resources() {
  os::close_inherited_descriptors();
  for (const pid_t pid : os::all_pids()) {
    if (::waitpid(pid, nullptr, WNOHANG) == 0) std::thread([pid] { ::waitpid(pid, nullptr, 0); }).detach();
  }
}

void serve_restart_requests(const os::Fd& listener, const std::string& service, const os::Invocation& invocation,
                            const std::function<Result<void>(const os::Fd&)>& check, const sigset_t& initial_mask) {
  for (;;) {
    const auto request = os::accept_restart_request(listener, 24h);
    if (!request) continue;
    const auto checked = check(request->executable);
    request->reply(checked);
    if (!checked) {
      log::warning(service, "restart rejected: {}", checked.error().text);
      continue;
    }
    log::info(service, "restarting with the installed executable");
    std::this_thread::sleep_for(100ms);  // for the HTTP response, if this process relayed the request
    log::flush();
    sigset_t blocked;
    ::pthread_sigmask(SIG_SETMASK, &initial_mask, &blocked);
    log::error(service, "{}", os::execute(request->executable, invocation).text);
    ::pthread_sigmask(SIG_SETMASK, &blocked, nullptr);
  }
}

}  // namespace

void enable_self_restart(std::string service, os::Invocation invocation,
                         std::function<Result<void>(const os::Fd& executable)> check) {
  sigset_t all, initial;
  sigfillset(&all);
  ::pthread_sigmask(SIG_SETMASK, &all, &initial);
  if (std::getenv(kRestartedVariable) != nullptr) {
    ::unsetenv(kRestartedVariable);
    release_inherited_resources();
  } else {
    invocation.environment.push_back(std::string(kRestartedVariable) + "=1");
  }
  if (auto listener = os::listen_for_control()) {
    std::thread(serve_restart_requests, std::move(*listener), std::move(service), std::move(invocation),
                std::move(check), initial)
        .detach();
  } else {
    log::warning(service, "{}", listener.error().text);
  }
  ::pthread_sigmask(SIG_SETMASK, &initial, nullptr);
}

}  // namespace pgdba::net
