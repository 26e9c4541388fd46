// Reads the responses to the pooler's own statements in front of a client's requests, such as the reset.
//
// Invariant: requests that PostgreSQL has skipped after a failed reset run at most once, on another server.
#pragma once

#include "pool/relay/cancel.h"
#include "pool/relay/session_reports.h"
#include "pool/servers/recovery_driver.h"

namespace pgdba::pool {

class HiddenQueries : Component<CancelRequests, RecoveryDriver, SessionReports> {
 public:
  using Component::Component;
  // Returns how much of `in` has been consumed. The rest is incomplete, or the client's.
  size_t responses(Server& server, std::string_view in);

 private:
  bool read(Server& server, const wire::Message& message, std::string_view raw);
  bool read_reset(Server& server, const wire::Message& message);
  void repeat_elsewhere(Server& server, std::string_view why);
  void reset_failed(Server& server, std::string_view error_body);
};

}  // namespace pgdba::pool
