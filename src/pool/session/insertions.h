// What a server connection holds for StartupResets.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace pgdba::pool {

// The statements that were inserted into a running Query.
class Insertions {
 public:
  struct Insertion {
    size_t ordinal = 0;  // Reset::ordinal of the command that it follows
    size_t statements = 0;
    size_t position = 0, length = 0;  // in characters of the client's text
  };
  void add(Insertion insertion) { all_.push_back(insertion); }

  [[nodiscard]] bool running() const { return running_ != 0; }
  // For each CommandComplete. True: it belongs to an inserted statement.
  bool complete(std::string_view tag);
  // The ErrorResponse or NoticeResponse with the position in the client's text.
  [[nodiscard]] std::string with_client_position(std::string_view error_message) const;

 private:
  std::vector<Insertion> all_;
  size_t completed_ = 0;  // the client's SET and RESET commands
  size_t running_ = 0;
};

// The statements that follow the Execute of a portal.
struct PortalReset {
  std::vector<std::string> statements;
  bool discards = false;
};
using PortalResets = std::map<std::string, PortalReset, std::less<>>;

// Numbers of requests, excluding `end`.
struct RequestRange {
  uint64_t begin = 0, end = 0;
};

}  // namespace pgdba::pool
