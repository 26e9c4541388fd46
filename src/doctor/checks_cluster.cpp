// Checks of members, synchronous replication, and states that need the operator.
#include <array>

#include "doctor/checks.h"
#include "doctor/tables.h"

namespace pgdba::doctor {

namespace {

constexpr double kMuchLag = 64.0 * 1024 * 1024;
constexpr double kLongLag = 60;  // seconds

bool has_remedy(const Fact& fact) {
  return fact.find("remedy") != nullptr;
}
bool is_down(const Fact& fact) {
  if (has_remedy(fact)) return false;
  for (const char* state : {"stopped", "killed", "down", "crashed", "missing", "unreachable"}) {
    if (fact.is("state", state)) return true;
  }
  return false;
}
bool on_its_way(const Fact& fact) {
  return !has_remedy(fact) && (fact.is("state", "starting") || fact.is("state", "creating replica"));
}
std::optional<Urgency> urgent_if_code(const Fact& fact, model::Code code) {
  return fact.is("code", code.name()) ? std::optional(Urgency::now) : std::nullopt;
}

constexpr std::array kClusterChecks = {
    // First, for most of the others follow from it.
    Check{.name = "quorum",
          .asks = kQuorum,
          .urgent = [](const Fact&) { return std::optional(Urgency::now); },
          .says = "{text}: no member can hold the leader lock until a majority of etcd members are running and can "
                  "reach each other",
          .fix = "{fix}"},
    Check{.name = "failure",
          .asks = kProblems,
          // The operator decides when to give up the way back from an upgrade.
          .urgent =
              [](const Fact& fact) {
                return has_remedy(fact) ? std::optional(fact.is("kept", "t") ? Urgency::soon : Urgency::now)
                                        : std::nullopt;
              },
          .says = "{text}",
          .fix = "{remedy}"},
    Check{
        .name = "connect",
        .asks = kUnchecked,
        .urgent = [](const Fact& fact) { return fact.is("refused", "t") ? std::optional(Urgency::now) : std::nullopt; },
        .says = "{member} does not accept new connections: {text}",
        .fix = "{remedy}"},
    Check{.name = "unchecked",
          .asks = kUnchecked,
          .urgent =
              [](const Fact& fact) {
                const Urgency urgency = fact.is("no_credentials", "t") ? Urgency::advice : Urgency::soon;
                return fact.is("refused", "t") ? std::nullopt : std::optional(urgency);
              },
          .says = "the checks of PostgreSQL on {member} could not run: {text}",
          .fix = "{remedy}"},
    Check{
        .name = "leader",
        .asks = kProblems,
        .urgent =
            [](const Fact& fact) { return fact.is("code", "no_leader") ? std::optional(Urgency::now) : std::nullopt; },
        .says = "no leader: writes are unavailable",
        .fix = "pgdba cluster recover --dry-run{flag}"},
    Check{.name = "down",
          .asks = kProblems,
          .urgent = [](const Fact& fact) { return is_down(fact) ? std::optional(Urgency::now) : std::nullopt; },
          .says = "{text}",
          .fix = "{start}"},
    Check{.name = "frozen",
          .asks = kProblems,
          .urgent =
              [](const Fact& fact) { return fact.is("state", "frozen") ? std::optional(Urgency::now) : std::nullopt; },
          .says = "{text}",
          .fix = "pgdba thaw {part}{flag}"},
    Check{.name = "coming",
          .asks = kProblems,
          .urgent = [](const Fact& fact) { return on_its_way(fact) ? std::optional(Urgency::soon) : std::nullopt; },
          .says = "{text}: it cannot take over yet",
          .fix = "{logs}"},
    Check{.name = "status",
          .asks = kProblems,
          .urgent =
              [](const Fact& fact) {
                return has_remedy(fact) || is_down(fact) || on_its_way(fact) || fact.is("state", "frozen") ||
                               fact.is("code", "no_leader")
                           ? std::nullopt
                           : std::optional(Urgency::now);
              },
          .says = "{text}",
          .fix = "{logs}"},
    Check{.name = "commits",
          .asks = kFlow,
          .urgent = [](const Fact& fact) { return urgent_if_code(fact, "commits_waiting"); },
          .says = "{text}",
          .fix = "{logs}"},
    Check{.name = "stalled",
          .asks = kFlow,
          .urgent = [](const Fact& fact) { return urgent_if_code(fact, "replica_stalled"); },
          .says = "{text}",
          .fix = "{logs}"},
    Check{.name = "sync",
          .asks = kFlow,
          .urgent = [](const Fact& fact) { return urgent_if_code(fact, "no_sync_standby"); },
          .says = "{text}",
          .fix = "{logs}"},
    // For a leader that runs Patroni.
    Check{.name = "sync",
          .asks = kCluster,
          .urgent =
              [](const Fact& fact) {
                return fact.above("members", 1) && fact.is("mode", "on") && fact.below("in_sync", 1)
                           ? std::optional(Urgency::now)
                           : std::nullopt;
              },
          .says = "no synchronous standby: acknowledged writes are currently stored on one disk only",
          .fix = "{logs}",
          .code_if_now = model::Code("no_sync_standby_listed")},
    Check{.name = "lag",
          .asks = kMembers,
          .urgent =
              [](const Fact& fact) {
                return fact.above("lag_bytes", kMuchLag) && fact.above("lag_seconds", kLongLag)
                           ? std::optional(Urgency::soon)
                           : std::nullopt;
              },
          .says = "{member} is {lag_bytes:bytes} and {lag_seconds:time} behind: a failover to it must wait until it "
                  "catches up",
          .fix = "{logs}",
          .code_if_soon = model::Code("replica_lagging")},
    Check{.name = "replay",
          .from = From::members,
          .asks = "SELECT 'replay_paused' AS code WHERE CASE WHEN pg_is_in_recovery() THEN "
                  "pg_is_wal_replay_paused() END",
          .urgent = [](const Fact&) { return std::optional(Urgency::soon); },
          .says = "WAL replay is paused on {member}: its queries return old data, and its WAL accumulates",
          .fix = "{psql} -c 'select pg_wal_replay_resume()'",
          .subject = "code"},
    Check{.name = "restart",
          .asks = kMembers,
          .urgent =
              [](const Fact& fact) {
                return fact.text("waits_for").empty() ? std::nullopt : std::optional(Urgency::soon);
              },
          .says = "{member} must be restarted to apply these settings: {waits_for}",
          .fix = "pgdba cluster restart --pending{flag}"},
    Check{
        .name = "pause",
        .asks = kCluster,
        .urgent = [](const Fact& fact) { return fact.is("paused", "t") ? std::optional(Urgency::soon) : std::nullopt; },
        .says = "the cluster is paused: automatic failover is disabled",
        .fix = "pgdba cluster resume{flag}",
        .code_if_soon = model::Code("paused")},
    Check{.name = "warning",
          .asks = kWarnings,
          .urgent = [](const Fact&) { return std::optional(Urgency::soon); },
          .says = "{text}",
          .fix = "{logs}",
          .subject = "subject"},
    Check{.name = "asynchronous",
          .asks = kCluster,
          .urgent =
              [](const Fact& fact) {
                return fact.above("members", 1) && fact.is("mode", "off") ? std::optional(Urgency::advice)
                                                                          : std::nullopt;
              },
          .says = "replication is asynchronous: the most recent writes can be lost if the primary fails",
          .fix = "pgdba cluster config set synchronous_mode=quorum{flag}"},
    Check{.name = "strict mode",
          .asks = kCluster,
          .urgent =
              [](const Fact& fact) {
                return fact.above("members", 2) && fact.is("mode", "on") && fact.is("strict", "unset")
                           ? std::optional(Urgency::advice)
                           : std::nullopt;
              },
          .says = "synchronous_mode_strict is not set: while all replicas are down, the primary commits on one disk",
          .fix = "pgdba cluster config set pgdba_strict.default=true{flag}"},
    Check{.name = "failure-timeout",
          .asks = kCluster,
          .urgent =
              [](const Fact& fact) {
                return fact.is("mode", "on") && fact.is("replica_lease", "off") ? std::optional(Urgency::advice)
                                                                                : std::nullopt;
              },
          .says = "failure_timeout is not set: a lost primary server stops writes for ttl, and an etcd outage stops "
                  "them until it ends",
          .fix = "pgdba cluster config set failure_timeout=1.5{flag}"},
};

}  // namespace

std::span<const Check> cluster_checks() {
  return kClusterChecks;
}

}  // namespace pgdba::doctor
