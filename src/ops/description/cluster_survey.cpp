#include "ops/description/cluster_survey.h"

#include "base/text.h"
#include "deploy/initial_config.h"
#include "ops/description/local_overrides.h"
#include "ops/description/primary_checks.h"

namespace pgdba::ops {

namespace {

struct DescribedCluster {
  BackupSite site;
  ConfigStatus support;

  static Outcome<DescribedCluster> find(Context& context, const deploy::TargetOptions& target);

  [[nodiscard]] ClusterAction& action() const { return *site.action; }
  // Its applications are those of the cluster that it follows, and it cannot take backups.
  [[nodiscard]] bool is_standby() const { return !site.config["standby_cluster"].is_null(); }
  [[nodiscard]] StoredSettings settings(bool enables_backups) const {
    return StoredSettings({site.config, deploy::initial_config_like(support.status),
                           support.status.boolean("generated"), enables_backups});
  }
};

Outcome<DescribedCluster> DescribedCluster::find(Context& context, const deploy::TargetOptions& target) {
  auto site = BackupSite::find(context, target);
  if (!site) return std::unexpected(site.error());
  auto support = query_config_status(*site->action, site->action->before);
  if (!support) return std::unexpected(support.error());
  // Only an agent knows the defaults of its kind of cluster.
  if (support->status.is_null())
    return give_up(Exit::refused, "a cluster description needs a member that runs pgdba",
                   "pgdba cluster config show   or replace Patroni as docs/migrate.md describes");
  if (!support->outdated.empty())
    return give_up(Exit::refused, "a cluster description needs a newer pgdba on " + join(support->outdated, ", "),
                   "install the update, then: pgdba cluster restart --pending");
  return DescribedCluster{std::move(*site), std::move(*support)};
}

}  // namespace

std::vector<std::string> members_pending_restart(const Sight& status) {
  std::vector<std::string> out;
  for (const MemberSight& member : status.members) {
    if (member.pending_restart == true) out.push_back(member.name);
  }
  return out;
}

Outcome<ExportedCluster> export_cluster(Context& context, const deploy::TargetOptions& target) {
  const auto cluster = DescribedCluster::find(context, target);
  if (!cluster) return std::unexpected(cluster.error());
  ExportedCluster out{cluster->site.name(), {}, {}};
  out.sections = cluster->settings(false).describe(out.omissions);
  if (const wire::JsonValue backup = describe_backup(cluster->site, out.omissions); !backup.is_null())
    out.sections.set("backup", backup);
  cluster->action().act.emplace(cluster->action().deployment->identity());
  auto applications = describe_applications(cluster->action(), out.omissions);
  if (!applications) return std::unexpected(applications.error());
  out.sections.set("applications", std::move(*applications));
  return out;
}

Outcome<DescriptionPlan> compare_cluster(Context& context, const deploy::TargetOptions& target,
                                         const Description& description) {
  const auto cluster = DescribedCluster::find(context, target);
  if (!cluster) return std::unexpected(cluster.error());
  ClusterAction& action = cluster->action();
  const auto compares = [&](const std::string& section) {
    const bool ignored = cluster->is_standby() && description.sections.contains(section);
    if (ignored) context.progress.warn("the section " + section + " is ignored in a standby cluster");
    return !ignored && description.sections.contains(section);
  };
  DescriptionPlan plan;
  DescriptionComparison& out = plan.comparison;
  const bool has_backup = compares("backup");
  const StoredSettings settings = cluster->settings(has_backup);
  auto stored = settings.compare(description, out);
  if (!stored) return std::unexpected(stored.error());
  for (const std::string& warning : stored->warnings) context.progress.warn(warning);
  plan.patch = std::move(stored->patch);
  if (has_backup && description.backup) {
    auto step = compare_backup(cluster->site, *description.backup, out);
    if (!step) return std::unexpected(step.error());
    plan.backup = std::move(*step);
  }
  action.act.emplace(action.deployment->identity());
  if (description.sections.contains("parameters")) compare_member_settings(action, description, settings, out);
  if (auto checked = check_against_primary(action, description, settings, out); !checked)
    return std::unexpected(checked.error());
  if (description.sections.contains("pooler")) compare_pooler_settings(action, cluster->support, description, out);
  if (compares("applications")) {
    auto steps = compare_applications(action, description.applications, out);
    if (!steps) return std::unexpected(steps.error());
    plan.applications = std::move(*steps);
  }
  out.pending_restart = members_pending_restart(action.before);
  return plan;
}

}  // namespace pgdba::ops
