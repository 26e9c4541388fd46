// Every setting that Patroni 4.1 has, and what becomes of it here.
//
// This table is the source for the warnings of `agent FILE` and `cluster config set`, and for docs/patroni-settings.md.
// Every key that is read must be listed, and every key listed as supported must be read; tests/unit/conf checks both.
#pragma once

#include <span>
#include <string>
#include <string_view>

namespace pgdba::conf {

struct PatroniKey {
  enum class Place { file, cluster, both };    // patroni.yml, the dynamic configuration
  enum class Effect { works, none, refused };  // none: accepted without effect
  std::string_view path;                       // "postgresql.callbacks"; includes the keys below it
  Place place;
  Effect effect;
  std::string_view note;

  [[nodiscard]] bool in_file() const { return place != Place::cluster; }
  [[nodiscard]] bool in_cluster() const { return place != Place::file; }
};

std::span<const PatroniKey> patroni_keys();

// Why setting this path of the dynamic configuration changes nothing anywhere, with what was meant if it is a slip of
// the keyboard; empty: it is one that Patroni or pgdba has. "postgresql.parameters.max_conections"
std::string dynamic_key_slip(std::string_view path);
// Why this value (JSON) has no effect on members that run pgdba. Empty if it has one, or disables an unsupported
// feature.
std::string dynamic_key_without_effect(std::string_view path, std::string_view value);
// Why a value (JSON) that is stored in the dynamic configuration has no effect; empty: it has one, or it is a parameter
// that PostgreSQL or effective_parameters() reports. A member that runs Patroni uses the keys that pgdba ignores.
std::string stored_setting_problem(std::string_view path, std::string_view value, bool patroni_members);
// Are there keys below it, each to be judged by itself?
bool is_dynamic_section(std::string_view path);

// Why `name` is not a key of the standby_cluster section; empty if it is one.
std::string standby_key_problem(const std::string& name);

// Why a parameter of this name has no effect, in the dynamic configuration or in a member's file; empty if it has one.
std::string parameter_problem(std::string_view name);

}  // namespace pgdba::conf
