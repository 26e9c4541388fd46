#include "os/packages.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "base/text.h"
#include "os/files.h"

namespace pgdba::os {

namespace {

struct PackageNames {
  std::string title;
  std::string apt;
  std::string dnf;                 // empty: there is no package
  std::string_view releases = {};  // where its authors publish the program
};

PackageNames names_of_package(Package package, int major) {
  switch (package) {
    case Package::postgres:
      if (major == 0) return {"PostgreSQL", "postgresql", "postgresql-server postgresql-contrib"};
      return {fmt::format("PostgreSQL {}", major), fmt::format("postgresql-{}", major),
              fmt::format("postgresql{0}-server postgresql{0}-contrib", major)};
    case Package::psql: return {"psql", "postgresql-client", "postgresql"};
    case Package::pgbackrest: return {"pgBackRest", "pgbackrest", "pgbackrest"};
    case Package::etcd: return {"etcd", "etcd-server", "etcd", "https://github.com/etcd-io/etcd/releases"};
    case Package::locales: return {"the locale", "locales-all", "glibc-all-langpacks"};
    case Package::chrony: return {"chrony", "chrony", "chrony"};
    case Package::prometheus: return {"prometheus", "prometheus", "", "https://prometheus.io/download/"};
    case Package::postgres_exporter:
      return {"postgres_exporter", "prometheus-postgres-exporter", "",
              "https://github.com/prometheus-community/postgres_exporter/releases"};
  }
  return {};
}

std::string os_release_value(std::string_view os_release, std::string_view name) {
  for (const std::string& line : split(os_release, '\n')) {
    if (!line.starts_with(fmt::format("{}=", name))) continue;
    std::string value(trim(line.substr(name.size() + 1)));
    std::erase_if(value, [](char c) { return c == '"' || c == '\''; });
    return value;
  }
  return "";
}

}  // namespace

Distribution::Distribution(std::string_view os_release) {
  const std::string id = os_release_value(os_release, "ID");
  const std::vector<std::string> family = split(id + " " + os_release_value(os_release, "ID_LIKE"), ' ');
  const auto is_like = [&](const char* name) { return std::ranges::find(family, name) != family.end(); };
  if (is_like("debian") || is_like("ubuntu")) {
    manager_ = Manager::apt;
    has_etcd_ = os_release_value(os_release, "UBUNTU_CODENAME") != "jammy";  // 22.04 has etcd 3.3
  } else if (is_like("fedora") || is_like("rhel")) {
    manager_ = Manager::dnf;
    has_etcd_ = id == "fedora";
    is_rhel_ = is_like("rhel");
  }
}

const Distribution& Distribution::local() {
  static const Distribution kLocal(
      read_file(target_exists("/etc/os-release") ? "/etc/os-release" : "/usr/lib/os-release").value_or(""));
  return kLocal;
}

std::string Distribution::install(Package package, int major) const {
  const PackageNames names = names_of_package(package, major);
  // PGDG has the package, and EPEL has libssh2, on which it depends.
  if (package == Package::pgbackrest && is_rhel_)
    return "enable the PGDG (yum.postgresql.org) and EPEL repositories, then run: sudo dnf install " + names.dnf;
  if (package != Package::etcd || has_etcd_) {
    if (manager_ == Manager::apt) return "sudo apt-get install " + names.apt;
    if (manager_ == Manager::dnf && !names.dnf.empty()) return "sudo dnf install " + names.dnf;
  }
  if (names.releases.empty()) return fmt::format("install {} with the system's package manager", names.title);
  return fmt::format("download {} from {} and copy it to /usr/local/bin", names.title, names.releases);
}

std::string Distribution::update_postgres() const {
  if (manager_ == Manager::apt) return "sudo apt-get install --only-upgrade postgresql";
  return uses_rpm() ? "sudo dnf upgrade 'postgresql*'" : "update PostgreSQL with the system's package manager";
}

std::string Distribution::list_postgres_versions() const {
  if (manager_ == Manager::apt) return "apt-cache search '^postgresql-[0-9]+$'";
  return uses_rpm() ? "dnf list 'postgresql*-server'" : "pgdba cluster upgrade --help";
}

std::string Distribution::find_newer_etcd() const {
  if (!has_etcd_) return std::string(names_of_package(Package::etcd, 0).releases);
  return uses_rpm() ? "dnf list etcd" : "apt-cache policy etcd-server";
}

}  // namespace pgdba::os
