#include "net/notify.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <string>
#include <utility>

namespace pgdba::net {

namespace {

std::string hidden_notify_socket;
bool stopping_notified = false;

}  // namespace

void notify_systemd(std::string_view text) {
  const char* path = hidden_notify_socket.empty() ? std::getenv("NOTIFY_SOCKET") : hidden_notify_socket.c_str();
  sockaddr_un name{};
  if (path == nullptr || (path[0] != '/' && path[0] != '@') || std::strlen(path) >= sizeof name.sun_path) return;
  const int fd = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return;
  name.sun_family = AF_UNIX;
  std::memcpy(name.sun_path, path, std::strlen(path));
  if (path[0] == '@') name.sun_path[0] = 0;
  ::sendto(fd, text.data(), text.size(), MSG_NOSIGNAL | MSG_DONTWAIT, reinterpret_cast<const sockaddr*>(&name),
           static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + std::strlen(path)));
  ::close(fd);
}

void hide_notify_socket() {
  if (const char* path = std::getenv("NOTIFY_SOCKET")) hidden_notify_socket = path;
  ::unsetenv("NOTIFY_SOCKET");
}

void notify_stopping() {
  if (!std::exchange(stopping_notified, true)) notify_systemd("STOPPING=1");
}

ReloadNotice::ReloadNotice() {
  if (stopping_notified) return;
  timespec time{};
  ::clock_gettime(CLOCK_MONOTONIC, &time);
  notify_systemd("RELOADING=1\nMONOTONIC_USEC=" + std::to_string(time.tv_sec * 1'000'000LL + time.tv_nsec / 1000));
}

ReloadNotice::~ReloadNotice() {
  if (!stopping_notified) notify_systemd("READY=1");
}

}  // namespace pgdba::net
