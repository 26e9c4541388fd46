#include "ha/lock/leader_link.h"

#include <algorithm>

namespace pgdba::ha {

void LeaderLink::heard(const model::Heartbeat& heartbeat, BootTime now) {
  const bool continues = heartbeat.term == heartbeat_.term && now < heard_at_ + timeout();
  if (!continues || !heartbeat.listening || !heartbeat_.listening) connected(now);
  heartbeat_ = heartbeat;
  heard_at_ = now;
}

void LeaderLink::connected(BootTime at) {
  working_at_ = std::max(working_at_, at);
}

LeaderLink::Check LeaderLink::check(Lsn received, BootTime now) {
  const bool expected = heartbeat_.listening && now < heard_at_ + timeout();
  if (!expected || received != received_ || now > checked_at_ + timeout() / 2) connected(now);
  received_ = received;
  checked_at_ = now;
  if (!expected) return {};
  const Duration interval = timeout() / 4;
  Check out;
  out.probe = now >= probed_at_ + interval;
  if (out.probe) probed_at_ = now;
  out.overdue = now > working_at_ + interval * 3 / 2;
  out.next = probed_at_ + interval;
  if (now < working_at_ + timeout()) out.next = std::min(out.next, working_at_ + timeout());
  return out;
}

// TCP retransmits a lost SYN after one second.
Duration LeaderLink::timeout() const {
  return std::max<Duration>(heartbeat_.timeout, 1500ms);
}

bool LeaderLink::broken(BootTime now) const {
  return heard_at_ > working_at_ + timeout() * 2 / 3 && checked_at_ >= working_at_ + timeout() &&
         now <= checked_at_ + timeout() / 2;
}

}  // namespace pgdba::ha
