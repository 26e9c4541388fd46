// The dynamic configuration as the sections cluster, parameters, access, slots and pooler of a description. Performs
// no I/O.
//
// Invariants: a patch never touches the state that other commands own, such as the site's role, the pause and the
// stanza. It changes a setting that protects data or access, or that contains a secret, only if the file names it.
#pragma once

#include <map>
#include <optional>

#include "ops/description/comparison.h"
#include "ops/description/description.h"

namespace pgdba::ops {

// Whether two values differ only in their spelling as a string, number or boolean.
bool same_setting_value(const wire::JsonValue& a, const wire::JsonValue& b);
wire::JsonValue without_secrets(const std::string& name, const wire::JsonValue& value);

class StoredSettings {
 public:
  struct Inputs {
    wire::JsonValue config, initial_config;
    bool generated = false;        // pgdba wrote the members' files
    bool enables_backups = false;  // the description does
  };
  explicit StoredSettings(const Inputs& inputs);

  // The settings that differ from their defaults or would not return to them.
  [[nodiscard]] wire::JsonValue describe(std::vector<std::string>& omissions) const;

  struct Plan {
    wire::JsonValue patch;  // null: nothing differs
    std::vector<std::string> warnings;
  };
  Outcome<Plan> compare(const Description& description, DescriptionComparison& out) const;

  // The value that the setting has once the description is applied.
  [[nodiscard]] wire::JsonValue wanted(const Description& description, const KeyPath& path) const;

 private:
  struct Entry {
    KeyPath stored;
    wire::JsonValue value;
  };
  using Entries = std::map<KeyPath, Entry>;  // by their path in the file

  void collect(const wire::JsonValue& value, const KeyPath& stored, Entries& out) const;
  [[nodiscard]] std::optional<KeyPath> file_path(const KeyPath& stored) const;  // nullopt: another command owns it
  [[nodiscard]] KeyPath stored_path(const KeyPath& path) const;
  [[nodiscard]] std::set<KeyPath> known_paths() const;
  [[nodiscard]] bool stays_if_omitted(const KeyPath& path) const;
  [[nodiscard]] std::string key_problem(const KeyPath& path, const wire::JsonValue& value) const;
  [[nodiscard]] std::vector<std::string> value_problems(const Description& description,
                                                        const wire::JsonValue& patch) const;

  wire::JsonValue config_;
  std::string slots_key_ = "slots";
  bool archiving_is_owned_ = false;
  Entries current_, defaults_;
};

}  // namespace pgdba::ops
