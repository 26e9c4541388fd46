// The position in a buffer of protocol messages that are being relayed.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "wire/pg_frame.h"

namespace pgdba::pool {

// Messages that have to be seen as a whole are this short, or they are passed on unseen.
inline constexpr size_t kMaxSeen = 65536;

// What became of a request: it is relayed unchanged, was replaced, has to wait, or has closed the connection.
enum class Step : uint8_t { passed, taken, incomplete, lost };

// The current message begins at `at` and has `size` bytes. The bytes from `run` to `at` have not been sent yet.
struct MessageCursor {
  const char* run;
  const char* at;
  const char* end;
  size_t size;
  [[nodiscard]] size_t have() const { return static_cast<size_t>(end - at); }
  [[nodiscard]] bool whole() const { return have() >= size; }
  [[nodiscard]] std::string_view seen() const { return {at, std::min(size, have())}; }
  [[nodiscard]] std::string_view body() const {
    return {at + wire::kHeadSize, std::min(size, have()) - wire::kHeadSize};
  }
};

}  // namespace pgdba::pool
