// The ClusterSource for cluster_dcs.
#include <utility>

#include "base/format.h"
#include "dcs/cluster_watch.h"
#include "dcs/etcd.h"
#include "net/log.h"
#include "pooler/cluster/cluster_source.h"
#include "wire/cluster_view.h"
#include "wire/keys.h"

namespace pgdba::pooler {

namespace {

constexpr Duration kEtcdTimeout = 1s;

class EtcdSource final : public ClusterSource {
 public:
  EtcdSource(net::Loop& loop, const LeaderWatch::Options& options, const std::string& name,
             std::unique_ptr<dcs::Store> store, std::function<void()> changed)
      : loop_(loop),
        options_(options),
        store_(std::move(store)),
        changed_(std::move(changed)),
        prefix_(wire::key_prefix(options.name_space, options.scope)),
        key_(prefix_ + wire::keys::pooler(name)),
        watch_(loop, *store_, prefix_, changed_) {
    watch_.want_fresh(500ms);
    loop.spawn(watch_.run(), "watch");
    loop.spawn(watch_.stay_fresh(), "freshness");
    loop.spawn(first_read(), "format");
  }

  const model::ClusterView* view() const override {
    if (is_current()) return watch_.view();
    return stale_ ? &*stale_ : nullptr;
  }
  uint64_t epoch() const override { return is_current() ? watch_.epoch() : 0; }
  std::string trouble() const override { return watch_.trouble(); }

  Task<Result<void>> begin_registration(Duration ttl) override {
    if (!format_checked_) co_return fail(Errc::unavailable, "etcd has no quorum");
    const auto granted =
        co_await store_->lease_grant(std::chrono::floor<std::chrono::seconds>(ttl), loop_.after(kEtcdTimeout));
    if (!granted) co_return std::unexpected(granted.error());
    lease_ = granted->id;
    co_return Result<void>();
  }

  Task<Result<bool>> renew_registration() override {
    const auto alive = co_await store_->lease_keepalive(lease_, loop_.after(kEtcdTimeout));
    if (!alive) co_return std::unexpected(alive.error());
    co_return alive->ttl.count() != 0;
  }

  Task<Result<Write>> write(std::string value, model::Revision expected) override {
    dcs::Txn txn({expected == 0 ? dcs::Compare::absent(key_) : dcs::Compare::mod_is(key_, expected)},
                 {dcs::Op::put(key_, std::move(value), lease_)}, {dcs::Op::range(key_)});
    const auto sent = watch_.sending();
    const auto result = co_await store_->txn(std::move(txn), loop_.after(kEtcdTimeout));
    if (!result) co_return std::unexpected(result.error());
    if (result->succeeded) {
      watch_.wrote(sent, result->header.revision);
      co_return Write{true, result->header.revision};
    }
    const bool exists = !result->results.empty() && !result->results[0].kvs.empty();
    co_return Write{false, exists ? result->results[0].kvs[0].mod : 0};
  }

  Task<Result<void>> end_registration() override {
    const auto revoked = co_await store_->lease_revoke(lease_, loop_.after(500ms));
    if (!revoked) co_return std::unexpected(revoked.error());
    co_return Result<void>();
  }

 private:
  bool is_current() const { return format_checked_ && watch_.view() != nullptr; }

  // The keys of a newer pgdba would be misread.
  bool accept_format(const dcs::Range& range) const {
    for (const dcs::KeyValue& entry : range.kvs) {
      if (entry.key != prefix_ + "pgdba/format") continue;
      const auto known = check_format_text("etcd's " + entry.key, entry.value);
      if (!known) options_.refuse(known.error().text);
      return known.has_value();
    }
    return true;
  }

  void use_stale_keys(const dcs::Range& range) {
    model::ClusterView stale = wire::build_cluster_view(prefix_, range.kvs, wire::ReadHeader());
    if (!stale.config) return;
    stale.as_of = loop_.now() - stale.config->value.timings.ttl;
    stale_ = std::move(stale);
    log::warning("pooler", "etcd has no quorum; starting with the cluster state of one etcd member");
    changed_();
  }

  Task<void> first_read() {
    const BootTime quorum_overdue = loop_.after(2 * kEtcdTimeout);
    for (;;) {
      auto range = co_await store_->range_prefix(prefix_, dcs::Read::linearizable, loop_.after(kEtcdTimeout));
      if (range) {
        format_checked_ = accept_format(*range);
        changed_();
        co_return;
      }
      if (!stale_ && loop_.now() >= quorum_overdue) {
        range = co_await store_->range_prefix(prefix_, dcs::Read::serializable, loop_.after(kEtcdTimeout));
        if (range && !accept_format(*range)) co_return;
        if (range) use_stale_keys(*range);
      }
      co_await loop_.sleep_for(100ms);  // the watch logs the error, and accepts an etcd that was restored
    }
  }

  net::Loop& loop_;
  const LeaderWatch::Options& options_;
  std::unique_ptr<dcs::Store> store_;
  std::function<void()> changed_;
  std::string prefix_, key_;
  dcs::ClusterWatch watch_;
  std::optional<model::ClusterView> stale_;
  bool format_checked_ = false;
  int64_t lease_ = 0;
};

}  // namespace

Result<std::unique_ptr<ClusterSource>> make_etcd_source(net::Loop& loop, const LeaderWatch::Options& options,
                                                        const std::string& name, std::function<void()> changed) {
  dcs::EtcdOptions etcd;
  etcd.endpoints = options.endpoints;
  etcd.user = options.user;
  etcd.password = options.password;
  etcd.tls.ca_file = options.ca_file;
  etcd.tls.cert_file = options.cert_file;
  etcd.tls.key_file = options.key_file;
  auto store = dcs::make_etcd_store(loop, std::move(etcd));
  if (!store) return std::unexpected(std::move(store.error()));
  return std::make_unique<EtcdSource>(loop, options, name, std::move(*store), std::move(changed));
}

}  // namespace pgdba::pooler
