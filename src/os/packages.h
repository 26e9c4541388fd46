// Tells the operator how to install a program on this Linux distribution.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace pgdba::os {

enum class Package : uint8_t { postgres, psql, pgbackrest, etcd, locales, chrony, prometheus, postgres_exporter };

class Distribution {
 public:
  // `os_release` is the text of /etc/os-release.
  explicit Distribution(std::string_view os_release);
  static const Distribution& local();

  [[nodiscard]] bool uses_rpm() const { return manager_ == Manager::dnf; }

  // Each returns a command, or an instruction if there is none. `major` selects a PostgreSQL version; 0 is the default.
  [[nodiscard]] std::string install(Package package, int major = 0) const;
  [[nodiscard]] std::string update_postgres() const;
  [[nodiscard]] std::string list_postgres_versions() const;
  [[nodiscard]] std::string find_newer_etcd() const;

 private:
  enum class Manager : uint8_t { apt, dnf, unknown };

  Manager manager_ = Manager::unknown;
  bool is_rhel_ = false;   // or a rebuild of it
  bool has_etcd_ = false;  // a package of version 3.4 or later
};

inline std::string install_hint(Package package, int major = 0) {
  return Distribution::local().install(package, major);
}

}  // namespace pgdba::os
