#include "ops/config_access.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "conf/access_rules.h"
#include "doctor/tables.h"
#include "ops/config_status.h"
#include "wire/access_settings.h"
#include "wire/config_json.h"

namespace pgdba::ops {

namespace {

constexpr Duration kAccessStatusTimeout = 5s;
constexpr Duration kAccessApplyTimeout = 30s;

wire::JsonValue json_or_null(const std::string& text) {
  return wire::parse_json_value(text).value_or(wire::JsonValue());
}

// The running members and the poolers that are behind the stored configuration.
std::vector<std::string> behind_stored_config(const Sight& cluster, const ConfigStatus& support) {
  if (support.status.is_null()) return {};
  const int64_t stored = support.status.integer("config_revision", INT64_MAX);
  std::vector<std::string> out;
  for (const MemberSight& member : cluster.members) {
    if (!member.status || std::ranges::count(support.patroni, member.name) > 0) continue;
    if (member.status->state == model::PgState::running && member.status->pgdba->config_revision < stored)
      out.push_back(member.name);
  }
  if (support.status.boolean("generated")) out.append_range(support.poolers_behind());
  return out;
}

std::string enable_given_lists(const std::string& patch) {
  wire::JsonValue out = json_or_null(patch), section = out[wire::kAccessKey];
  if (const auto* given = out["postgresql"].as_object()) {
    for (const auto& [name, value] : *given) {
      if ((name == "pg_hba" || name == "pg_ident") && section[name].is_null()) section.set(name, true);
    }
  }
  return section.is_null() ? patch : wire::format_json_value(out.set(wire::kAccessKey, section), JsonStyle::compact);
}

wire::AccessSettings patched_access_settings(const std::string& current, const std::string& patch) {
  const auto patched = wire::patch_config(current, patch);
  return wire::parse_access_settings(patched ? patched->json : current);
}

}  // namespace

bool affects_access(const std::string& current, const std::string& patch) {
  return enable_given_lists(patch) != patch || !json_or_null(patch)[wire::kAccessKey].is_null() ||
         patched_access_settings(current, patch) != wire::parse_access_settings(current);
}

Outcome<std::string> prepare_access_patch(ClusterAction& action, const std::string& current, const std::string& patch) {
  const auto support = query_config_status(action, action.before);
  if (!support) return std::unexpected(support.error());
  const bool generated = support->status.boolean("generated");
  std::string result = generated ? enable_given_lists(patch) : patch;
  const wire::AccessSettings before = wire::parse_access_settings(current);
  const wire::AccessSettings after = patched_access_settings(current, result);
  const auto refuse = [](const std::string& reason, const std::string& hint) {
    return give_up(Exit::refused, "the configuration was not changed: " + reason, hint);
  };
  if (!after.problem.empty()) return refuse(after.problem, "correct the value, then run the same command again");
  const bool adds_tls = after.require_tls > before.require_tls;
  if (generated && (adds_tls || !after.pg_hba.empty()) && !support->patroni.empty()) {
    return refuse(fmt::format("{} would not enforce it", join(support->patroni, ", ")),
                  "replace Patroni as docs/migrate.md describes, then run the same command again");
  }
  if (adds_tls && !support->status.boolean("has_tls")) {
    return refuse("pgdba_access.require_tls applies only to clusters created by `pgdba node`",
                  "use hostssl rules, and client_tls_sslmode in the pooler's configuration");
  }
  if (after.config_login && !before.config_login &&
      !(generated && support->status.boolean("has_password") && support->patroni.empty())) {
    return refuse("pgdba_access.config_login needs members that pgdba has configured, with a password for the REST API",
                  "restrict the access to the REST API with a firewall or restapi.verify_client");
  }
  if (const std::string problem = conf::parse_access_rules(after.pg_hba).problem; generated && !problem.empty())
    return refuse(problem, "use rules such as \"host all app 10.0.0.0/8 scram-sha-256\"; see docs/security.md");
  return result;
}

Outcome<void> await_access_rules(ClusterAction& action) {
  Outcome<ConfigStatus> support;
  std::vector<std::string> behind;
  const auto applied = [&](const Sight& cluster) {
    // A member that is slow to respond is still waited for.
    behind.clear();
    for (const MemberSight& member : action.before.members) {
      const MemberSight* now = cluster.find(member.name);
      if (member.status && (now == nullptr || !now->status)) behind.push_back(member.name);
    }
    if (!behind.empty()) return false;
    support = query_config_status(action, cluster);
    behind = support ? behind_stored_config(cluster, *support) : cluster.names();
    return behind.empty();
  };
  const auto cluster = action.wait_until(applied, action.context.loop.after(kAccessApplyTimeout));
  if (!cluster) {
    return give_up(Exit::failed,
                   fmt::format("the configuration is stored, but {} did not apply it in time", join(behind, ", ")),
                   "pgdba doctor" + action.target.flag());
  }
  std::vector<std::string> unconfirmed = support->patroni;
  for (const MemberSight& member : cluster->members) {
    if (!member.status || member.status->state != model::PgState::running) unconfirmed.push_back(member.name);
  }
  if (!unconfirmed.empty()) {
    action.progress().warn(
        fmt::format("could not confirm the access rules on {}: {}", join(unconfirmed, ", "), action.status_command()));
  }
  return {};
}

void access_facts(Rest& rest, const Sight& cluster, const std::string& config, doctor::Fact row, doctor::Facts& facts) {
  const wire::JsonValue stored = json_or_null(config);
  const MemberSight* leader = cluster.leader_sight();
  if (stored.is_null() || leader == nullptr || !leader->status || !leader->status->pgdba) return;
  const auto response =
      rest.call({.url = leader->endpoint + std::string(wire::kAccessStatus), .method = "POST"}, kAccessStatusTimeout);
  const wire::JsonValue status = json_or_null(response ? response->body : "");
  const auto* rules = stored["postgresql"]["pg_hba"].as_list();
  if (status.boolean("generated") && rules != nullptr && !rules->empty() && !stored[wire::kAccessKey].boolean("pg_hba"))
    row.set("inactive_rules", "postgresql.pg_hba=" + wire::format_json_value(*rules, JsonStyle::compact));
  if (status.boolean("has_tls") && stored[wire::kAccessKey]["require_tls"].is_null()) row.set("tls_unset", "t");
  if (status.boolean("generated") && status.boolean("has_password") && !status.boolean("container") &&
      stored[wire::kAccessKey]["config_login"].is_null())
    row.set("config_open", "t");
  facts[doctor::kAccess].push_back(std::move(row));
}

}  // namespace pgdba::ops
