// Holds back a server's ParameterStatus messages while the pooler's own statements can still change the parameters.
//
// Invariant: before its ReadyForQuery, the client receives each value that differs from the one that it knows, and no
// other.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "pool/connection/parameters.h"

namespace pgdba::pool {

class ParameterReports {
 public:
  using Values = std::vector<std::pair<std::string, std::string>>;

  [[nodiscard]] bool empty() const { return known_.empty(); }
  // Before `current`, the server's values, is updated from the body of this message.
  void hold(std::string_view body, Values& current);
  // Returns the messages for the client.
  std::string release(const Values& current);

 private:
  std::vector<Setting> known_;  // to the client
};

}  // namespace pgdba::pool
