#include "wire/password_rotation.h"

#include <tuple>

namespace pgdba::wire {

std::string PasswordRotation::step() const {
  return fmt::format("{}.{}.{}", generation, static_cast<int>(phase), id);
}

bool PasswordRotation::supersedes(const PasswordRotation& other) const {
  return std::tie(generation, phase, id) > std::tie(other.generation, other.phase, other.id);
}

std::vector<Secret> PasswordRotation::both_passwords(const std::string& name) const {
  const auto found = changes.find(name);
  if (found == changes.end()) return {};
  return {found->second.before, found->second.after};
}

JsonValue rotation_to_json(const PasswordRotation& rotation) {
  JsonValue out, changes = JsonValue::object();
  for (const auto& [name, change] : rotation.changes) {
    JsonValue entry;
    entry.set("before", change.before.reveal()).set("after", change.after.reveal());
    changes.set(name, entry.set("verifier", change.verifier.reveal()));
  }
  out.set("generation", rotation.generation).set("phase", static_cast<int>(rotation.phase)).set("id", rotation.id);
  return out.set("changes", changes).set("retired", JsonValue::List(rotation.retired.begin(), rotation.retired.end()));
}

Result<PasswordRotation> rotation_from_json(const JsonValue& value) {
  const auto invalid = fail(Errc::invalid, "invalid password rotation state");
  PasswordRotation out;
  out.generation = value.integer("generation", -1);
  out.id = value.text("id");
  const int64_t phase = value.integer("phase");
  if (out.generation < 0 || phase < 1 || phase > static_cast<int>(RotationPhase::finished)) return invalid;
  out.phase = static_cast<RotationPhase>(phase);
  for (const ManagedSecret& secret : kManagedSecrets) {
    const JsonValue& entry = value["changes"][secret.name];
    if (entry.is_null()) continue;
    PasswordChange change{std::string(secret.role), Secret(entry.text("before")), Secret(entry.text("after")),
                          Secret(entry.text("verifier"))};
    if (change.before.empty() || change.after.empty() || change.verifier.empty()) return invalid;
    out.changes.emplace(secret.name, std::move(change));
  }
  if (const auto* retired = value["retired"].as_list()) {
    for (const JsonValue& digest : *retired) {
      if (const std::string* text = digest.as_text()) out.retired.push_back(*text);
    }
  }
  return out;
}

Result<PasswordRotation> parse_rotation(std::string_view text) {
  return rotation_from_json(parse_json_value(text).value_or(JsonValue()));
}

JsonValue passwords_to_json(const Passwords& passwords) {
  JsonValue out = JsonValue::object();
  for (const auto& [name, password] : passwords) out.set(name, password.reveal());
  return out;
}

Passwords passwords_from_json(const JsonValue& value) {
  Passwords out;
  for (const ManagedSecret& secret : kManagedSecrets) {
    if (std::string text = value.text(secret.name); !text.empty()) out.emplace(secret.name, Secret(std::move(text)));
  }
  return out;
}

}  // namespace pgdba::wire
