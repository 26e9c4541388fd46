// Measures whether WAL and commits advance, from the readings that the agent takes anyway. No I/O, and no decision
// depends on it.
//
// Invariant: a reported duration lies between two readings that both showed the condition. An idle cluster, a reading
// that failed and an outdated member key therefore never start or extend one.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "base/lsn.h"
#include "base/time.h"
#include "model/cluster.h"
#include "model/local.h"
#include "wire/data_flow.h"
#include "wire/rest_metrics.h"

namespace pgdba::agent {

class FlowMonitor {
 public:
  explicit FlowMonitor(std::string self) : self_(std::move(self)) {}

  // `cluster` is null until etcd has been read.
  void note(const model::LocalPg& pg, const model::ClusterView* cluster);

  [[nodiscard]] const std::optional<wire::DataFlow>& flow() const { return flow_; }  // none: PostgreSQL did not answer
  [[nodiscard]] std::vector<wire::OwnMetric> metrics() const;

 private:
  // How long a WAL position has stayed the same while it should have moved.
  class Standstill {
   public:
    int64_t note(Lsn position, bool should_move, BootTime at);  // in milliseconds
    [[nodiscard]] bool running() const { return since_.has_value(); }
    [[nodiscard]] Lsn position() const { return position_; }

   private:
    Lsn position_;
    std::optional<BootTime> since_;
  };

  void note_receiver(const model::LocalPg& pg, const model::ClusterView& cluster);
  void note_replay(const model::PgAnswers& answers, Lsn available);
  void note_senders(const model::PgAnswers& answers, const model::ClusterView& cluster);
  void note_commits(const model::PgAnswers& answers);
  void note_sync_standbys(const model::LocalPg& pg, const model::ClusterView& cluster);
  void report_stall(const std::string& member, int64_t ms);

  std::string self_;
  std::optional<wire::DataFlow> flow_;
  BootTime read_at_{};
  std::tuple<uint64_t, bool, model::Term> epoch_;  // postmaster, role and term; positions compare only within one
  std::string source_;
  Standstill receiver_, disk_, no_sync_standby_;
  // WAL positions that are not replayed yet, and when each became known. No time: before the first reading.
  std::map<Lsn, std::optional<BootTime>> unreplayed_;
  bool replay_measured_ = false;
  std::map<std::string, Standstill> senders_;
  std::map<std::string, BootTime> commits_;  // when each was first seen to wait
  std::vector<std::string> measured_;        // the members whose flush position the last reading showed
  bool primary_ = false;
  bool has_sync_candidate_ = false;
};

}  // namespace pgdba::agent
