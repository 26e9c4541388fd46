// While there is little to do, the first worker's thread does the rounds of all workers: threads that share a few
// clients each wake up for fewer events, and a wake-up costs more than a transaction. Clients, servers and pools stay
// with their workers.
//
// Invariant: a worker is run by one thread at a time. Its own thread sleeps in rest() from before take() names it until
// dismiss().
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <vector>

namespace pgdba::pooler {

class Worker;

class Crew {
 public:
  struct Load {
    int64_t at = 0, cpu = 0;  // microseconds; the CPU time is the process's so far
    int connections = 0;      // of clients
  };
  // For the first worker, at each tick: whether one thread is enough. From a yes until dismiss() the others may rest.
  bool one_is_enough(const Load& load);
  std::vector<Worker*> take();  // those who have come to rest since the last call
  void dismiss();

  // For the others, between two rounds. Returns at once unless one thread is enough; else calls `tell` and sleeps.
  void rest(Worker* worker, const std::function<void()>& tell);

 private:
  std::mutex mutex_;
  std::condition_variable dismissed_;
  bool together_ = false;
  uint64_t dismissals_ = 0;
  std::vector<Worker*> resting_;
  Load last_;
  int64_t apart_until_ = 0;
};

}  // namespace pgdba::pooler
