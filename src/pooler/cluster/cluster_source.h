// Where LeaderWatch reads the cluster's keys and stores this pooler's key: in etcd, or through the agents.
//
// Invariant: everything that etcd had committed before view()->as_of is in view(). A view that was obtained without
// etcd's majority is therefore too old to assign connections to the primary, unless the leader's agent confirms it.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "model/cluster.h"
#include "net/loop.h"
#include "net/tls.h"
#include "pooler/cluster/leader_watch.h"

namespace pgdba::pooler {

class ClusterSource {
 public:
  struct Write {
    bool written = false;
    model::Revision revision = 0;  // of the key now; 0: it does not exist
  };
  virtual ~ClusterSource() = default;

  [[nodiscard]] virtual const model::ClusterView* view() const = 0;  // null until the first read
  [[nodiscard]] virtual uint64_t epoch() const = 0;                  // increases when etcd is replaced or restored
  [[nodiscard]] virtual std::string trouble() const = 0;             // empty while etcd is reachable

  virtual Task<Result<void>> begin_registration(Duration ttl) = 0;
  virtual Task<Result<bool>> renew_registration() = 0;  // false: it has expired
  virtual Task<Result<Write>> write(std::string value, model::Revision expected) = 0;
  virtual Task<Result<void>> end_registration() = 0;
};

// Both start their tasks on `loop`, and call `changed` there. `options` must outlive the source.
Result<std::unique_ptr<ClusterSource>> make_etcd_source(net::Loop& loop, const LeaderWatch::Options& options,
                                                        const std::string& name, std::function<void()> changed);
std::unique_ptr<ClusterSource> make_agent_source(net::Loop& loop, const LeaderWatch::Options& options, std::string name,
                                                 std::shared_ptr<net::TlsContext> tls, std::function<void()> changed);

}  // namespace pgdba::pooler
