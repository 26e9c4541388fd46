// Tells systemd how a service fares.
#pragma once

#include <string_view>

namespace pgdba::net {

// A datagram to NOTIFY_SOCKET: "READY=1". Nothing happens where there is none.
void notify_systemd(std::string_view text);

// Removes NOTIFY_SOCKET from the environment, so that child processes do not inherit it. Notifications still work.
void hide_notify_socket();

// Sends STOPPING=1 once. Later reloads are not reported.
void notify_stopping();

// Sends RELOADING=1 when it is created and READY=1 when it is destroyed, whether or not the reload succeeded.
class ReloadNotice {
 public:
  ReloadNotice();
  ~ReloadNotice();
  ReloadNotice(const ReloadNotice&) = delete;
  ReloadNotice& operator=(const ReloadNotice&) = delete;
};

}  // namespace pgdba::net
