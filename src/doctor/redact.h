// Removes secrets from settings and logs before they are shared.
//
// There are two methods. First, any value in a position where secrets occur is removed: after "password", "token" … in
// YAML, INI, conninfo, SQL, JSON and command lines, in URLs, verifiers and private keys; in logs also every literal of
// a statement. Second, a value found that way or passed to know() is removed wherever else it occurs. When in doubt,
// too much is removed. Secrets shorter than kShortest are found only by position.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "wire/json_value.h"

namespace pgdba::doctor {

inline constexpr std::string_view kRemoved = "***";
inline constexpr size_t kShortest = 5;

class Redactor {
 public:
  void know(std::string_view secret);
  void learn(std::string_view settings);  // knows what stands in them where secrets stand

  [[nodiscard]] std::string settings(std::string_view text) const;
  [[nodiscard]] std::string log(std::string_view text) const;  // of PostgreSQL, etcd or pgdba
  [[nodiscard]] wire::JsonValue json(const wire::JsonValue& value) const;

 private:
  [[nodiscard]] std::string replace(std::string_view text, std::vector<struct Span> spans) const;
  std::vector<std::string> known_;  // in every spelling; the longest first
};

}  // namespace pgdba::doctor
