#include "conf/pooler_cluster_settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "base/text.h"
#include "base/units.h"
#include "conf/pooler_values.h"

namespace pgdba::conf {

namespace {

bool belongs_to_host(std::string_view name) {
  static constexpr auto kNames = std::to_array<std::string_view>(
      {"admin_users", "conffile", "http_listen", "logfile", "peer_id", "server_socket_dirs"});
  return name.starts_with("auth_") || name.contains("_tls") || std::ranges::contains(kNames, name);
}

bool is_cluster_setting(const SettingRow& row) {
  return row.acted_on && row.reloadable && !belongs_to_host(row.name);
}

Result<void> read_cluster_value(std::string_view name, std::string_view value, PoolerSettings& settings) {
  if (std::string problem = cluster_pooler_key_problem(name); !problem.empty()) return fail(Errc::invalid, problem);
  const SettingRow& row = *find_setting(name);
  if (const auto flag = parse_bool(value); flag && row.type == "0 or 1") value = *flag ? "1" : "0";
  // A file may have a negative limit, as for PgBouncer, but it is a mistake unless it is the default.
  const bool negative = row.type != "text" && value.starts_with('-') && value != row.default_text;
  const ReadProblem problem = negative ? "it must not be negative" : row.read(settings, value);
  if (!problem) return {};
  return fail(Errc::invalid,
              fmt::format("invalid value \"{}\"{}{}", shown(value), problem->empty() ? "" : ": ", *problem));
}

}  // namespace

std::string cluster_pooler_key_problem(std::string_view name) {
  const SettingRow* row = find_setting(name);
  if (name == "databases" || name == "users")
    return "these entries can contain passwords, so they belong in each pooler's local file";
  if (row == nullptr) {
    std::vector<std::string> names;
    for (const SettingRow& known : setting_rows()) names.emplace_back(known.name);
    const auto guess = name.size() <= 64 ? nearest(name, names) : std::nullopt;
    return "the pooler has no setting of this name" + (guess ? fmt::format("; did you mean {}?", *guess) : "");
  }
  if (is_cluster_setting(*row)) return "";
  if (!row->acted_on) return fmt::format("no effect: {}", row->not_done);
  if (name == "client_tls_sslmode") return "use require_tls of the access settings, or each pooler's local file";
  return row->reloadable ? "settings for files, addresses, authentication and TLS belong in each pooler's local file"
                         : "a pooler reads it only when it starts, so it belongs in each pooler's local file";
}

Result<std::string> cluster_pooler_value(std::string_view name, std::string_view value) {
  PoolerSettings settings;
  return read_cluster_value(name, value, settings).transform([&] { return find_setting(name)->write(settings); });
}

std::set<std::string> local_setting_names(const PoolerConfig& files, const std::string& generated_file) {
  std::set<std::string> out;
  for (const auto& [name, place] : files.set_at) {
    if (!place.starts_with(generated_file + ':')) out.insert(name);
  }
  return out;
}

std::map<std::string, std::string> apply_cluster_settings(const std::map<std::string, std::string>& cluster,
                                                          const PoolerConfig& files, const std::set<std::string>& local,
                                                          PoolerConfig& config) {
  for (const SettingRow& row : setting_rows()) {
    const std::string name(row.name);
    if (!is_cluster_setting(row) || local.contains(name)) continue;
    row.copy(files.settings, config.settings);
    config.set_at.erase(name);
    if (const auto place = files.set_at.find(name); place != files.set_at.end()) config.set_at.insert(*place);
  }
  std::map<std::string, std::string> ignored;
  for (const auto& [name, value] : cluster) {
    if (local.contains(name)) continue;
    if (const auto read = read_cluster_value(name, value, config.settings)) {
      config.set_at[name] = "the cluster's configuration";
    } else {
      ignored[name] = read.error().text;
    }
  }
  return ignored;
}

}  // namespace pgdba::conf
