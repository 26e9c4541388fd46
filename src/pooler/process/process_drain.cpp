// A replaced process serves its remaining clients, and receives commands and cancel requests from the current one.
#include <fmt/format.h>

#include "base/base64.h"
#include "base/text.h"
#include "net/log.h"
#include "pooler/process/process.h"

namespace pgdba::pooler {

namespace {

// A console session would otherwise observe and control only the draining process.
void close_console_sessions(pool::Core& core) {
  std::vector<uint64_t> sessions;
  for (const pool::Client& client : core.clients()) {
    if (client.state == pool::ClientState::console) sessions.push_back(pool::shown_id(client));
  }
  for (const uint64_t id : sessions) core.kill_client(id);
}

// False if the command has to be tried again. Commands of a newer version are ignored.
bool run_forwarded_command(const std::string& command, const std::string& database, Worker& worker) {
  pool::Core& core = worker.core();
  if (command == "PAUSE") core.pause(database);
  if (command == "RESUME") core.resume(database);
  if (command == "RECONNECT") core.reconnect(database);
  if (command == "KILL") core.kill(database);
  if (command == "await PAUSE") return !core.paused(database) || core.remaining(database).servers == 0;
  if (command == "await WAIT_CLOSE") return core.remaining(database).marked == 0;
  return true;
}

}  // namespace

// Pool limits apply to each process, so a draining one keeps only the server connections that it uses.
void Process::adjust_for_drain(conf::PoolerConfig& config) {
  config.settings.http_listen.reset();
  config.settings.server_idle_timeout = 2s;
  config.settings.min_pool_size = 0;
  for (conf::DatabaseEntry& database : config.databases) database.min_pool_size.reset();
}

void Process::begin_drain() {
  control_.reset();
  predecessors_.release();
  listeners_.own_unix_path("");
  holds_on_all_workers([](Worker& worker) {
    worker.stop_listening();
    return true;
  });
}

void Process::forward(std::vector<std::string> words, std::function<void(bool)> done) {
  if (!done) done = [](bool) {};
  if (!has_predecessors_) return done(false);
  post([this, words = std::move(words), done = std::move(done)] { predecessors_.ask(words, done); });
}

void Process::serve_other_processes() {
  if (control_) serve_restart_request();
  predecessors_.read_replies();
  has_predecessors_ = !predecessors_.empty();
  if (!draining_) return;
  auto message = os::receive_message(successor_, {});
  for (; message; message = os::receive_message(successor_, {})) {
    if (!run_forwarded(*message)) awaited_.push_back(std::move(*message));
  }
  if (message.error().code != Errc::timeout) return end("the current pooler process has exited, exiting");
  std::erase_if(awaited_, [this](const os::ControlMessage& each) { return run_forwarded(each); });
  // This also waits for accepted connections that are on their way to another worker.
  const bool responded = holds_on_all_workers([](Worker& worker) {
    close_console_sessions(worker.core());
    return true;
  });
  if (responded && limits_.connections() == 0) end("the last client has disconnected, exiting");
}

bool Process::run_forwarded(const os::ControlMessage& message) {
  const auto reply = [this, id = message.word(0)](bool result) {
    (void)os::send_message(successor_, {id, result ? "1" : "0"});
  };
  const std::string command = message.word(1), argument = message.word(2);
  if (command == "cancel") {
    wire::CancelKey key;
    key.pid = static_cast<uint32_t>(parse_int(argument).value_or(0));
    key.secret = base64_decode(message.word(3)).value_or("");
    workers_.front()->cancel_in_process(key, nullptr,
                                        [this, reply](bool sent) { post([reply, sent] { reply(sent); }); });
    return true;
  }
  if (command == "RELOAD") {
    (void)reload();
  } else if (command == "SET") {
    (void)set(argument, message.word(3));
  } else if (command == "SHUTDOWN") {
    if (!shutting_down_) begin_shutdown(ShutdownMode::wait_for_servers);
  } else if (!holds_on_all_workers(std::bind_front(run_forwarded_command, command, argument)) &&
             command.starts_with("await")) {
    return false;
  }
  reply(true);
  return true;
}

}  // namespace pgdba::pooler
