// Whether the last leader's PostgreSQL still runs as a primary after its lock has expired. A pause disarms the
// guardian, so nothing stops that server if its agent is down or cut off from etcd when the pause ends.
//
// Invariant (L9): without voters, a member that knows the address of that server does not acquire the lock before a
// recent query has completed, nor within `ttl` after the server has responded as a primary.
#pragma once

#include <optional>
#include <string>

#include "base/time.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class LastPrimary {
 public:
  void observe(const Step& step);
  void completed(const Step& step, const Finished& finished);
  // Queries the server of that former leader. Returns true until it is known to have stopped.
  bool may_run(Step& step, const std::string& leader);

  // The member key expires together with the lock, so the address is recorded beforehand.
  void note_address(const std::string& name, const std::string& conn_url);
  [[nodiscard]] const std::string& name() const { return name_; }
  [[nodiscard]] bool knows(const std::string& name) const { return !conn_url_.empty() && name_ == name; }

  // Returns the query that is due, if any. Its end must be reported to completed().
  std::optional<FetchHistory> next_query(BootTime now);
  void completed(const FetchHistory& query, BootTime now, bool is_primary);

  [[nodiscard]] bool was_queried(BootTime now) const;
  [[nodiscard]] bool responded_as_primary(BootTime now, Duration ttl) const;

  static constexpr Duration kQueryInterval = 500ms;

 private:
  std::string name_;
  std::string conn_url_;
  bool in_flight_ = false;
  std::optional<BootTime> sent_at_;
  std::optional<BootTime> completed_at_;
  std::optional<BootTime> primary_at_;
};

}  // namespace pgdba::ha
