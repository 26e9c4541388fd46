// Every setting that Patroni 4.1 has, and what becomes of it here.
//
// One table for all who speak of it: the warnings of `agent FILE` and `cluster config set`, and
// docs/patroni-settings.md. A key that is read somewhere must be in it, and one that is in it as working must be read:
// tests/unit/conf asks for both.
#pragma once

#include <span>
#include <string>
#include <string_view>

namespace pgdba::conf {

struct PatroniKey {
  enum class Place { file, cluster, both };    // patroni.yml, the dynamic configuration
  enum class Effect { works, none, refused };  // none: accepted without effect
  std::string_view path;                       // "postgresql.callbacks"; what is below it belongs to it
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
// Why giving it this value (JSON) changes nothing for members that run pgdba; empty: it does, or switches off what is
// off.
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
