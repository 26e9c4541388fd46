#include "wire/backup_plan.h"

#include <algorithm>

namespace pgdba::wire {

std::optional<BackupPlan> parse_backup_plan(const JsonValue& json) {
  constexpr int64_t kLongest = int64_t{200} * 365 * 86400;  // more would overflow a Duration
  const auto seconds = [&](const char* name, std::chrono::seconds fallback) {
    return std::chrono::seconds(std::clamp<int64_t>(json.integer(name, fallback.count()), 0, kLongest));
  };
  BackupPlan out;
  out.repo = json.text("repo");
  if (out.repo.empty()) return std::nullopt;
  out.enabled = json.boolean("enabled", true);
  out.endpoint = json.text("endpoint");
  out.region = json.text("region", out.region);
  out.uri_style = json.text("uri_style");
  out.instance_role = json.boolean("instance_role");
  out.stanza = json.text("stanza");
  out.keys = json.text("keys");
  out.keep = std::max<int64_t>(1, json.integer("keep", out.keep));
  out.every = seconds("every", out.every);
  out.at = seconds("at", out.at) % 24h;
  out.most_waiting = std::max<int64_t>(0, json.integer("most_waiting"));
  out.clone = json.boolean("clone");
  out.since = WallTime(seconds("since", 0s));
  return out;
}

JsonValue json_of(const BackupPlan& plan) {
  JsonValue out;
  out.set("enabled", plan.enabled).set("repo", plan.repo).set("endpoint", plan.endpoint).set("region", plan.region);
  out.set("uri_style", plan.uri_style).set("instance_role", plan.instance_role);
  out.set("stanza", plan.stanza)
      .set("keys", plan.keys)
      .set("keep", plan.keep)
      .set("every", plan.every.count())
      .set("at", plan.at.count());
  return out.set("most_waiting", plan.most_waiting).set("clone", plan.clone).set("since", epoch_seconds(plan.since));
}

bool backup_is_due(const BackupPlan& plan, std::optional<WallTime> newest, WallTime now) {
  if (!plan.enabled || plan.every == 0s) return false;
  // The command that created the plan takes the first backup, unless it was killed.
  if (!newest) return now >= plan.since + 10min;
  const WallTime last_scheduled = now - (now.time_since_epoch() - plan.at) % plan.every;
  return std::max(*newest, plan.since) < last_scheduled;
}

}  // namespace pgdba::wire
