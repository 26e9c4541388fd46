#include "pooler/workers/crew.h"

#include <utility>

namespace pgdba::pooler {

namespace {

// More clients give each thread enough events for a wake-up, and their sockets take too long to move.
constexpr int kFewConnections = 64;
// Of one core. The gap between the two, and the time, keep a steady load from moving the sockets to and fro.
constexpr int64_t kPartAtPercent = 70, kJoinAtPercent = 50;
constexpr int64_t kStayApart = 5'000'000;  // microseconds

}  // namespace

bool Crew::one_is_enough(const Load& load) {
  const std::lock_guard lock(mutex_);
  const Load before = std::exchange(last_, load);
  const bool busy = before.at != 0 && (load.cpu - before.cpu) * 100 >
                                          (load.at - before.at) * (together_ ? kPartAtPercent : kJoinAtPercent);
  if (busy || load.connections > kFewConnections) apart_until_ = load.at + kStayApart;
  together_ = load.at >= apart_until_;
  return together_;
}

std::vector<Worker*> Crew::take() {
  const std::lock_guard lock(mutex_);
  return std::exchange(resting_, {});
}

void Crew::dismiss() {
  const std::lock_guard lock(mutex_);
  together_ = false;
  resting_.clear();
  ++dismissals_;
  dismissed_.notify_all();
}

void Crew::rest(Worker* worker, const std::function<void()>& tell) {
  std::unique_lock lock(mutex_);
  if (!together_) return;
  resting_.push_back(worker);
  tell();
  // No deadline: nothing waits for this thread meanwhile, and the first worker dismisses all when any of them stops.
  dismissed_.wait(lock, [this, before = dismissals_] { return dismissals_ != before; });
}

}  // namespace pgdba::pooler
