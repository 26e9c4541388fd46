#include "wire/condition_json.h"

#include <string>
#include <utility>

namespace pgdba::wire {

JsonValue conditions_json(std::span<const model::Condition> conditions) {
  const auto or_null = [](const std::string& text) { return text.empty() ? JsonValue() : JsonValue(text); };
  JsonValue out = JsonValue::list();
  for (const model::Condition& condition : conditions) {
    JsonValue item;
    item.set("code", or_null(condition.code)).set("severity", model::to_string(condition.severity));
    item.set("member", or_null(condition.member)).set("text", condition.text);
    item.set("fields", JsonValue::Object(condition.fields.begin(), condition.fields.end()));
    out.add(std::move(item));
  }
  return out;
}

model::Conditions parse_conditions(const JsonValue& list) {
  model::Conditions out;
  if (list.as_list() == nullptr) return out;
  for (const JsonValue& item : *list.as_list()) {
    model::Condition& condition = out.emplace_back();
    condition.code = item.text("code");
    condition.severity = model::parse_severity(item.text("severity")).value_or(model::Severity::problem);
    condition.member = item.text("member");
    condition.text = item.text("text");
    if (const JsonValue::Object* fields = item["fields"].as_object()) {
      for (const auto& [name, value] : *fields) {
        if (value.as_text() != nullptr) condition.fields.emplace(name, *value.as_text());
      }
    }
  }
  return out;
}

}  // namespace pgdba::wire
