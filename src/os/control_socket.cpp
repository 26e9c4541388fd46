#include "os/control_socket.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <array>
#include <cstring>

#include "base/text.h"
#include "os/clock.h"
#include "os/executable.h"

namespace pgdba::os {

namespace {

constexpr size_t kMaxControlMessage = 16384;

// The start time distinguishes containers that share a network namespace.
sockaddr_un control_address(const ProcessId& process) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  fmt::format_to(address.sun_path + 1, "pgdba-control-{}-{}", process.pid, process.start_ticks);
  return address;
}

Fd new_control_socket() {
  return Fd(::socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
}

std::optional<ucred> peer_credentials(const Fd& socket) {
  ucred peer{};
  socklen_t size = sizeof peer;
  if (::getsockopt(socket.get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) return std::nullopt;
  return peer;
}

bool wait_for_socket(const Fd& socket, short events, Duration timeout) {
  for (const BootTime deadline = boot_now() + timeout;;) {
    pollfd entry{socket.get(), events, 0};
    const int ready = ::poll(&entry, 1, static_cast<int>(std::max<int64_t>(0, to_ms(deadline - boot_now()))));
    if (ready >= 0 || errno != EINTR) return ready > 0;
  }
}

struct MessageBuffer {
  explicit MessageBuffer(std::string& bytes) : data{bytes.data(), bytes.size()} {
    header.msg_iov = &data;
    header.msg_iovlen = 1;
    header.msg_control = control.data();
    header.msg_controllen = control.size();
  }
  iovec data;
  alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(int))> control{};
  msghdr header{};
};

}  // namespace

Result<void> send_message(const Fd& socket, const std::vector<std::string>& words, int descriptor, Duration timeout) {
  std::string bytes = join(words, std::string(1, '\0'));
  if (bytes.size() > kMaxControlMessage) return fail(Errc::invalid, "the control message is too long");
  MessageBuffer buffer(bytes);
  if (cmsghdr* rights = CMSG_FIRSTHDR(&buffer.header); rights != nullptr && descriptor >= 0) {
    rights->cmsg_level = SOL_SOCKET;
    rights->cmsg_type = SCM_RIGHTS;
    rights->cmsg_len = CMSG_LEN(sizeof descriptor);
    std::memcpy(CMSG_DATA(rights), &descriptor, sizeof descriptor);
  } else {
    buffer.header.msg_controllen = 0;
  }
  wait_for_socket(socket, POLLOUT, timeout);
  if (::sendmsg(socket.get(), &buffer.header, MSG_NOSIGNAL | MSG_DONTWAIT) < 0)
    return fail_errno(Errc::unavailable, "could not send a control message");
  return {};
}

Result<ControlMessage> receive_message(const Fd& socket, Duration timeout) {
  if (!wait_for_socket(socket, POLLIN, timeout)) return fail(Errc::timeout, "the process did not respond in time");
  std::string bytes(kMaxControlMessage, '\0');
  MessageBuffer buffer(bytes);
  const ssize_t size = ::recvmsg(socket.get(), &buffer.header, MSG_CMSG_CLOEXEC | MSG_DONTWAIT);
  if (size <= 0) return fail(Errc::unavailable, "the process exited or closed the connection");
  bytes.resize(static_cast<size_t>(size));
  ControlMessage message{split(bytes, '\0'), {}};
  if (cmsghdr* rights = CMSG_FIRSTHDR(&buffer.header); rights != nullptr && rights->cmsg_type == SCM_RIGHTS) {
    int descriptor = -1;
    std::memcpy(&descriptor, CMSG_DATA(rights), sizeof descriptor);
    message.descriptor.reset(descriptor);
  }
  return message;
}

Result<ControlMessage> expect_message(const Fd& socket, std::string_view expected, Duration timeout) {
  auto message = receive_message(socket, timeout);
  if (!message || message->word(0) == expected) return message;
  return fail(Errc::invalid, message->word(0) == "error" ? message->word(1) : "unexpected control message");
}

Result<Fd> listen_for_control() {
  Fd socket = new_control_socket();
  const sockaddr_un address = control_address(own_process());
  if (::bind(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0 ||
      ::listen(socket.get(), 64) != 0)
    return fail_errno(Errc::unavailable, "could not create the control socket");
  return socket;
}

Result<Fd> connect_to_control(const ProcessId& process) {
  Fd socket = new_control_socket();
  const sockaddr_un address = control_address(process);
  if (::connect(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
    if (errno != ECONNREFUSED) return fail_errno(Errc::unavailable, "could not connect to the control socket");
  } else if (const auto peer = peer_credentials(socket); peer && peer->pid == process.pid) {
    return socket;
  }
  return fail(
      Errc::not_found,
      fmt::format("process {} does not support an online restart; stop the cluster and start it again", process.pid));
}

void RestartRequest::reply(const Result<void>& result) const {
  (void)send_message(connection, {result ? "ok" : "error", result ? "" : result.error().text});
}

std::optional<RestartRequest> accept_restart_request(const Fd& listener, Duration timeout) {
  if (!wait_for_socket(listener, POLLIN, timeout)) return std::nullopt;
  RestartRequest request{Fd(::accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC)), {}};
  if (!request.connection) ::usleep(100'000);  // without a free descriptor, the listener stays readable
  const auto peer = peer_credentials(request.connection);
  if (!peer || (peer->uid != 0 && peer->uid != ::geteuid())) return std::nullopt;
  auto message = expect_message(request.connection, "restart", 2s);
  // A request is void once its sender has stopped waiting.
  if (!message || wait_for_socket(request.connection, POLLRDHUP, {})) return std::nullopt;
  auto executable =
      message->descriptor ? Result<Fd>(std::move(message->descriptor)) : open_executable(installed_path(::getpid()));
  if (!executable) {
    request.reply(std::unexpected(executable.error()));
    return std::nullopt;
  }
  request.executable = std::move(*executable);
  return request;
}

Result<void> request_restart(const ProcessId& process, const Fd& executable) {
  const auto socket = connect_to_control(process);
  if (!socket) return std::unexpected(socket.error());
  if (auto sent = send_message(*socket, {"restart"}, executable.get()); !sent) return sent;
  return expect_message(*socket, "ok", 50s).transform([](const ControlMessage&) {});
}

}  // namespace pgdba::os
