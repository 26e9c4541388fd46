#include "pooler/process/main.h"

#include <fmt/format.h>
#include <utility>

#include "base/text.h"
#include "pooler/config/arguments.h"
#include "pooler/config/config.h"
#include "pooler/process/process.h"

namespace pgdba::pooler {

namespace {

int replace_pooler(const std::string& argument) {
  const int64_t pid = parse_int(argument).value_or(0);
  const auto process = pid > 0 && pid <= INT32_MAX ? os::read_stat(static_cast<pid_t>(pid)) : std::nullopt;
  const std::string command = process ? os::command_line(process->id.pid) : "";
  const bool pooler = command.find(" pooler ") != std::string::npos || command.find("pgbouncer") < command.find(' ');
  const auto done = pooler ? os::request_restart(process->id) : fail(Errc::not_found, "no pooler has this process ID");
  if (done) fmt::print("a new process accepts clients; process {} exits when its clients have disconnected\n", pid);
  else fmt::print(stderr, "pgdba pooler: could not replace process {}: {}\n", argument, done.error().text);
  return done ? 0 : 1;
}

}  // namespace

int pooler_main(const std::vector<std::string>& arguments, std::string_view program) {
  if (arguments.size() == 2 && arguments[0] == "--replace") return replace_pooler(arguments[1]);
  auto parsed = parse_arguments(arguments);
  if (!parsed) {
    fmt::print(stderr, "pgdba pooler: {}\nTry \"{} --help\" for more information.\n", parsed.error().text, program);
    return 1;
  }
  switch (parsed->what) {
    case Arguments::Do::help: fmt::print("{}", help_text(program)); return 0;
    case Arguments::Do::version: fmt::print("{}", version_text()); return 0;
    case Arguments::Do::run: break;
  }
  auto inherited = receive_inheritance();
  if (!inherited) {
    fmt::print(stderr, "pgdba pooler: {}\n", inherited.error().text);
    return 1;
  }
  auto loaded = load_config(parsed->file);
  if (!loaded) {
    if (inherited->channel) (void)os::send_message(inherited->channel, {"error", loaded.error().errors.front()});
    for (const std::string& error : loaded.error().errors) fmt::print(stderr, "pgdba pooler: {}\n", error);
    return 1;
  }
  Process process(std::move(*parsed), std::move(*loaded), std::move(*inherited));
  return process.run();
}

}  // namespace pgdba::pooler
