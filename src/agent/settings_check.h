// Validates PostgreSQL's settings on this member (pg/config/trial_start.h): proposed ones on request, and the current
// ones whenever they or their files change.
//
// A faulty setting is reported but stays in the configuration. Dropping `ssl` or an auditing library to keep the server
// available is the operator's decision.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "agent/client_access.h"
#include "agent/local_pg.h"
#include "agent/rest/node.h"
#include "net/http_server.h"
#include "pg/config/trial_start.h"
#include "wire/json_value.h"

namespace pgdba::agent {

class SettingsCheck {
 public:
  struct Verdict {
    model::Conditions rejected;  // one for each parameter that would be left out
    std::optional<pg::SettingFault> fault;
    std::map<std::string, std::string> altered;  // by ALTER SYSTEM
  };

  SettingsCheck(net::Loop& loop, rest::Node& node, LocalPg& local, const ClientAccess& access)
      : loop_(loop), node_(node), local_(local), access_(access) {}

  Task<void> poll();  // every few seconds; runs a trial only if one is due
  // Runs a trial of the current settings now.
  Task<Result<Verdict>> evaluate_current(BootTime deadline);
  void describe(wire::PgdbaStatus& status) const;

  // POST with a complete dynamic configuration, or without a body for the current one. The answer has the lists
  // `errors` and `warnings`. A trial loads libraries, so it requires the right to change the configuration.
  static bool takes(const net::Request& request) {
    return request.method == "POST" && request.target == wire::kConfigCheck;
  }
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

 private:
  Task<Result<Verdict>> evaluate(pg::FileInputs inputs, std::string scratch, BootTime deadline = BootTime::max());
  Task<Result<wire::JsonValue>> compare(std::optional<model::DynamicConfig> proposed, std::string json);
  void check_access(const model::DynamicConfig& proposed, const std::string& json, wire::JsonValue& errors,
                    wire::JsonValue& warnings) const;
  void check_replaced_keys(const std::string& json, wire::JsonValue& warnings) const;
  Task<bool> await_request_turn(BootTime deadline);  // false: timed out
  Task<void> check_current(pg::FileInputs inputs);

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  const ClientAccess& access_;
  pg::FileInputs checked_;
  std::string fingerprint_;
  BootTime recheck_at_{};
  std::optional<wire::BadSetting> bad_setting_;  // of checked_
  int failed_checks_ = 0;                        // in a row
  std::string check_error_;
  std::vector<std::string> debian_warnings_;
  bool read_only_ = false;
  BootTime request_until_{};  // requests share a scratch directory, so they run one at a time
};

}  // namespace pgdba::agent
