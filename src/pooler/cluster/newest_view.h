// Selects the newest of the views that several agents report.
//
// Invariant: the view goes back to a lower revision, or to another etcd cluster, only if that view was proved current
// after the present one had arrived. An agent that lags or is cut off therefore never undoes a change.
#pragma once

#include <algorithm>
#include <optional>
#include <utility>

#include "model/cluster.h"

namespace pgdba::pooler {

class NewestView {
 public:
  // False: `view` is outdated.
  bool offer(model::ClusterView view, BootTime now) {
    if (view.as_of < replaced_at_) return false;
    if (!view_) {
      arrived_at_ = now;
    } else if (view.cluster_id == view_->cluster_id && view.revision >= view_->revision) {
      if (view.revision > view_->revision) arrived_at_ = now;
      view.as_of = std::max(view.as_of, view_->as_of);
    } else {
      if (view.as_of <= std::max(arrived_at_, view_->as_of)) return false;
      replaced_at_ = view.as_of;
      arrived_at_ = now;
      ++epoch_;
    }
    view_ = std::move(view);
    return true;
  }

  [[nodiscard]] const model::ClusterView* get() const { return view_ ? &*view_ : nullptr; }
  [[nodiscard]] uint64_t epoch() const { return epoch_; }

 private:
  std::optional<model::ClusterView> view_;
  BootTime arrived_at_{};
  BootTime replaced_at_ = BootTime::min();
  uint64_t epoch_ = 1;
};

}  // namespace pgdba::pooler
