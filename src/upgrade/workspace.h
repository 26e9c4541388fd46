// The directory in which a member builds its new data directory.
#pragma once

#include <map>
#include <string>

#include "base/error.h"
#include "pg/layout.h"

namespace pgdba::upgrade {

// In the environment of every program that a job starts on these directories. The value is Workspace::root.
inline constexpr const char* kProcessMarker = "PGDBA_UPGRADE";

struct Workspace {
  explicit Workspace(const pg::Layout& member) : layout(member), root(member.in_state("upgrade")) {}

  [[nodiscard]] std::string file(const std::string& name) const { return root + "/" + name; }
  [[nodiscard]] std::string new_data() const { return file("data"); }
  [[nodiscard]] std::string old_data() const { return file("old"); }  // after the exchange
  // Present from the first change outside `root`: to the old directory (U2) or to the tablespaces.
  [[nodiscard]] std::string began_mark() const { return file("began"); }

  [[nodiscard]] Result<void> create() const;  // empty
  [[nodiscard]] Result<void> begin(int major) const;
  // Adds the member's configuration files and pgdba's marks to new_data(), and makes it durable.
  [[nodiscard]] Result<void> seal(const std::string& id) const;
  [[nodiscard]] Result<void> stop_processes() const;
  [[nodiscard]] Result<void> remove() const;

  pg::Layout layout;
  std::string root;
};

// The locations of the tablespaces of a data directory, by OID.
std::map<std::string, std::string> tablespaces_of(const std::string& data_dir);
// The subdirectory that a version uses in such a location; empty: there is none.
std::string version_directory(const std::string& location, int major);
Result<void> check_tablespaces_unused(const std::string& data_dir, int major);
// Whether an entry at the top of a data directory is created by PostgreSQL and belongs to its data.
bool is_cluster_entry(const std::string& name);
// Configuration files, certificates, logs, and whatever else the operator keeps in the data directory.
bool is_carried_over(const std::string& name);

}  // namespace pgdba::upgrade
