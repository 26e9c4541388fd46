// The state of `pgdba cluster rotate-passwords`, stored in each host's secrets directory.
//
//   phase      pgdba sends      pgdba accepts   PostgreSQL has
//   prepared   old passwords    both            the old passwords
//   switched   new passwords    both            the new passwords, as soon as the leader's agent has set them
//   finished   new passwords    new passwords   the new passwords
//
// In the first two phases, agents and poolers log in to PostgreSQL with whichever password it has.
//
// Invariant: a phase begins only after every running agent and pooler has loaded the previous one. Adjacent phases are
// compatible, so the cluster can stay in any phase indefinitely.
#pragma once

#include <array>
#include <map>
#include <string>
#include <vector>

#include "base/secret.h"
#include "wire/json_value.h"

namespace pgdba::wire {

inline constexpr const char* kRotationFile = "/rotation.json";
inline constexpr const char* kPoolerRotationFile = "/rotation.loaded";  // beside auth_file: the pooler's step()
inline constexpr const char* kRotationPath = "/pgdba/passwords";        // of agents and keepers

struct ManagedSecret {
  std::string_view name;  // of its file
  std::string_view role;  // empty: not a database role
};
inline constexpr std::array<ManagedSecret, 6> kManagedSecrets = {{{"superuser", "postgres"},
                                                                  {"replication", "replicator"},
                                                                  {"rewind", "rewinder"},
                                                                  {"pooler", "pgdba_pooler"},
                                                                  {"monitor", "pgdba_monitor"},
                                                                  {"rest", ""}}};

using Passwords = std::map<std::string, Secret>;  // by ManagedSecret::name

enum class RotationPhase { prepared = 1, switched, finished };

struct PasswordChange {
  std::string role;
  Secret before, after;
  Secret verifier;  // of `after`; its salt tells a pooler which password a server has
};

struct PasswordRotation {
  int64_t generation = 0;  // 0: the passwords were never rotated
  RotationPhase phase = RotationPhase::finished;
  std::string id;                                 // orders rotations that were started concurrently
  std::map<std::string, PasswordChange> changes;  // by ManagedSecret::name; empty once finished
  std::vector<std::string> retired;               // SHA-256 of the verifiers that rotations have replaced

  [[nodiscard]] bool in_progress() const { return phase != RotationPhase::finished; }
  [[nodiscard]] std::string step() const;  // identifies the rotation and its phase; not secret
  [[nodiscard]] bool supersedes(const PasswordRotation& other) const;
  [[nodiscard]] std::vector<Secret> both_passwords(const std::string& name) const;  // empty: it is not being changed
};

JsonValue rotation_to_json(const PasswordRotation& rotation);
Result<PasswordRotation> rotation_from_json(const JsonValue& value);
Result<PasswordRotation> parse_rotation(std::string_view text);

JsonValue passwords_to_json(const Passwords& passwords);
Passwords passwords_from_json(const JsonValue& value);  // ignores unknown names

}  // namespace pgdba::wire
