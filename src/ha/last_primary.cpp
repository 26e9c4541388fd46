#include "ha/last_primary.h"

namespace pgdba::ha {

namespace {

// Longer than the interval and the time limit of a query together.
constexpr Duration kResultLifetime = 3s;

}  // namespace

void LastPrimary::note_address(const std::string& name, const std::string& conn_url) {
  if (name == name_ && conn_url == conn_url_) return;
  *this = {};
  name_ = name;
  conn_url_ = conn_url;
}

std::optional<FetchHistory> LastPrimary::next_query(BootTime now) {
  if (in_flight_ || (sent_at_ && now < *sent_at_ + kQueryInterval)) return std::nullopt;
  in_flight_ = true;
  sent_at_ = now;
  return FetchHistory{name_, conn_url_};
}

void LastPrimary::completed(const FetchHistory& query, BootTime now, bool is_primary) {
  if (!in_flight_ || query.from != name_) return;
  in_flight_ = false;
  completed_at_ = now;
  if (is_primary) primary_at_ = now;
}

bool LastPrimary::was_queried(BootTime now) const {
  return completed_at_ && now < *completed_at_ + kResultLifetime;
}

bool LastPrimary::responded_as_primary(BootTime now, Duration ttl) const {
  return primary_at_ && now < *primary_at_ + ttl;
}

}  // namespace pgdba::ha
