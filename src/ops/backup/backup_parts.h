// Shared by `pgdba backup` and `pgdba restore`. The members do the work (backup/job.h), so it is the same for
// processes, containers and servers.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "backup/catalog.h"
#include "ops/action.h"
#include "ops/backup/backup_commands.h"
#include "ops/types.h"
#include "wire/backup_jobs.h"

namespace pgdba::ops {

namespace jobs = wire::jobs;

// An order about a repository that is not, or not yet, the cluster's.
template <class Order>
Order order_for(const backup::Repository& repository) {
  Order order;
  order.plan = repository.plan;
  order.keys = repository.keys;
  return order;
}

// The result in the report of a job that has ended. Exit::unreachable: the job was lost while it ran.
Outcome<wire::JsonValue> result_in(const jobs::Report& report, const std::string& member);

template <class Order>
Outcome<typename Order::Reply> decode_reply(const wire::JsonValue& result) {
  auto reply = wire::decode<typename Order::Reply>(result);
  if (reply) return std::move(*reply);
  return give_up(Exit::failed, "invalid result of job '" + std::string(Order::kJob) + "': " + reply.error().text);
}

inline constexpr std::string_view kClosedStanza = "closed_stanza";  // a field of the backup plan

// A running cluster.
struct BackupSite {
  static Outcome<BackupSite> find(Context& context, const deploy::TargetOptions& options);
  static Outcome<BackupSite> find_enabled(Context& context, const deploy::TargetOptions& options);

  std::unique_ptr<ClusterAction> action;
  wire::JsonValue config;
  std::optional<wire::BackupPlan> plan;
  // Where run() sends its jobs.
  struct Service {
    std::string_view path = wire::kBackupJobs, name = "backup";
  } service{};

  [[nodiscard]] std::string name() const {
    return action->target.name.empty() ? action->before.scope : action->target.name;
  }
  [[nodiscard]] std::string flag() const { return action->target.flag(); }
  [[nodiscard]] Failure no_backups() const;
  // The plan's stanza has the backups of data that was upgraded or replaced while backups were disabled.
  [[nodiscard]] bool stanza_is_closed() const {
    return plan && config[wire::kBackupKey].text(kClosedStanza) == plan->stanza;
  }

  // Prints the job's progress and returns its last report. An error is one of the connection to the member.
  [[nodiscard]] Outcome<jobs::Report> await_report(const MemberSight& member, const wire::JsonValue& order) const;
  // The same, with the job's result. Exit::unreachable: the member or the job was lost while it ran.
  template <class Order>
  [[nodiscard]] Outcome<typename Order::Reply> run(const MemberSight& member, const Order& order) const {
    return run_encoded(member, jobs::encode_order(order)).and_then(decode_reply<Order>);
  }
  // On the members that respond.
  template <class Order>
  [[nodiscard]] Outcome<void> run_on_all(const Order& order) const {
    for (const MemberSight& member : action->before.members) {
      if (!member.status) continue;
      if (auto done = run(member, order); !done) return std::unexpected(done.error());
    }
    return {};
  }
  // Begins again on the next leader if this one stops leading.
  template <class Order>
  [[nodiscard]] Outcome<typename Order::Reply> run_on_leader(const Order& order) const {
    return run_encoded_on_leader(jobs::encode_order(order)).and_then(decode_reply<Order>);
  }
  [[nodiscard]] const MemberSight& any_member() const;  // the leader if it answers
  // The leader reads the repository in the background. Warns if its backup status does not follow in time.
  void wait_for_status(const std::function<bool(const jobs::BackupFigures&)>& shows_result) const;

  Outcome<void> read_config();
  [[nodiscard]] Outcome<void> patch_config(const wire::JsonValue& patch) const;
  [[nodiscard]] Outcome<backup::Repository> repository() const;                        // with its keys
  [[nodiscard]] Outcome<void> detect_uri_style(backup::Repository& repository) const;  // unless it has one

 private:
  [[nodiscard]] Outcome<wire::JsonValue> run_encoded(const MemberSight& member, const wire::JsonValue& order) const;
  [[nodiscard]] Outcome<wire::JsonValue> run_encoded_on_leader(const wire::JsonValue& order) const;
};

std::optional<jobs::BackupFigures> leader_backup_status(const Sight& status);  // nullopt: not known

wire::JsonValue parameters_patch(wire::JsonValue parameters);
// The plan, and the commands that go with it, beside other parameters.
wire::JsonValue archiving_patch(const wire::BackupPlan& plan, wire::JsonValue parameters = {});
// For data with a new identity. With backups enabled, it continues in `stanza`; otherwise `backup enable` creates one.
wire::JsonValue new_data_patch(const BackupSite& site, const std::string& stanza, wire::JsonValue parameters);

}  // namespace pgdba::ops
