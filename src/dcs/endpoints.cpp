#include "dcs/endpoints.h"

#include <fmt/format.h>

#include <algorithm>
#include <numeric>
#include <tuple>

#include "net/log.h"

namespace pgdba::dcs {

namespace {

constexpr size_t kMostAddresses = 256;  // of members that came and went while this process ran

}  // namespace

Endpoints::Endpoints(std::vector<net::Url> urls) {
  for (net::Url& url : urls) {
    Endpoint endpoint;
    endpoint.url = std::move(url);
    list_.push_back(std::move(endpoint));
  }
}

std::optional<size_t> Endpoints::find(const net::Url& url) const {
  for (size_t i = 0; i < list_.size(); ++i) {
    if (list_[i].url.origin() == url.origin()) return i;
  }
  return std::nullopt;
}

void Endpoints::add(const net::Url& url) {
  std::optional<size_t> known = find(url);
  if (known && !list_[*known].left_out) return;
  log::info("dcs", "discovered an etcd member endpoint={}", url.origin());
  if (known) {
    list_[*known].left_out = false;
    list_[*known].failed.reset();
    return;
  }
  if (list_.size() >= kMostAddresses) return;
  Endpoint endpoint;
  endpoint.url = url;
  endpoint.configured = false;
  list_.push_back(std::move(endpoint));
}

std::vector<size_t> Endpoints::order() const {
  std::vector<size_t> out;
  for (size_t i = 0; i < list_.size(); ++i) {
    if (!list_[i].left_out) out.push_back(i);
  }
  auto rank = [&](size_t i) {
    return std::tuple(list_[i].failed.has_value(), list_[i].failed.value_or(BootTime()), i != preferred_, i);
  };
  std::sort(out.begin(), out.end(), [&](size_t a, size_t b) { return rank(a) < rank(b); });
  return out;
}

Result<void> Endpoints::check(size_t i, const wire::etcd::Header& header, Backing backing, Progress before, bool nobody_better) {
  Endpoint& endpoint = list_[i];
  if (cluster_ == 0) cluster_ = header.cluster_id;
  if (header.cluster_id != cluster_) return stranger(endpoint, header.cluster_id);
  endpoint.foreign_cluster = 0;
  endpoint.member = header.member_id;
  if (backing == Backing::quorum || backing == Backing::log_entry) {
    detect_reset(endpoint, header, backing, before);
    progress_.revision = std::max(progress_.revision, header.revision);
  } else if (header.raft_term < progress_.raft_term && !nobody_better) {
    return fail(Errc::unavailable, fmt::format("{} is behind: its raft term is {}, but term {} was already seen", endpoint.url.origin(),
                                               header.raft_term, progress_.raft_term));
  }
  progress_.raft_term = std::max(progress_.raft_term, header.raft_term);
  return {};
}

// An etcd that was emptied or restored on all members keeps its cluster ID, which is a hash of the configured addresses.
// The HA core decides what a reset means for the cluster (W13).
void Endpoints::detect_reset(Endpoint& endpoint, const wire::etcd::Header& header, Backing backing, Progress before) {
  if (backing == Backing::log_entry) endpoint.older_writes = header.raft_term < before.raft_term ? endpoint.older_writes + 1 : 0;
  if (header.revision < std::min(before.revision, progress_.revision)) {
    log::warning("dcs", "etcd was reset: its revision decreased endpoint={} revision={} before={}", endpoint.url.origin(),
                 header.revision, before.revision);
  } else if (endpoint.older_writes >= 2) {
    log::warning("dcs", "etcd was reset: its raft term decreased endpoint={} term={} before={}", endpoint.url.origin(),
                 header.raft_term, before.raft_term);
  } else {
    return;
  }
  endpoint.older_writes = 0;
  progress_ = {header.raft_term, header.revision};
}

Result<void> Endpoints::stranger(Endpoint& endpoint, uint64_t cluster) {
  std::string text = fmt::format("{} belongs to etcd cluster {:x}, not to {:x}", endpoint.url.origin(), cluster, cluster_);
  if (!endpoint.configured) {
    log::info("dcs", "ignoring an advertised etcd address that reaches a different etcd from this host endpoint={}", endpoint.url.origin());
    endpoint.left_out = true;
    return fail(Errc::unavailable, std::move(text));
  }
  if (endpoint.foreign_cluster != cluster) {
    log::warning("dcs", "an endpoint now belongs to a different etcd cluster endpoint={} cluster={:x} before={:x}",
                 endpoint.url.origin(), cluster, cluster_);
  }
  endpoint.foreign_cluster = cluster;
  foreign_ = cluster;
  return fail(Errc::conflict, std::move(text));
}

void Endpoints::succeeded(size_t i, BootTime now, bool quorum) {
  Endpoint& endpoint = list_[i];
  if (quorum) endpoint.proved = now;
  endpoint.failed.reset();
  if (announced_ && preferred_ == i) return;
  if (announced_ && !list_[preferred_].failed) return;  // a watch or a second call elsewhere does not move the others
  log::info("dcs", "connected to etcd endpoint={}{}", endpoint.url.origin(),
            announced_ ? " instead_of=" + list_[preferred_].url.origin() : "");
  announced_ = true;
  preferred_ = i;
}

void Endpoints::failed(size_t i, BootTime now, const Error& why) {
  Endpoint& endpoint = list_[i];
  if (!endpoint.failed) {
    log::info("dcs", "etcd endpoint failed endpoint={} problem={}", endpoint.url.origin(), log::quoted(why.text));
  }
  endpoint.failed = now;
  endpoint.idle.clear();
}

bool Endpoints::all_foreign() const {
  // Those that do not answer at all have no say; with none answering, nothing has changed.
  bool any = false;
  for (const Endpoint& endpoint : list_) {
    if (endpoint.left_out) continue;
    if (endpoint.foreign_cluster != 0) {
      any = true;
    } else if (!endpoint.failed) {
      return false;
    }
  }
  return any;
}

void Endpoints::accept_cluster(uint64_t id) {
  cluster_ = id;
  progress_ = {};
  foreign_ = 0;
  for (Endpoint& endpoint : list_) {
    endpoint.foreign_cluster = 0;
    endpoint.failed.reset();
    endpoint.older_writes = 0;
    endpoint.left_out = !endpoint.configured;  // until it has answered for the new one
  }
}

}  // namespace pgdba::dcs
