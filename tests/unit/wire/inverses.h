// Tests and fuzzers write back what a parser has read, to compare it with the input. The program never does.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/text.h"
#include "wire/pg_frame.h"
#include "wire/pg_startup.h"
#include "wire/pg_writer.h"

namespace pgdba::wire {

// With the OIDs as ParseMessage has them.
inline bool append_parse_raw(std::string& out, std::string_view name, std::string_view query, std::string_view oids) {
  if (oids.size() % 4 != 0) return false;
  return MessageWriter(out, frontend::parse).text(name).text(query).count(oids.size() / 4).bytes(oids).finish();
}

// The message up to BindMessage::rest, whose `rest` bytes the caller sends behind it.
inline bool append_bind_head(std::string& out, std::string_view portal, std::string_view statement, size_t rest) {
  return MessageWriter(out, frontend::bind).text(portal).text(statement).finish(rest);
}

// One `-c k=v` each, escaped: parse_options() gives the same list, for names without '=', '-' and NUL.
inline std::string format_options(const std::vector<StartupParameter>& options) {
  std::string text;
  for (const auto& [name, value] : options) {
    text += text.empty() ? "-c " : " -c ";
    for (char c : name + '=' + value) {
      if (is_space(c) || c == '\\') text += '\\';
      text += c;
    }
  }
  return text;
}

}  // namespace pgdba::wire
