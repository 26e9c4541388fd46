#include "wire/site_status.h"

#include <fmt/format.h>

#include "base/human.h"

namespace pgdba::wire {

JsonValue site_status_of(const Sight& status) {
  JsonValue out;
  for (const MemberSight& member : status.members) {
    if (member.status && member.status->pgdba && (out.is_null() || status.leader == member.name))
      out = parse_json_value(member.status->pgdba->site).value_or(JsonValue());
  }
  return out;
}

std::string site_status_line(const JsonValue& site) {
  const JsonValue& other = site["other"];
  std::string state = other.text("role") + (site.boolean("streaming") ? ", streaming" : ", not streaming");
  if (!other.boolean("reachable")) {
    const auto silence = other["last_contact_seconds"].as_integer();
    state = silence ? "unreachable for " + human_seconds(static_cast<double>(*silence)) : "unreachable";
  }
  const auto lag = site["lag_bytes"].as_integer();
  return fmt::format("site: {}   other site: {} at {} ({})   lag: {}", site.text("role"), other.text("cluster"),
                     other.text("hosts"), state, lag ? human_bytes(static_cast<uint64_t>(*lag)) : "unknown");
}

}  // namespace pgdba::wire
