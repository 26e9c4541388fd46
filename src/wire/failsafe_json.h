// The body of POST /failsafe: Patroni's fields, and an object `pgdba` that Patroni ignores.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "model/failsafe.h"
#include "wire/rest_requests.h"

namespace pgdba::wire {

// The sender requires status 200 and exactly this body.
inline constexpr std::string_view kConsentAccepted = "Accepted";

Parsed<model::ConsentRequest> parse_consent_request(std::optional<std::string_view> body);
std::string format_consent_request(const model::ConsentRequest& request);
RestAnswer consent_answer(model::ConsentReply reply);

}  // namespace pgdba::wire
