// What is known about each etcd endpoint, and in which order to try them. No I/O.
//
// Keeps two guards over every answer: it must come from the cluster that we know, and one behind which no quorum stands
// must not be of an older raft term than one seen before (that member is behind, perhaps cut off).
//
// Beside the endpoints that were configured there are those of members that etcd itself has named (survey.h). One of
// these that answers for another cluster is left out, and is no sign that etcd was replaced: many members advertise
// http://localhost:2379, which is somebody else on each machine.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "net/http.h"
#include "net/http_client.h"
#include "wire/etcd.h"

namespace pgdba::dcs {

// What stands behind an answer.
enum class Backing {
  memory,     // one member's; it may be cut off
  lease,      // whoever leads etcd, or still believes to (keepalives)
  quorum,     // a linearizable reading
  log_entry,  // a write: the member has applied an entry of the present raft term
};

struct Endpoint {
  net::Url url;
  bool configured = true;             // else etcd has named it
  bool left_out = false;              // not configured, and of another cluster or not asked yet which one it is of
  uint64_t member = 0;                // which member answered there last
  int older_writes = 0;               // answers to writes in a row that were of an older raft term
  BootTime proved{};                  // when it last answered what only a working quorum (or etcd leader) can answer
  std::optional<BootTime> failed;     // since its last good answer
  uint64_t foreign_cluster = 0;       // it answered as a member of this other cluster
  std::vector<std::unique_ptr<net::HttpConnection>> idle;
};

// The highest Raft term and revision that etcd has reported.
struct Progress {
  uint64_t raft_term = 0;
  int64_t revision = 0;  // only from answers that required a quorum
};

class Endpoints {
 public:
  explicit Endpoints(std::vector<net::Url> urls);

  size_t size() const { return list_.size(); }
  Endpoint& at(size_t i) { return list_[i]; }

  // A member's address that has answered for our cluster. Known ones stay as they are; indices never change.
  void add(const net::Url& url);
  [[nodiscard]] std::optional<size_t> find(const net::Url& url) const;

  // Sticky: the one that answered last, then those without a failure, then the failed ones, the oldest failure first.
  std::vector<size_t> order() const;

  // The guards. An error (conflict: another cluster; unavailable: an older term) means: do not use this answer.
  // `before`: progress() when the request was sent. `nobody_better`: all others were tried in vain; then
  // a member that is behind does.
  //
  // A member that has installed a snapshot reports an older term, or 0, until it applies the next log entry, so a lower
  // term in the response to a read is ignored. In two consecutive responses to writes it indicates that etcd was reset;
  // one is not enough, because etcd responds just before it updates the term. A lower revision from a quorum also
  // indicates a reset. The term then decreases with that response, so that callers observe one reset instead of two.
  Result<void> check(size_t i, const wire::etcd::Header& header, Backing backing, Progress before, bool nobody_better = false);
  void succeeded(size_t i, BootTime now, bool quorum);
  void failed(size_t i, BootTime now, const Error& why);

  uint64_t cluster() const { return cluster_; }
  uint64_t raft_term() const { return progress_.raft_term; }
  [[nodiscard]] Progress progress() const { return progress_; }
  uint64_t foreign_cluster() const { return foreign_; }
  bool all_foreign() const;  // every configured endpoint that answers says so, and no other one answers
  void accept_cluster(uint64_t id);

 private:
  Result<void> stranger(Endpoint& endpoint, uint64_t cluster);
  void detect_reset(Endpoint& endpoint, const wire::etcd::Header& header, Backing backing, Progress before);

  std::deque<Endpoint> list_;  // grows while others hold references
  size_t preferred_ = 0;
  bool announced_ = false;
  uint64_t cluster_ = 0;    // 0: not known yet
  uint64_t foreign_ = 0;
  Progress progress_;  // of cluster_
};

}  // namespace pgdba::dcs
