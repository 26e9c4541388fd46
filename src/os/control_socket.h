// Messages between pgdba processes of one host, over Unix sockets that preserve message boundaries.
//
// A service listens on an abstract address derived from its process ID, and accepts only its own user and root.
// Different versions of pgdba exchange these messages, so words can be appended to a message but not changed.
#pragma once

#include <string>
#include <vector>

#include "os/process.h"

namespace pgdba::os {

struct ControlMessage {
  std::vector<std::string> words;  // without zero bytes
  Fd descriptor;
  [[nodiscard]] std::string word(size_t index) const { return index < words.size() ? words[index] : ""; }
};

Result<void> send_message(const Fd& socket, const std::vector<std::string>& words, int descriptor = -1,
                          Duration timeout = {});
// Errc::timeout: there is no message yet. Errc::unavailable: the peer has closed the socket.
Result<ControlMessage> receive_message(const Fd& socket, Duration timeout);
// Fails with the text of an "error" message, or if the first word is not `expected`.
Result<ControlMessage> expect_message(const Fd& socket, std::string_view expected, Duration timeout);

Result<Fd> listen_for_control();
// Errc::not_found: the process has no control socket.
Result<Fd> connect_to_control(const ProcessId& process);

struct RestartRequest {
  Fd connection;
  Fd executable;
  void reply(const Result<void>& result) const;
};
std::optional<RestartRequest> accept_restart_request(const Fd& listener, Duration timeout);

// Asks a service to continue with its installed executable, or with `executable` if that is open. A pooler replies
// after the handover; the other services reply after their checks, just before they execute the file.
Result<void> request_restart(const ProcessId& process, const Fd& executable = {});

}  // namespace pgdba::os
