#include "wire/site_json.h"

#include <algorithm>

#include "base/text.h"
#include "base/units.h"
#include "wire/config_json.h"

namespace pgdba::wire {

namespace {

constexpr int64_t kMaxSiteGeneration = INT64_MAX / 2;

// Default values are null, which a patch removes.
JsonValue site_lsn_json(Lsn lsn) {
  return lsn.valid() ? JsonValue(format_lsn(lsn)) : JsonValue();
}

JsonValue site_flag_json(bool value) {
  return value ? JsonValue(true) : JsonValue();
}

Lsn site_lsn_of(const JsonValue& object, std::string_view name) {
  return parse_lsn(object.text(name)).value_or(Lsn{});
}

JsonValue site_state_json(const std::string& link, const model::SiteState& state) {
  JsonValue out;
  out.set("link", link).set("first", state.first);
  out.set("generation", state.generation).set("other_generation", state.other_generation);
  out.set("superseded", site_flag_json(state.superseded)).set("promoting", site_flag_json(state.promoting));
  return out.set("required_lsn", site_lsn_json(state.required_lsn)).set("saved_lsn", site_lsn_json(state.saved_lsn));
}

model::SiteState site_state_of(const JsonValue& value, bool standby) {
  const auto generation = [&](const char* name) {
    return std::clamp<int64_t>(value.integer(name), 0, kMaxSiteGeneration);
  };
  return {.first = value.boolean("first"),
          .generation = generation("generation"),
          .other_generation = generation("other_generation"),
          .standby = standby,
          .superseded = value.boolean("superseded"),
          .promoting = value.boolean("promoting"),
          .required_lsn = site_lsn_of(value, "required_lsn"),
          .saved_lsn = site_lsn_of(value, "saved_lsn")};
}

bool limits_slot_wal(const model::DynamicConfig& config) {
  const auto limit = config.postgresql.parameters.find("max_slot_wal_keep_size");
  return limit != config.postgresql.parameters.end() && parse_bytes(limit->second).value_or(-1) >= 0;
}

}  // namespace

const char* site_role_name(const model::SiteState& state) {
  if (state.superseded) return "superseded";
  return state.standby ? "standby" : "primary";
}

JsonValue site_address_json(const model::SiteAddress& address) {
  JsonValue out;
  return out.set("cluster", address.cluster).set("hosts", join(address.hosts, ",")).set("authority", address.authority);
}

model::SiteAddress site_address_of(const JsonValue& value) {
  model::SiteAddress out{value.text("cluster"), {}, value.text("authority")};
  for (const std::string& entry : split(value.text("hosts"), ',')) {
    const std::string_view host = trim(entry);
    const char* digits = host.contains(':') ? "0123456789abcdef:" : "0123456789.";
    if (!host.empty() && host.find_first_not_of(digits) == std::string_view::npos) out.hosts.emplace_back(host);
  }
  return out;
}

std::optional<model::SiteConfig> site_config_of(const JsonValue& config) {
  const JsonValue& section = config[kSiteKey];
  if (section.text("link").empty()) return std::nullopt;
  const auto typed = parse_dynamic_config(format_json_value(config, JsonStyle::compact));
  return model::SiteConfig{section.text("link"), site_state_of(section, typed && typed->config.standby_cluster),
                           site_address_of(section["other"])};
}

JsonValue site_patch(const model::SiteConfig& site) {
  JsonValue patch, standby, slot;
  if (site.state.standby) {
    standby.set("host", join(site.other.hosts, ",")).set("port", 5432);
    standby.set("primary_slot_name", kSiteSlot).set("application_name", kSiteSlot);
  }
  slot.set("type", "physical").set("cluster_type", "primary");
  patch.set(kSiteKey, site_state_json(site.link, site.state).set("other", site_address_json(site.other)));
  return patch.set("standby_cluster", standby).set("slots", JsonValue().set(kSiteSlot, slot));
}

JsonValue unlink_patch() {
  return JsonValue().set(kSiteKey, nullptr).set("slots", JsonValue().set(kSiteSlot, nullptr));
}

std::string site_change_problem(std::string_view before, std::string_view after) {
  const auto old_site = site_config_of(parse_json_value(before).value_or(JsonValue()));
  if (!old_site) return {};
  const auto site = site_config_of(parse_json_value(after).value_or(JsonValue()));
  if (!site || site->link != old_site->link || site->state != old_site->state)
    return "this cluster is one of two sites; to change its role, run pgdba cluster promote, demote or unlink";
  if (site->other.hosts.empty()) return "pgdba_site.other.hosts: expected comma-separated IP addresses";
  const auto config = parse_dynamic_config(after);
  if (!config) return {};
  if (!limits_slot_wal(config->config))
    return "max_slot_wal_keep_size must be a size, because it limits the WAL that is retained for the other site";
  if (!config->config.postgresql.use_slots) return "postgresql.use_slots is required while there is a second site";
  const auto& standby = config->config.standby_cluster;
  if (standby && (standby->application_name != kSiteSlot || standby->primary_slot_name != kSiteSlot))
    return "standby_cluster: the connection and slot names of a second site cannot be changed";
  return {};
}

std::string format_site_report(const model::SiteReport& report) {
  JsonValue out = site_state_json(report.link, report.state), wal = JsonValue::list();
  for (const model::WalSpan& span : report.wal)
    wal.add(
        JsonValue().set("timeline", int64_t{span.timeline}).set("mark", span.mark).set("end", format_lsn(span.end)));
  out.set("standby", report.state.standby).set("address", site_address_json(report.address));
  out.set("member", report.member).set("leader", report.leader).set("confirmed", report.confirmed);
  // A server that was promoted outside pgdba accepts writes in a standby term (X1).
  out.set("stopped", report.stopped && !report.writable)
      .set("serving", report.serving)
      .set("streaming", report.streaming);
  return format_json_value(out.set("demoted_at", site_lsn_json(report.demoted_at)).set("wal", wal), JsonStyle::compact);
}

Result<model::SiteReport> parse_site_report(std::string_view text) {
  const auto value = parse_json_value(text);
  if (!value) return std::unexpected(value.error());
  const auto* wal = (*value)["wal"].as_list();
  if (wal == nullptr) return fail(Errc::invalid, "the response is not a site report");
  model::SiteReport out;
  out.link = value->text("link");
  out.state = site_state_of(*value, value->boolean("standby"));
  out.address = site_address_of((*value)["address"]);
  out.member = value->text("member");
  out.leader = value->boolean("leader");
  out.confirmed = value->boolean("confirmed");
  out.stopped = value->boolean("stopped");
  out.serving = value->boolean("serving");
  out.streaming = value->boolean("streaming");
  out.demoted_at = site_lsn_of(*value, "demoted_at");
  for (const JsonValue& span : *wal)
    out.wal.push_back({static_cast<uint32_t>(span.integer("timeline")), span.text("mark"), site_lsn_of(span, "end")});
  return out;
}

}  // namespace pgdba::wire
