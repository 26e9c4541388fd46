#include "wire/failsafe_json.h"

#include "wire/json_value.h"

namespace pgdba::wire {

Parsed<model::ConsentRequest> parse_consent_request(std::optional<std::string_view> body) {
  const auto common = parse_failsafe_request(body);
  if (!common) return std::unexpected(common.error());
  const JsonValue own = parse_json_value(body.value_or("")).value_or(JsonValue())["pgdba"];
  const int64_t ttl_ms = own.integer("ttl_ms");
  if (ttl_ms < 0 || ttl_ms > to_ms(24h) || own.integer("term") < 0) {
    return std::unexpected(RestAnswer{400, "pgdba: term or ttl_ms is out of range", true});
  }
  return model::ConsentRequest{common->name,
                               common->conn_url,
                               common->api_url,
                               common->slots,
                               own.text("to"),
                               own.integer("term"),
                               std::chrono::milliseconds(ttl_ms)};
}

std::string format_consent_request(const model::ConsentRequest& request) {
  JsonWriter w;
  w.begin_object().text("name", request.leader).text("conn_url", request.conn_url).text("api_url", request.api_url);
  w.key("slots").begin_object();
  for (const auto& [name, lsn] : request.slots) w.unsigned_integer(name, lsn.bytes);
  w.end_object().key("pgdba").begin_object();
  w.text("to", request.to).integer("term", request.term).integer("ttl_ms", to_ms(request.ttl));
  w.end_object().end_object();
  return w.take();
}

RestAnswer consent_answer(model::ConsentReply reply) {
  using Reply = model::ConsentReply;
  switch (reply) {
    case Reply::accepted: return {200, std::string(kConsentAccepted), false};
    case Reply::disabled: return {502, "Failsafe mode is not enabled", true};
    case Reply::is_leader: return {500, "Running as a leader", false};
    case Reply::other_member: return {409, "the request is not meant for this member", false};
    case Reply::other_term: return {409, "the cluster has a newer leader", false};
    case Reply::unavailable: break;
  }
  return {503, "the member is starting, stopping or in an election", false};
}

}  // namespace pgdba::wire
