#include <fmt/format.h>
#include <netdb.h>

#include <cerrno>

#include "agent/config_commands.h"
#include "base/text.h"
#include "conf/patroni_yaml.h"
#include "os/files.h"
#include "os/ports.h"
#include "pg/server/processes.h"
#include "wire/config_json.h"
#include "wire/json_value.h"

namespace pgdba::agent {

namespace {

bool listen_address_in_use(const conf::Address& address) {
  addrinfo hints{}, *found = nullptr;
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_PASSIVE;
  const char* host = address.host.empty() || address.host == "*" ? nullptr : address.host.c_str();
  if (::getaddrinfo(host, std::to_string(address.port).c_str(), &hints, &found) != 0) return false;
  bool in_use = false;
  for (const addrinfo* each = found; each != nullptr && !in_use; each = each->ai_next) {
    const os::Fd socket(::socket(each->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const int on = 1;
    ::setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    in_use = ::bind(socket.get(), each->ai_addr, each->ai_addrlen) != 0 && errno == EADDRINUSE;
  }
  ::freeaddrinfo(found);
  return in_use;
}

bool member_is_running(const pg::Layout& layout) {
  // Testing the lock itself could make a starting agent fail.
  const int64_t agent = parse_int(os::read_prefix(layout.in_state("agent.lock"), 31)).value_or(0);
  return os::read_prefix(fmt::format("/proc/{}/comm", agent), 16) == "pgdba\n" ||
         pg::living_postmaster(layout).has_value();
}

}  // namespace

Result<void> check_listen_ports(const conf::AgentSettings& settings) {
  if (member_is_running(pg::Layout::beside(settings.postgresql.data_dir))) return {};
  std::vector<std::pair<const char*, conf::Address>> addresses = {{"restapi.listen", settings.restapi.listen}};
  for (const std::string& host : settings.postgresql.listen_addresses)
    addresses.emplace_back("postgresql.listen", conf::Address{host, settings.postgresql.port});
  std::string problems;
  for (const auto& [key, address] : addresses) {
    if (!listen_address_in_use(address)) continue;
    const os::PortHolder holder = os::find_holder(address.port);
    if (holder.pid) {
      problems += fmt::format("{}: Port {} is already in use by process {} ({})\n", key, address.port, *holder.pid,
                              holder.program);
    } else {  // it may be this member
      fmt::print(stderr, "pgdba agent: warning: {}: {}\n", key, os::describe_holder(holder));
    }
  }
  if (problems.empty()) return {};
  return fail(Errc::conflict, problems + "Choose another port, or skip this check with --ignore-listen-port.");
}

Result<void> check_bootstrap_config(const conf::AgentSettings& settings) {
  std::vector<std::string> problems = wire::check_dynamic_config(settings.bootstrap.dcs_json);
  // What follows the semicolon describes a running cluster.
  for (std::string& problem : problems) problem = "bootstrap.dcs." + problem.substr(0, problem.rfind("; "));
  const bool has_data = os::target_exists(settings.postgresql.data_dir + "/PG_VERSION");
  if (!problems.empty() && !has_data) return fail(Errc::invalid, join(problems, "\npgdba agent: "));
  for (const std::string& problem : problems) fmt::print(stderr, "pgdba agent: warning: {}\n", problem);
  return {};
}

std::string local_settings_yaml(const conf::AgentSettings& settings) {
  return wire::format_yaml_value(
      wire::parse_json_value(conf::local_settings_json(settings)).value_or(wire::JsonValue()));
}

}  // namespace pgdba::agent
