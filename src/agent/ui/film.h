// The timeline of the latest leader changes: failure detection, promises, takeover and the resumption of writes.
//
// It is derived from the contents of etcd, so every member has the whole timeline, whichever member failed. It holds at
// most kMostScenes changes of at most kMostSteps steps.
//
// Invariant: a change has an outage only if this member saw both its beginning and its end when they happened. etcd
// shows the beginning in two cases: a planned change, and replicas that find a leader's ports closed. A missing
// heartbeat does not show when PostgreSQL stopped serving, and a heartbeat does not show that it serves.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.h"
#include "model/cluster.h"
#include "wire/json_value.h"

namespace pgdba::agent::ui {

struct Step {
  enum class What {
    suspects,     // `who` suspects a leader failure; text: the evidence
    trusts,       // `who` no longer suspects a leader failure
    drains,       // a planned change: the poolers hold new transactions; text: the candidate
    stopped,      // the old primary is stopped for it; text: why
    called_off,   // text: why
    lets_go,      // the leader released the lock
    lease_ended,  // it was not renewed
    promises,     // `who` acknowledges no more writes of the old leader; text: its WAL position
    takes_over,   // `who` has the lock
    serves,       // its PostgreSQL accepts connections; writes resume
  };
  What what = What::suspects;
  WallTime at{};
  std::string who;
  std::string text;
  bool operator==(const Step&) const = default;
};

struct Scene {
  model::Term term = 0;
  std::string from;
  std::string to;
  std::string cause;  // as in model::TermRecord
  uint32_t timeline = 0;
  WallTime silent_since{};            // the last sign of the old leader, or the beginning of a planned change
  std::optional<WallTime> serves_at;  // nullopt: it never did
  std::optional<Duration> outage;     // from the first step to `serves_at`; nullopt: not known
  std::vector<Step> steps;
  bool operator==(const Scene&) const = default;
};

class Film {
 public:
  static constexpr size_t kMostScenes = 40;
  static constexpr size_t kMostSteps = 40;

  // With each change of the view, in order.
  void see(const model::ClusterView& view, WallTime now);
  [[nodiscard]] const std::deque<Scene>& scenes() const { return scenes_; }  // finished ones, the oldest first
  [[nodiscard]] uint64_t edition() const { return edition_; }                // rises with each of them

  [[nodiscard]] wire::JsonValue to_json() const;
  void load(const wire::JsonValue& json);  // skips unreadable entries

 private:
  struct Seen {  // of the view before
    std::string leader;
    model::Term term = 0;
    WallTime at{};
    bool serves = false;  // the leader reported that it accepts clients
    model::Revision beat = 0, switchover = 0, released = 0;
    std::map<std::string, model::Revision> suspects, promises;
  };
  static Seen note(const model::ClusterView& view, WallTime now);
  void see_heartbeat(const model::ClusterView& view, const Seen& before, WallTime now);
  [[nodiscard]] bool begins_outage(const model::ClusterView& view, const Seen& before, WallTime now) const;
  void add(Step::What what, WallTime now, std::string who, std::string text = {});
  void see_doubts(const model::ClusterView& view, const Seen& before, WallTime now);
  void see_switchover(const model::ClusterView& view, const Seen& before, WallTime now);
  void see_lock(const model::ClusterView& view, const Seen& before, WallTime now);
  void finish();

  std::optional<Seen> seen_;
  std::optional<WallTime> last_beat_;
  WallTime doubted_until_{};  // heartbeats were interrupted, so the leader may have stopped without reporting it
  std::optional<Scene> now_playing_;
  bool measurable_ = false;  // the outage of `now_playing_`
  std::deque<Scene> scenes_;
  uint64_t edition_ = 0;
};

}  // namespace pgdba::agent::ui
