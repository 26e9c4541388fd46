#include "dcs/cluster_watch.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "net/log.h"
#include "wire/cluster_view.h"

namespace pgdba::dcs {

namespace {

constexpr std::string_view kLog = "etcd";
constexpr Duration kPauseAfterFailure = 200ms;
constexpr size_t kMostProofs = 64;

}  // namespace

ClusterWatch::ClusterWatch(net::Loop& loop, Store& store, std::string prefix, std::function<void()> changed)
    : loop_(loop), store_(store), prefix_(std::move(prefix)), changed_(std::move(changed)), first_(loop), became_obsolete_(loop) {}

Task<void> ClusterWatch::run() {
  for (;;) {
    Result<void> listed = co_await read(loop_.after(std::max<Duration>(freshness_ * 2, 1s)));
    if (!listed) {
      co_await loop_.sleep_for(kPauseAfterFailure);
      continue;
    }
    std::unique_ptr<Watch> watch = store_.watch(prefix_, view_.revision);
    const uint64_t epoch = epoch_;
    bool usable = true;
    bool interrupted = false;
    // A reading by somebody else may have found another etcd meanwhile: this watch would follow the old one.
    while (usable && epoch_ == epoch) {
      Result<WatchBatch> batch = co_await watch->next(loop_.after(1s));
      if (!batch) {
        if (batch.error().code == Errc::timeout) continue;
        failed(batch.error(), "watching");
        interrupted = true;
        co_await loop_.sleep_for(kPauseAfterFailure);
        continue;
      }
      if (std::exchange(interrupted, false)) heard();  // a member without a quorum serves watches too
      switch (batch->kind) {
        case WatchBatch::Kind::events: {
          bool changed = false;
          const model::Revision known = view_.revision;
          for (const KeyEvent& event : batch->events) {
            changed |= wire::apply_event(view_, prefix_, event);
            if (event.kv.key != followed_name_ || event.kv.mod <= known) continue;
            followed_ = event.kind == KeyEvent::Kind::put ? event.kv : KeyValue();
            changed = true;
          }
          view_.raft_term = std::max(view_.raft_term, batch->header.raft_term);
          settle_proofs();
          if (changed) changed_();
          break;
        }
        case WatchBatch::Kind::progress:
          view_.revision = std::max(view_.revision, batch->header.revision);
          settle_proofs();
          break;
        case WatchBatch::Kind::compacted:
        case WatchBatch::Kind::foreign:
          log::info(kLog, "reloading the cluster state: {}",
                    batch->kind == WatchBatch::Kind::compacted ? "etcd history since the last read was compacted"
                                                                    : "the endpoints now belong to a different etcd cluster");
          usable = false;
          break;
      }
    }
  }
}

Task<void> ClusterWatch::stay_fresh() {
  while (!have_) co_await first_.wait_for(1s);
  for (;;) {
    const BootTime due = view_.as_of + freshness_;
    if (loop_.now() < due && !obsolete_) {
      co_await became_obsolete_.wait_until(due);
      continue;  // a write of our own may have proved it meanwhile
    }
    Result<void> answered = co_await read(loop_.after(std::max<Duration>(freshness_, 500ms)));
    if (!answered) co_await loop_.sleep_for(std::min(freshness_, kPauseAfterFailure));
  }
}

Task<Result<void>> ClusterWatch::read(BootTime deadline) {
  for (int attempt = 0;; ++attempt) {
    const Sent sent = sending();
    Result<Range> range = co_await store_.range_prefix(prefix_, Read::linearizable, deadline);
    if (range && sent.epoch != epoch_) continue;  // its revision cannot be compared with that of the replaced view
    if (range) {
      take(std::move(*range), sent);
      co_return Result<void>();
    }
    if (range.error().code == Errc::conflict && attempt == 0) {
      if (uint64_t other = store_.foreign_cluster(); other != 0) {
        log::warning(kLog, "etcd was wiped or restored: its cluster ID changed cluster_id={:x} before={:x}", other, view_.cluster_id);
        store_.accept_cluster(other);
        continue;
      }
    }
    failed(range.error(), "reading the cluster state");
    co_return std::unexpected(std::move(range.error()));
  }
}

void ClusterWatch::take(wire::etcd::Range range, const Sent& sent) {
  heard();
  const wire::etcd::Header& header = range.header;
  const bool same_etcd = have_ && header.cluster_id == view_.cluster_id;
  // Older than what the view already had when we asked: this etcd went back in time. Older than the view only now:
  // the watch has overtaken the reading.
  const uint64_t raft_term = store_.raft_term();
  const bool overtaken = same_etcd && header.revision < view_.revision && header.revision >= sent.revision;
  const bool unchanged = same_etcd && header.revision == view_.revision && raft_term == view_.raft_term;
  if (!obsolete_ && (overtaken || unchanged)) {
    view_.as_of = std::max(view_.as_of, sent.at);
    view_.raft_term = std::max(view_.raft_term, raft_term);
    return;
  }
  wire::ReadHeader about;
  about.revision = header.revision;
  about.cluster_id = header.cluster_id;
  about.raft_term = raft_term;
  about.as_of = same_etcd ? std::max(view_.as_of, sent.at) : sent.at;
  if (obsolete_ || !same_etcd || header.revision < view_.revision) {
    obsolete_ = false;
    proofs_.clear();
    ++epoch_;
  }
  view_ = wire::build_cluster_view(prefix_, range.kvs, about);
  const auto followed = std::ranges::find(range.kvs, followed_name_, &KeyValue::key);
  followed_ = followed != range.kvs.end() ? *followed : KeyValue();
  if (!have_) {
    have_ = true;
    first_.notify();
  }
  settle_proofs();
  changed_();
}

void ClusterWatch::wrote(const Sent& sent, model::Revision revision) {
  if (obsolete_ || sent.epoch != epoch_) return;
  if (revision < sent.revision) {
    obsolete_ = true;
    proofs_.clear();
    became_obsolete_.notify();
    return;
  }
  if (proofs_.size() >= kMostProofs) proofs_.erase(proofs_.begin());
  proofs_.push_back({sent.at, revision});
  settle_proofs();
}

void ClusterWatch::settle_proofs() {
  std::erase_if(proofs_, [this](const Proof& proof) {
    if (proof.revision > view_.revision) return false;
    view_.as_of = std::max(view_.as_of, proof.sent);
    heard();
    return true;
  });
}

void ClusterWatch::heard() {
  if (trouble_.empty()) return;
  log::info(kLog, "etcd is reachable again");
  trouble_.clear();
}

void ClusterWatch::failed(const Error& error, const char* doing) {
  if (trouble_ == error.text) return;  // once per reason
  trouble_ = error.text.empty() ? "no response" : error.text;
  log::warning(kLog, "{}: {} ({})", doing, trouble_, to_string(error.code));
}

}  // namespace pgdba::dcs
