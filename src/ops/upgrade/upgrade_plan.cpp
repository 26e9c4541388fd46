// Everything that precedes the pause of the clients.
#include <fmt/format.h>

#include <algorithm>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "model/tags.h"
#include "ops/standby_cluster.h"
#include "ops/upgrade/upgrade_session.h"
#include "os/files.h"

namespace pgdba::ops {

using wire::JsonValue;

namespace {

Outcome<JsonValue> upgrade_settings(const UpgradeSession& session) {
  JsonValue out = JsonValue::object();
  for (const std::string& setting : session.options.settings) {
    const size_t equals = setting.find('=');
    if (equals == 0 || equals == std::string::npos)
      return give_up(Exit::usage, fmt::format("--set expects NAME=VALUE, not \"{}\"", setting));
    std::string name = lower(setting.substr(0, equals));
    if (name.starts_with("postgresql.parameters.")) name.erase(0, std::string_view("postgresql.parameters.").size());
    const std::string value = setting.substr(equals + 1);
    out.set(name, value == "null" ? JsonValue() : JsonValue(value));
  }
  return out;
}

// Keeps the capacity of the lock table. A value that is not configured follows the default of the new version.
void scale_lock_limit(UpgradeSession& session, JsonValue& settings) {
  constexpr const char* kName = "max_locks_per_transaction";
  if (!pg_gains(session.record.from, session.record.to, PgFeature::halved_lock_table)) return;
  if (std::ranges::any_of(*settings.as_object(), [&](const auto& setting) { return setting.first == kName; })) return;
  const JsonValue& parameters = session.site.config["postgresql"]["parameters"];
  const int64_t locks = parse_int(parameters.text(kName)).value_or(parameters.integer(kName));
  if (locks <= 0) return;
  settings.set(kName, std::to_string(2 * locks));
  session.progress().phase(fmt::format("raising {} from {} to {}, which has the same capacity in PostgreSQL {}", kName,
                                       locks, 2 * locks, session.record.to));
}

// The replicas that can be synchronous and take over are needed on the new version.
Outcome<std::string> choose_kept_member(const UpgradeSession& session) {
  const Sight& status = session.status();
  if (const std::string& wanted = session.options.keep; !wanted.empty()) {
    if (const auto member = session.site.action->member(wanted); !member) return std::unexpected(member.error());
    if (status.members.size() < 3 || wanted == status.leader)
      return give_up(Exit::refused, "--keep requires a replica of a cluster with at least three members");
    return wanted;
  }
  if (status.members.size() < 3) return std::string();
  const auto importance = [&](const MemberSight& member) {
    const model::Tags tags = member.status ? member.status->tags : model::Tags();
    return std::tuple(member.name == status.leader, model::may_be_synchronous(tags), tags.may_lead(),
                      tags.failover_priority);
  };
  return std::ranges::min_element(status.members.rbegin(), status.members.rend(), {}, importance)->name;
}

// A rollback restores the whole backup plan, because only the old stanza accepts WAL of the old cluster.
void set_upgrade_patches(UpgradeSession& session, const JsonValue& settings, const std::string& stanza) {
  const JsonValue& config = session.site.config;
  const JsonValue& current = config["postgresql"]["parameters"];
  JsonValue previous, previous_plan = config[wire::kBackupKey];
  for (const auto& [name, value] : *settings.as_object()) previous.set(name, current[name]);
  previous.set("archive_command", current.text("archive_command", "true"))
      .set("restore_command", current["restore_command"]);
  if (session.site.plan) previous_plan.set(kClosedStanza, config[wire::kBackupKey][kClosedStanza]);
  session.record.patch = wire::format_json_value(new_data_patch(session.site, stanza, settings), JsonStyle::compact);
  session.record.undo_patch =
      wire::format_json_value(parameters_patch(previous).set(wire::kBackupKey, previous_plan), JsonStyle::compact);
}

}  // namespace

Outcome<void> plan_upgrade(UpgradeSession& session) {
  const UpgradeOptions& options = session.options;
  const Sight& status = session.status();
  if (auto primary = require_primary(*session.site.action, "upgrade PostgreSQL"); !primary) return primary;
  if (status.pause) return give_up(Exit::refused, "the cluster is paused", "pgdba cluster resume");
  if (!status.healthy())
    return give_up(Exit::refused, "the cluster must be healthy: " + join(status.problems(), "; "), "pgdba doctor");
  const auto settings = upgrade_settings(session);
  if (!settings) return std::unexpected(settings.error());
  const auto kept = choose_kept_member(session);
  if (!kept) return std::unexpected(kept.error());
  if (kept->empty() && !options.without_backup && !(session.site.plan && session.site.plan->enabled))
    return give_up(Exit::refused, "with fewer than three members, only a backup allows a return to the old version",
                   "pgdba backup enable --repo DIR   or the same command with --without-backup");
  model::Upgrade record;
  record.id = backup::random_word() + backup::random_word();
  record.from = session.summary.from;
  record.to = options.to;
  record.source = status.leader.value_or("");
  record.kept = *kept;
  record.terminate_clients = options.terminate_clients;
  std::map<std::string, std::vector<std::string>> failures;  // the members, by message
  for (const MemberSight& member : status.members) {
    if (!member.status) return give_up(Exit::refused, member.name + " cannot be queried from this host");
    const std::string bin_dir = options.bin_dir.empty() ? "" : os::absolute(options.bin_dir);
    session.progress().phase("checking " + member.name);
    const auto checked =
        session.site.run(member, job("check").set("to", record.to).set("bin_dir", bin_dir).set("set", *settings));
    if (!checked && !checked.error().text.starts_with(member.name + ": ")) return std::unexpected(checked.error());
    if (!checked) {
      failures[checked.error().text.substr(member.name.size() + 2)].push_back(member.name);
      continue;
    }
    session.add_warnings(*checked);
    record.to = static_cast<int>(checked->integer("to"));
    record.members[member.name] = {checked->text("bin_dir"), model::may_be_synchronous(member.status->tags)};
  }
  std::string text;
  for (const auto& [message, names] : failures) text += fmt::format("\n  {}: {}", join(names, ", "), message);
  if (!text.empty()) return give_up(Exit::refused, "the cluster cannot be upgraded yet; nothing was changed" + text);
  session.record = std::move(record);
  return {};
}

Outcome<void> start_upgrade(UpgradeSession& session) {
  model::Upgrade& record = session.record;
  if (record.kept.empty() && !session.options.without_backup) {
    if (auto taken = session.take_backup(false); !taken) return taken;
  }
  if (auto read = session.site.read_config(); !read) return read;
  JsonValue settings = upgrade_settings(session).value_or(JsonValue::object());
  scale_lock_limit(session, settings);
  const std::string stanza = backup::new_stanza(session.site.name());
  set_upgrade_patches(session, settings, stanza);
  JsonValue order = job("prepare").set("bin_dir", record.members.at(record.source).bin_dir).set("set", settings);
  if (session.site.plan && session.site.plan->enabled) order.set("new_stanza", stanza);
  const MemberSight& leader = *session.status().find(record.source);
  session.progress().phase(fmt::format("preparing PostgreSQL {}", record.to));
  const auto prepared = session.site.run(leader, order);
  if (!prepared) return std::unexpected(prepared.error());
  session.add_warnings(*prepared);
  record.new_system = prepared->text("new_system");
  for (const MemberSight& member : session.status().members) {
    if (member.name == leader.name) continue;
    const auto done = session.site.run(member, order);
    if (!done) return std::unexpected(done.error());
    session.add_warnings(*done);
  }
  return session.site.run(leader, job("start").set("record", wire::json_of(record))).transform([](const JsonValue&) {});
}

}  // namespace pgdba::ops
