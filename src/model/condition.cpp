#include "model/condition.h"

#include <array>
#include <ranges>

namespace pgdba::model {

namespace {

constexpr std::array<std::string_view, 5> kSeverityNames = {"note", "warning", "problem", "critical", "refusal"};

// The values are not scanned, so braces in them stay text.
std::string with_fields(std::string_view text, const Condition& values) {
  std::string out;
  for (size_t open = text.find('{'); open != std::string_view::npos; open = text.find('{')) {
    const size_t close = text.find('}', open);
    out.append(text.substr(0, open)).append(values.field(text.substr(open + 1, close - open - 1)));
    text.remove_prefix(close + 1);
  }
  return out.append(text);
}

}  // namespace

bool Condition::is_any_of(std::initializer_list<Code> codes) const {
  return std::ranges::contains(codes, code, &Code::name);
}

std::string Condition::field(std::string_view name) const {
  const auto found = fields.find(name);
  return found == fields.end() ? "" : found->second;
}

Condition Condition::about(std::string subject) const {
  Condition out = *this;
  out.member = std::move(subject);
  return out;
}

Condition Condition::with(std::string name, std::string value) const {
  Condition out = *this;
  out.fields.insert_or_assign(std::move(name), std::move(value));
  return out;
}

Condition make_condition(Code code, std::vector<std::string> values) {
  Condition out;
  out.code = code.name();
  out.severity = code.type().severity;
  for (auto&& [name, value] : std::views::zip(field_names(code.type().text), values))
    out.fields.emplace(name, std::move(value));
  out.member = out.field("member");
  out.text = with_fields(code.type().text, out);
  return out;
}

bool has(std::span<const Condition> conditions, Code code) {
  return std::ranges::contains(conditions, code.name(), &Condition::code);
}

std::vector<std::string> texts_of(std::span<const Condition> conditions, Severity lowest, Severity highest) {
  std::vector<std::string> out;
  for (const Condition& each : conditions) {
    if (each.severity >= lowest && each.severity <= highest) out.push_back(each.text);
  }
  return out;
}

std::string next_command(const Condition& refusal, std::string_view flag) {
  const auto* type = std::ranges::find(kConditionTypes, refusal.code, &ConditionType::code);
  return type == kConditionTypes.end() ? "" : with_fields(type->next, refusal.with("flag", std::string(flag)));
}

std::string_view to_string(Severity severity) {
  return kSeverityNames.at(static_cast<size_t>(severity));
}

std::optional<Severity> parse_severity(std::string_view text) {
  const auto* found = std::ranges::find(kSeverityNames, text);
  if (found == kSeverityNames.end()) return std::nullopt;
  return static_cast<Severity>(found - kSeverityNames.begin());
}

}  // namespace pgdba::model
