// Finds out whether established server connections to the primary still work, when new ones cannot be opened. A long
// query and a broken network are both silent, so the kernel is asked to send keepalive probes, and for the time of the
// last acknowledgement.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>

namespace pgdba::pooler {

class Worker;

// Written by all workers.
struct ServerContact {
  std::atomic<int64_t> acknowledged_at{0};  // microseconds on CLOCK_BOOTTIME
  std::atomic<bool> paused{false};          // PAUSE applies to all databases
};

enum class ContactCheck : uint8_t {
  all,
  running,  // only connections with an unanswered request count
  stop,     // restores the configured keepalive settings
};

// Has every worker call check_server_contact(), and returns at once.
using AskContact = std::function<void(ContactCheck, const std::shared_ptr<ServerContact>&)>;

// On the worker's thread.
void check_server_contact(Worker& worker, ContactCheck check, ServerContact& contact);

}  // namespace pgdba::pooler
