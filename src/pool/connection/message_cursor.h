// The position in a buffer of protocol messages that are being relayed.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "wire/pg_frame.h"

namespace pgdba::pool {

// A message up to this size is collected before a server is asked for, so that a slow sender holds none meanwhile, and
// so that a statement's text can be seen as a whole.
inline constexpr size_t kCollect = 16384;
// A client that has a server may send a text of this size before any of it is passed on. A longer one is not read to
// its end.
inline constexpr size_t kCollectText = 1 << 20;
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

// The text of a Query or, behind its name, of a Parse; or as much of it as is here.
[[gnu::always_inline]] inline std::string_view text_of(std::string_view message) {
  std::string_view body = message;
  body.remove_prefix(std::min(message.size(), wire::kHeadSize));
  if (message[0] == wire::frontend::parse) body.remove_prefix(std::min(body.find('\0'), body.size() - 1) + 1);
  return {body.data(), std::min(body.find('\0'), body.size())};
}

// A batch consists of the requests that one ReadyForQuery answers.
inline bool ends_batch(char request_type) {
  return request_type == wire::frontend::sync || request_type == wire::frontend::query ||
         request_type == wire::frontend::function_call;
}

}  // namespace pgdba::pool
