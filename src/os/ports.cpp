#include "os/ports.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <set>

#include "base/text.h"
#include "os/files.h"
#include "os/process.h"

namespace pgdba::os {

namespace {

// Inodes of the sockets that listen on this port, on any address.
std::set<std::string> listening_inodes(uint16_t port) {
  std::set<std::string> out;
  for (const char* table : {"/proc/net/tcp", "/proc/net/tcp6"}) {
    auto text = read_file(table, 64 * 1024 * 1024);
    if (!text) continue;
    std::string wanted = fmt::format(":{:04X}", port);
    for (const std::string& line : split(*text, '\n')) {
      std::vector<std::string> fields;
      for (std::string& field : split(line, ' ')) {
        if (!field.empty()) fields.push_back(std::move(field));
      }
      constexpr std::string_view listen = "0A";
      if (fields.size() > 9 && fields[1].ends_with(wanted) && fields[3] == listen) out.insert(fields[9]);
    }
  }
  return out;
}

bool holds_socket(pid_t pid, const std::set<std::string>& inodes) {
  std::string folder = fmt::format("/proc/{}/fd", pid);
  return std::ranges::any_of(list_folder(folder), [&](const std::string& name) {
    char target[64];
    ssize_t n = ::readlink((folder + "/" + name).c_str(), target, sizeof target);
    std::string_view link(target, n > 0 ? static_cast<size_t>(n) : 0);
    return link.starts_with("socket:[") && inodes.contains(std::string(link.substr(8, link.size() - 9)));
  });
}

}  // namespace

bool port_is_free(uint16_t port) {
  Fd fd(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!fd) return false;
  int on = 1;
  ::setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);  // as the servers do: TIME_WAIT does not count
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  return ::bind(fd.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0;
}

PortHolder find_holder(uint16_t port) {
  PortHolder out{port, std::nullopt, {}};
  std::set<std::string> inodes = listening_inodes(port);
  if (inodes.empty()) return out;
  // The oldest one: a server's children hold its socket, too.
  std::vector<ProcessStat> processes = all_processes();
  std::ranges::sort(processes, {}, [](const ProcessStat& p) { return std::pair(p.id.start_ticks, p.id.pid); });
  for (const ProcessStat& process : processes) {
    if (!holds_socket(process.id.pid, inodes)) continue;
    out.pid = process.id.pid;
    std::string command = command_line(process.id.pid);
    out.program = command.empty() ? process.name : command.substr(0, 120);
    break;
  }
  return out;
}

std::string describe_holder(const PortHolder& holder) {
  if (holder.pid) return fmt::format("port {} is held by process {} ({})", holder.port, *holder.pid, holder.program);
  return fmt::format("port {} is held by a process of another user; to see which: sudo ss -ltnp 'sport = :{}'",
                     holder.port, holder.port);
}

}  // namespace pgdba::os
