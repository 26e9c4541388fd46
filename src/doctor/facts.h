// The known facts about a cluster: tables whose rows contain named values in PostgreSQL's text format. A table is a
// query result, or data that the command line already has (see tables.h).
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace pgdba::doctor {

class Fact {
 public:
  Fact() = default;
  explicit Fact(std::string about) : member(std::move(about)) {}

  std::string member;  // whom it is about; empty: the cluster

  Fact& set(std::string_view name, std::string text);
  Fact& set(std::string_view name, double number);
  [[nodiscard]] const std::string* find(std::string_view name) const;  // null: not known
  [[nodiscard]] std::string text(std::string_view name) const;         // empty: not known
  [[nodiscard]] std::optional<double> number(std::string_view name) const;
  // For conditions: an unknown value does not cause a finding.
  [[nodiscard]] bool above(std::string_view name, double limit) const { return number(name).value_or(limit) > limit; }
  [[nodiscard]] bool below(std::string_view name, double limit) const { return number(name).value_or(limit) < limit; }
  [[nodiscard]] bool is(std::string_view name, std::string_view value) const { return text(name) == value; }

 private:
  std::map<std::string, std::string, std::less<>> values_;
};

using Facts = std::map<std::string, std::vector<Fact>, std::less<>>;

}  // namespace pgdba::doctor
