#include "ops/description/primary_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>

#include "base/text.h"
#include "deploy/admin_session.h"
#include "ops/app/superuser_access.h"
#include "wire/pooler_section.h"
#include "wire/site_json.h"

namespace pgdba::ops {

namespace {

constexpr Duration kPrimaryCheckTimeout = 10s;

constexpr const char* kPrimaryStateQuery = R"(
SELECT json_build_object(
  'slots', (SELECT json_object_agg(slot_name, json_build_object('type', slot_type, 'database', database, 'plugin', plugin))
            FROM pg_replication_slots),
  'databases', (SELECT json_agg(datname) FROM pg_database),
  'prepared', (SELECT count(*) FROM pg_prepared_xacts), 'standby', pg_is_in_recovery()) AS state)";

std::string describe_slot_kind(const wire::JsonValue& slot) {
  if (slot.text("type") != "logical") return "physical";
  return fmt::format("logical, with database {} and plugin {}", slot.text("database"), slot.text("plugin"));
}

// A plugin that one member lacks would stop the consumer after a failover.
void check_output_plugin(net::Loop& loop, const SuperuserAccess& superuser, const std::string& plugin,
                         const std::string& place, DescriptionComparison& out) {
  for (const deploy::ConnectionInfo& member : superuser.members) {
    deploy::AdminSession session(loop, kPrimaryCheckTimeout);
    const auto loaded =
        session.connect(member.target).and_then([&] { return session.execute("LOAD " + net::quote_literal(plugin)); });
    if (!loaded)
      out.blockers.push_back(
          fmt::format("{}: could not load the plugin on {}: {}", place, member.member, loaded.error().text));
  }
}

const Difference* find_change(const DescriptionComparison& comparison, std::string_view path) {
  const auto found = std::ranges::find(comparison.changes, path, &Difference::path);
  return found != comparison.changes.end() ? &*found : nullptr;
}

// The agents keep the higher value in these cases, so a restart would remain pending.
void check_lowered_parameters(const wire::JsonValue& state, bool declares_logical_slot, DescriptionComparison& out) {
  const auto is_logical = [](const auto& slot) { return slot.second.text("type") == "logical"; };
  const Difference* level = find_change(out, "parameters.wal_level");
  if (level != nullptr && lower(wire::plain_setting_value(level->wanted)) != "logical" &&
      (declares_logical_slot || std::ranges::any_of(state["slots"].entries(), is_logical)))
    out.blockers.emplace_back("wal_level must be logical while there is a logical replication slot");
  const Difference* limit = find_change(out, "parameters.max_prepared_transactions");
  if (limit != nullptr && parse_int(wire::plain_setting_value(limit->wanted)).value_or(0) < state.integer("prepared"))
    out.blockers.push_back(fmt::format("max_prepared_transactions must be at least {}, the rows of pg_prepared_xacts",
                                       state.integer("prepared")));
}

}  // namespace

Outcome<void> check_against_primary(ClusterAction& action, const Description& description,
                                    const StoredSettings& settings, DescriptionComparison& out) {
  const auto is_slot = [](const auto& setting) {
    return setting.first[0] == "slots" && setting.first[1] != wire::kSiteSlot;
  };
  if (std::ranges::none_of(description.settings, is_slot) && find_change(out, "parameters.wal_level") == nullptr &&
      find_change(out, "parameters.max_prepared_transactions") == nullptr)
    return {};
  const auto superuser = find_superuser_access(action);
  if (!superuser) return std::unexpected(superuser.error());
  deploy::AdminSession session(action.context.loop, kPrimaryCheckTimeout);
  const auto state =
      session.connect(superuser->primary)
          .and_then([&] { return session.query(kPrimaryStateQuery); })
          .and_then([](const net::Rows& rows) { return wire::parse_json_value(rows.text(0, "state").value_or("")); });
  if (!state) return std::unexpected(superuser_login_failure(action, state.error()));

  bool declares_logical_slot = false;
  for (const auto& [path, setting] : description.settings | std::views::filter(is_slot)) {
    const wire::JsonValue wanted = settings.wanted(description, path), &existing = (*state)["slots"][path[1]];
    const std::string place = setting.where + join(path, "."), database = wanted.text("database");
    const bool logical = wanted.text("type") == "logical", standby = state->boolean("standby");
    declares_logical_slot = declares_logical_slot || logical;
    if (!existing.is_null() && describe_slot_kind(existing) != describe_slot_kind(wanted))
      out.blockers.push_back(fmt::format("{}: the slot exists and is {}; replacing it would discard its changes", place,
                                         describe_slot_kind(existing)));
    const bool for_other_role =
        wanted.text("cluster_type") == (standby ? "primary" : "standby") || (standby && logical);
    if (!existing.is_null() || for_other_role) continue;
    if (find_change(out, join(path, ".")) == nullptr) out.missing_slots.push_back(path[1]);
    if (!logical) continue;
    if (!std::ranges::contains((*state)["databases"].items(), wire::JsonValue(database)) &&
        !std::ranges::contains(description.applications, database, &DescribedApp::name))
      out.blockers.push_back(fmt::format("{}: database {} does not exist", place, database));
    check_output_plugin(action.context.loop, *superuser, wanted.text("plugin"), place, out);
  }
  check_lowered_parameters(*state, declares_logical_slot, out);
  return {};
}

}  // namespace pgdba::ops
