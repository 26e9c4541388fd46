// Both sides of the online restart (handover.h).
#include <fmt/format.h>
#include <sys/socket.h>
#include <unistd.h>

#include <csignal>
#include <future>

#include "base/base64.h"
#include "base/text.h"
#include "net/log.h"
#include "os/executable.h"
#include "pooler/process/process.h"

namespace pgdba::pooler {

namespace {

std::string listen_addresses_text(const conf::PoolerSettings& settings) {
  return fmt::format("{} {} {}", join(settings.listen_addr.names, ","), settings.listen_port, settings.unix_socket_dir);
}

// These managers stop the whole service when the process that they started exits.
Result<void> check_service_manager() {
  const auto self = os::read_stat(::getpid());
  const auto parent = self ? os::read_stat(self->parent) : std::nullopt;
  const bool supervised = std::getenv(os::kRunFileVariable) != nullptr;
  if (::getpid() == 1 || (!supervised && parent && (parent->name == "tini" || parent->name == "docker-init")))
    return fail(Errc::invalid, "the pooler is the main process of a container; recreate the container instead");
  const char* started = std::getenv("SYSTEMD_EXEC_PID");
  if (started != nullptr && parse_int(started) == ::getpid() && std::getenv("NOTIFY_SOCKET") == nullptr)
    return fail(Errc::invalid, "an online restart requires Type=notify in the systemd unit");
  return {};
}

Result<void> announce_main_process(const os::ProcessId& process) {
  if (const char* path = std::getenv(os::kRunFileVariable)) return os::write_run_file(path, process);
  notify_systemd(fmt::format("MAINPID={}", process.pid));
  return {};
}

}  // namespace

bool Process::holds_on_all_workers(const std::function<bool(Worker&)>& condition) {
  std::vector<std::future<bool>> results;
  for (const auto& worker : workers_) {
    const auto result = std::make_shared<std::promise<bool>>();
    results.push_back(result->get_future());
    worker->post([result, condition, worker = worker.get()] { result->set_value(condition(*worker)); });
  }
  return std::ranges::all_of(results, [](std::future<bool>& result) {
    return result.wait_for(5s) == std::future_status::ready && result.get();
  });
}

void Process::open_control_socket() {
  auto socket = os::listen_for_control();
  if (socket)
    control_ = std::move(*socket);
  else
    log::warning("pooler", "{}", socket.error().text);
}

void Process::serve_restart_request() {
  const auto request = os::accept_restart_request(control_, {});
  if (!request) return;
  const auto done = start_successor(request->executable);
  if (done)
    begin_drain();
  else
    log::error("pooler", "online restart failed, so this process continues: {}", done.error().text);
  request->reply(done);
}

Result<void> Process::start_successor(const os::Fd& executable) {
  if (shutting_down_) return fail(Errc::conflict, "the pooler is shutting down");
  if (auto supported = check_service_manager(); !supported) return supported;
  const bool active = holds_on_all_workers([](Worker& worker) {
    worker.prepare_fork();
    return !worker.core().any_paused_or_disabled();
  });
  if (!active)
    return fail(Errc::conflict, "a database is paused or disabled; run RESUME or ENABLE in the console first");
  if (auto usable = os::check_executable(executable); !usable) return usable;
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends.data()) != 0)
    return os::fail_errno(Errc::unavailable, "socketpair failed");
  os::Fd channel(ends[0]);
  os::Invocation invocation = os::own_invocation();
  invocation.environment.push_back(fmt::format("{}={}", kHandoverVariable, ends[1]));
  const auto successor = os::start_sibling(executable, std::move(invocation), os::Fd(ends[1]));
  if (!successor) return std::unexpected(successor.error());
  auto done = send_inheritance(channel).and_then([&] { return switch_to_successor(channel, *successor); });
  if (!done) {
    os::send_signal(*successor, SIGKILL);
    return std::unexpected(std::move(done.error()).context("the new process failed"));
  }
  log::info("pooler", "process {} accepts new clients; this one exits when its {} clients have disconnected",
            successor->pid, limits_.clients());
  successor_ = std::move(channel);
  return {};
}

Result<void> Process::send_inheritance(const os::Fd& channel) {
  Result<void> sent;
  const auto send = [&](const std::vector<std::string>& words, int descriptor) {
    if (sent) sent = os::send_message(channel, words, descriptor, kHandoverTimeout);
  };
  for (const Listeners::Socket& socket : listeners_.sockets())
    send({"listener", socket.text, socket.tcp ? "1" : "0", std::to_string(socket.worker), socket.shared ? "1" : "0"},
         socket.fd);
  for (const int descriptor : predecessors_.descriptors()) send({"predecessor"}, descriptor);
  send({"state", listen_addresses_text(loaded()->config.settings), listeners_.unix_path(), base64_encode(seed_)}, -1);
  return sent;
}

Result<void> Process::switch_to_successor(const os::Fd& channel, const os::ProcessId& successor) {
  if (const auto ready = os::expect_message(channel, "ready", kHandoverTimeout); !ready)
    return std::unexpected(ready.error());
  const std::lock_guard reloading(reloading_);
  http_.reset();
  auto done = os::send_message(channel, {"accept"})
                  .and_then([&] { return os::expect_message(channel, "serving", kHandoverTimeout); })
                  .and_then([&](const os::ControlMessage&) { return announce_main_process(successor); });
  if (done) {
    (void)os::send_message(channel, {"done"});
    draining_ = true;
    (void)apply(*loaded());
    return {};
  }
  os::send_signal(successor, SIGKILL);
  os::wait_gone({successor}, 5s);
  const conf::PoolerSettings settings = loaded()->config.settings;
  for (const auto& restored : {serve_http(settings.http_listen), pid_file_.take_over(settings.pidfile)}) {
    if (!restored) log::error("pooler", "{}", restored.error().text);
  }
  return done;
}

Result<void> Process::inherit_listeners(const conf::PoolerSettings& settings) {
  if (inherited_.addresses != listen_addresses_text(settings))
    return fail(Errc::invalid, "a change of listen_addr, listen_port or unix_socket_dir requires a full restart");
  listeners_.adopt(std::move(inherited_.listeners), static_cast<size_t>(std::max(1, settings.workers)));
  return {};
}

Result<void> Process::take_over_from_predecessor() {
  const conf::PoolerSettings settings = loaded()->config.settings;
  for (const auto deadline = Clock::now() + 10s; (watch_.dcs || watch_.api) && !follows_cluster_;) {
    if (Clock::now() >= deadline) return fail(Errc::timeout, "could not read the cluster state and register");
    std::this_thread::sleep_for(5ms);
  }
  const auto exchange = [this](const char* message, const char* reply) {
    return os::send_message(inherited_.channel, {message})
        .and_then([&] { return os::expect_message(inherited_.channel, reply, kHandoverTimeout); })
        .transform([](const os::ControlMessage&) {});
  };
  if (auto accepted = exchange("ready", "accept"); !accepted) return accepted;
  if (auto serving = serve_http(settings.http_listen); !serving) return serving;
  if (auto written = pid_file_.take_over(settings.pidfile); !written) return written;
  if (auto done = exchange("serving", "done"); !done) return done;
  listeners_.own_unix_path(inherited_.unix_path);
  predecessors_.add(std::move(inherited_.channel));
  for (os::Fd& channel : inherited_.predecessors) predecessors_.add(std::move(channel));
  has_predecessors_ = true;
  for (const Listeners::Socket& socket : listeners_.sockets()) {
    Worker* worker = workers_[socket.worker].get();
    worker->post([worker, socket] { worker->listen(socket.fd, socket.tcp, socket.shared); });
  }
  return {};
}

}  // namespace pgdba::pooler
