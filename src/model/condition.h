// A problem, warning or refusal: a code of problem_table.h, the values of its fields, and the text derived from both.
#pragma once

#include <algorithm>
#include <cstddef>
#include <initializer_list>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "model/problem_table.h"

namespace pgdba::model {

// The names in braces, each once, in the order of their first occurrence.
constexpr std::vector<std::string_view> field_names(std::string_view text) {
  std::vector<std::string_view> names;
  for (size_t open = text.find('{'); open != std::string_view::npos; open = text.find('{', open + 1)) {
    const std::string_view name = text.substr(open + 1, text.find('}', open) - open - 1);
    if (!std::ranges::contains(names, name)) names.push_back(name);
  }
  return names;
}

// Does not compile for a literal that the table lacks.
class Code {
 public:
  consteval Code(const char* code)  // NOLINT(google-explicit-constructor): callers write the literal
      : type_(&kConditionTypes.at(static_cast<size_t>(std::ranges::find(kConditionTypes, code, &ConditionType::code) -
                                                      kConditionTypes.begin()))) {}

  [[nodiscard]] constexpr const ConditionType& type() const { return *type_; }
  [[nodiscard]] constexpr std::string_view name() const { return type_->code; }

 private:
  const ConditionType* type_;
};

// Does not compile unless the code's text has that many fields.
template <size_t Fields>
struct CodeWithFields : Code {
  consteval CodeWithFields(const char* code) : Code(code) {  // NOLINT(google-explicit-constructor): as above
    if (field_names(type().text).size() != Fields) std::unreachable();
  }
};

struct Condition {
  std::string code;  // empty: it comes from a program without codes. Such a condition is only shown.
  Severity severity = Severity::problem;
  std::string member;  // or another service; empty: the cluster, or several members
  std::string text;
  std::map<std::string, std::string, std::less<>> fields{};

  [[nodiscard]] bool is(Code wanted) const { return code == wanted.name(); }
  [[nodiscard]] bool is_any_of(std::initializer_list<Code> codes) const;
  [[nodiscard]] bool degrades() const { return severity >= Severity::problem; }
  [[nodiscard]] std::string field(std::string_view name) const;  // empty: absent
  // A copy with a subject, or with a field that the text does not contain.
  [[nodiscard]] Condition about(std::string subject) const;
  [[nodiscard]] Condition with(std::string name, std::string value) const;
  bool operator==(const Condition&) const = default;
};
using Conditions = std::vector<Condition>;

// `values` are those of the text's fields, in their order. A field named `member` is also the subject.
Condition make_condition(Code code, std::vector<std::string> values);

template <class... Values>
Condition condition(CodeWithFields<sizeof...(Values)> code, Values&&... values) {
  return make_condition(code, {std::string(std::forward<Values>(values))...});
}

bool has(std::span<const Condition> conditions, Code code);
std::vector<std::string> texts_of(std::span<const Condition> conditions, Severity lowest, Severity highest);
// What to run after a refusal; empty if the table names nothing. `flag` selects the cluster.
std::string next_command(const Condition& refusal, std::string_view flag);

std::string_view to_string(Severity severity);
std::optional<Severity> parse_severity(std::string_view text);

}  // namespace pgdba::model
