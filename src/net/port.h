// Is somebody there, and is this port free.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "net/loop.h"
#include "net/task.h"

namespace pgdba::net {

// What a TCP connection attempt says. `refused` comes from a living host without a listener; `unreachable` from the
// network (no route, host down); `timeout` says nothing (a silent peer is not dead); a name that does not resolve
// counts as unreachable.
enum class Probe { accepted, refused, unreachable, timeout };
std::string_view to_string(Probe probe);

Task<Probe> probe_tcp(Loop& loop, std::string host, uint16_t port, BootTime deadline);

// Begins a TCP handshake and resets it. The listening process is not woken, so PostgreSQL neither forks nor logs.
Task<bool> port_is_open(Loop& loop, std::string host, uint16_t port, BootTime deadline);

// Connects and sends nothing. True when a process has closed the connection in response; the kernel alone would leave it open.
Task<bool> process_responds(Loop& loop, std::string host, uint16_t port, BootTime deadline);

// Numeric addresses of a host name, without blocking the loop. A name that was resolved before and now takes longer
// than half the time is answered from memory.
Task<Result<std::vector<std::string>>> resolve(Loop& loop, std::string host, BootTime deadline);

}  // namespace pgdba::net
