#include "wire/upgrade_json.h"

#include <algorithm>
#include <array>

namespace pgdba::wire {

namespace {

using model::Upgrade;

constexpr std::array<std::string_view, 8> kUpgradePhases = {"announced", "draining", "converting", "aborted",
                                                            "upgraded",  "finished", "reverting",  "reverted"};
constexpr std::array<std::string_view, 4> kUpgradeSteps = {"pending", "stopped", "ready", "diverged"};
constexpr std::array<std::string_view, 6> kUpgradeStages = {"none",      "joined",   "installing",
                                                            "installed", "outdated", "discarding"};

template <class Enum, size_t N>
bool read_enum(const std::array<std::string_view, N>& names, const std::string& name, Enum& out) {
  const auto found = std::ranges::find(names, name);
  if (found != names.end()) out = static_cast<Enum>(found - names.begin());
  return found != names.end();
}

int64_t hold_ms_of(const JsonValue& json) {
  return std::clamp<int64_t>(json.integer("hold_ms"), 0, to_ms(24h));
}

}  // namespace

std::string_view name_of(Upgrade::Phase phase) {
  return kUpgradePhases.at(static_cast<size_t>(phase));
}

JsonValue json_of(const Upgrade& record) {
  JsonValue out, members = JsonValue::object();
  for (const auto& [name, member] : record.members) {
    JsonValue entry;
    entry.set("bin_dir", member.bin_dir).set("can_sync", member.can_sync).set("beats", member.beats);
    members.set(name, entry.set("step", kUpgradeSteps.at(static_cast<size_t>(member.step))));
  }
  out.set("id", record.id).set("phase", name_of(record.phase)).set("from", record.from).set("to", record.to);
  out.set("old_system", record.old_system).set("new_system", record.new_system);
  out.set("source", record.source).set("kept", record.kept).set("members", std::move(members));
  out.set("term", record.term).set("hold_ms", to_ms(record.hold)).set("terminate_clients", record.terminate_clients);
  out.set("checkpoint", format_lsn(record.checkpoint)).set("stopped_at", format_utc(record.stopped_at));
  out.set("source_url", record.source_url).set("token", record.token);
  out.set("patch", record.patch).set("undo_patch", record.undo_patch);
  if (record.blocked_by_clients) out.set("blocked_by_clients", true);
  return out.set("error", record.error).set("completed", record.completed);
}

Result<Upgrade> upgrade_of(const JsonValue& json) {
  Upgrade out;
  const auto* members = json["members"].as_object();
  if (members == nullptr || !read_enum(kUpgradePhases, json.text("phase"), out.phase))
    return fail(Errc::invalid, "unrecognized upgrade record");
  for (const auto& [name, entry] : *members) {
    Upgrade::Member& member = out.members[name];
    member.bin_dir = entry.text("bin_dir");
    member.can_sync = entry.boolean("can_sync");
    member.beats = entry.integer("beats");
    if (!read_enum(kUpgradeSteps, entry.text("step"), member.step))
      return fail(Errc::invalid, "unrecognized upgrade step");
  }
  out.id = json.text("id");
  out.from = static_cast<int>(json.integer("from"));
  out.to = static_cast<int>(json.integer("to"));
  out.old_system = json.text("old_system");
  out.new_system = json.text("new_system");
  out.source = json.text("source");
  out.kept = json.text("kept");
  out.term = json.integer("term");
  out.hold = std::chrono::milliseconds(hold_ms_of(json));
  out.terminate_clients = json.boolean("terminate_clients");
  out.checkpoint = parse_lsn(json.text("checkpoint")).value_or(Lsn{});
  out.stopped_at = parse_utc(json.text("stopped_at")).value_or(WallTime{});
  out.source_url = json.text("source_url");
  out.token = json.text("token");
  out.patch = json.text("patch");
  out.undo_patch = json.text("undo_patch");
  out.error = json.text("error");
  out.blocked_by_clients = json.boolean("blocked_by_clients");
  out.completed = json.boolean("completed");
  if (!out.members.contains(out.source) || (!out.kept.empty() && !out.members.contains(out.kept)))
    return fail(Errc::invalid, "the upgrade record names an unknown member");
  return out;
}

Result<model::UpgradeKey> parse_upgrade_key(std::string_view text) {
  return parse_json_value(text).transform([&](const JsonValue& json) {
    return model::UpgradeKey{hold_ms_of(json), json.text("phase") == name_of(Upgrade::Phase::announced),
                             std::string(text)};
  });
}

std::string format_upgrade_hold(const model::UpgradeKey& key) {
  JsonValue out;
  if (key.announced) out.set("phase", name_of(Upgrade::Phase::announced));
  return format_json_value(out.set("hold_ms", key.hold_ms), JsonStyle::compact);
}

std::string format_upgrade_mark(const model::UpgradeMark& mark) {
  JsonValue out;
  out.set("stage", kUpgradeStages.at(static_cast<size_t>(mark.stage))).set("record", json_of(mark.record));
  return format_json_value(out) + "\n";
}

Result<model::UpgradeMark> parse_upgrade_mark(std::string_view text) {
  const auto json = parse_json_value(text);
  if (!json) return std::unexpected(json.error());
  model::UpgradeMark::Stage stage{};
  if (!read_enum(kUpgradeStages, json->text("stage"), stage)) return fail(Errc::invalid, "unrecognized upgrade stage");
  return upgrade_of((*json)["record"]).transform([&](const Upgrade& record) {
    return model::UpgradeMark{stage, record};
  });
}

}  // namespace pgdba::wire
