#include "ops/description/backup_section.h"

#include <fmt/format.h>

#include <algorithm>

#include "ops/backup/backup_place.h"

namespace pgdba::ops {

namespace {

// In the largest unit that divides it.
std::string in_whole_units(int64_t value, std::initializer_list<std::pair<int64_t, const char*>> units) {
  const auto* unit = std::ranges::find_if(units, [&](const auto& each) { return value % each.first == 0; });
  return fmt::format("{}{}", value / unit->first, unit->second);
}

wire::JsonValue backup_fields(const wire::BackupPlan& plan, std::optional<bool> encrypted) {
  wire::JsonValue out;
  out.set("repo", plan.repo);
  if (plan.in_s3()) {
    if (!plan.endpoint.empty()) out.set("endpoint", plan.endpoint);
    out.set("region", plan.region);
    if (!plan.uri_style.empty()) out.set("uri_style", plan.uri_style);
    out.set("credentials", plan.instance_role ? "instance-role" : "keys");
  }
  if (encrypted) out.set("encrypt", *encrypted);
  out.set("every", plan.every == 0s
                       ? "never"
                       : in_whole_units(plan.every.count(), {{86400, "d"}, {3600, "h"}, {60, "min"}, {1, "s"}}));
  const std::string seconds = plan.at % 1min == 0s ? "" : fmt::format(":{:02}", plan.at.count() % 60);
  out.set("at", fmt::format("{:02}:{:02}{} UTC", plan.at / 1h, plan.at % 1h / 1min, seconds)).set("keep", plan.keep);
  if (plan.most_waiting > 0)
    out.set("max_unarchived_wal", in_whole_units(plan.most_waiting, {{1 << 30, "GB"}, {1 << 20, "MB"}, {1, ""}}));
  return out.set("clone", plan.clone);
}

// The place and the retention stay as they are unless the file names them.
Outcome<wire::BackupPlan> wanted_backup_plan(const BackupSite& site, const BackupOptions& options) {
  const auto repo = normalize_repository(options.place.repo, site.action->deployment.get());
  if (!repo) return std::unexpected(repo.error());
  wire::BackupPlan plan = site.plan && site.plan->repo == *repo ? *site.plan : wire::BackupPlan();
  const wire::BackupPlan defaults;
  const RepositoryOptions& place = options.place;
  plan.repo = *repo;
  if (!place.endpoint.empty()) plan.endpoint = normalize_endpoint(place.endpoint);
  if (!place.region.empty()) plan.region = place.region;
  if (!place.uri_style.empty() && place.uri_style != "auto") plan.uri_style = place.uri_style;
  if (!place.credentials.empty()) plan.instance_role = place.credentials == "instance-role";
  if (options.most_waiting > 0) plan.most_waiting = options.most_waiting;
  plan.keep = options.keep ? *options.keep : plan.keep;
  plan.clone = options.clone.value_or(defaults.clone);
  plan.every = defaults.every;
  plan.at = defaults.at;
  return read_schedule(options, site.action->context.loop.wall_now(), plan).transform([&] { return plan; });
}

// `backup enable` was interrupted after it had stored the plan.
bool lacks_first_backup(const Sight& status) {
  const auto figures = leader_backup_status(status);
  return (figures && !figures->newest_backup) || std::ranges::any_of(status.members, [](const MemberSight& member) {
           return member.status && member.status->pending_restart_reason.contains("archive_mode");
         });
}

}  // namespace

wire::JsonValue describe_backup(const BackupSite& site, std::vector<std::string>& omissions) {
  if (!site.plan || !site.plan->enabled) return {};
  const auto repository = site.repository();
  if (!repository) {
    omissions.push_back("backup.encrypt, because the keys could not be read: " + repository.error().text);
    return backup_fields(*site.plan, std::nullopt);
  }
  if (!repository->keys.store_ca.empty()) omissions.emplace_back("backup.store_ca, the file with the bucket's CA");
  return backup_fields(*site.plan, !repository->keys.cipher.empty());
}

Outcome<void> BackupStep::read_secrets(const DescribedBackup& described) {
  if (!new_place) return {};
  for (const auto& [reference, secret] : {std::pair{&described.key, &options.place.key},
                                          {&described.s3_key, &options.place.s3_key},
                                          {&described.s3_secret, &options.place.s3_secret}}) {
    auto value = reference->read();
    if (!value) return std::unexpected(value.error());
    *secret = std::move(*value);
  }
  return {};
}

Outcome<std::optional<BackupStep>> compare_backup(const BackupSite& site, const DescribedBackup& described,
                                                  DescriptionComparison& out) {
  const BackupOptions& given = described.options;
  const auto plan = wanted_backup_plan(site, given);
  if (!plan) return invalid_description({described.where + "backup: " + plan.error().text});
  const bool enabled = site.plan && site.plan->enabled;
  std::optional<bool> encrypted;
  if (enabled && given.encrypt) {
    const auto repository = site.repository();
    if (!repository) out.unchecked.push_back("backup.encrypt: " + repository.error().text);
    encrypted = repository ? !repository->keys.cipher.empty() : given.encrypt;
  }
  const wire::JsonValue current = enabled ? backup_fields(*site.plan, encrypted) : wire::JsonValue();
  const wire::JsonValue wanted = backup_fields(*plan, given.encrypt);
  const size_t earlier_changes = out.changes.size();
  for (const auto& [name, value] : wanted.entries()) {
    if (current[name] != value) out.changes.push_back({"backup." + name, current[name], value});
  }
  if (enabled && lacks_first_backup(site.action->before)) out.changes.push_back({"backup.first_backup", false, true});
  if (enabled && !given.keep && plan->keep != wire::BackupPlan().keep)
    out.kept.push_back({"backup.keep", plan->keep, plan->keep});
  if (enabled && given.most_waiting == 0 && plan->most_waiting > 0)
    out.kept.push_back({"backup.max_unarchived_wal", wanted["max_unarchived_wal"], wanted["max_unarchived_wal"]});
  if (out.changes.size() == earlier_changes) return std::nullopt;

  BackupStep step{given,
                  !enabled || current["repo"] != wanted["repo"] || current["credentials"] != wanted["credentials"]};
  step.options.every = wanted.text("every");
  step.options.at = wanted.text("at");
  step.options.clone = plan->clone;
  return step;
}

}  // namespace pgdba::ops
