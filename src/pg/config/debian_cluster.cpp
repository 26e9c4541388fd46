#include "pg/config/debian_cluster.h"

#include <fmt/format.h>

#include <set>

#include "base/text.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/config/own_files.h"

namespace pgdba::pg {

namespace {

constexpr const char* kDebianRoot = "/etc/postgresql";
constexpr const char* kDetachedSuffix = ".pgdba";

// Patroni moves the original settings to the second file.
bool names_data_directory(const std::string& directory, const Layout& layout) {
  std::string named = directory + "/pgdata";
  for (const char* file : {"/postgresql.base.conf", "/postgresql.conf"})
    named = setting_in(os::read_data_file(directory + file).value_or(""), "data_directory").value_or(named);
  // The data may have been moved into a subdirectory of a mount point.
  return !named.empty() && (os::real_path(layout.data_dir) + "/").starts_with(os::real_path(named) + "/");
}

// Of every version, because the data may have been upgraded.
std::vector<std::string> debian_configurations(const Layout& layout, const std::string& config_dir) {
  std::set<std::string> directories;
  if (!config_dir.empty()) directories.insert(os::real_path(config_dir));
  for (const std::string& version : os::list_folder(kDebianRoot)) {
    const std::string clusters = fmt::format("{}/{}/", kDebianRoot, version);
    for (const std::string& name : os::list_folder(clusters)) directories.insert(os::real_path(clusters + name));
  }
  directories.erase(os::real_path(layout.data_dir));
  std::vector<std::string> files;
  for (const std::string& directory : directories) {
    if (os::exists(directory + "/start.conf") && os::exists(directory + "/postgresql.conf") &&
        names_data_directory(directory, layout))
      files.push_back(directory + "/postgresql.conf");
  }
  return files;
}

// with_includes() names each included file in a comment.
bool is_included(const Layout& layout, const std::string& file) {
  const auto text = with_includes(layout.postgresql_conf());
  if (!text) return true;
  for (const std::string& line : split(*text, '\n')) {
    if (line.starts_with("# /") && os::real_path(line.substr(2)) == os::real_path(file)) return true;
  }
  return false;
}

}  // namespace

void detach_from_debian(const Layout& layout, const std::string& config_dir) {
  for (const std::string& file : debian_configurations(layout, config_dir)) {
    if (is_included(layout, file) || os::exists(file + kDetachedSuffix)) continue;
    if (os::rename_durably(file, file + kDetachedSuffix))
      log::info("pg", "renamed {0} to {0}{1}, so that Debian's tools no longer manage this data", file,
                kDetachedSuffix);
  }
}

std::vector<std::string> debian_cluster_warnings(const Layout& layout, const std::string& config_dir) {
  std::vector<std::string> warnings;
  for (const std::string& file : debian_configurations(layout, config_dir)) {
    warnings.push_back(fmt::format(
        "pg_dropcluster and apt purge would delete {0}, although pgdba manages it; {1}run: sudo mv --backup {2} {2}{3}",
        layout.data_dir, is_included(layout, file) ? "stop including Debian's configuration file, then " : "", file,
        kDetachedSuffix));
  }
  return warnings;
}

}  // namespace pgdba::pg
