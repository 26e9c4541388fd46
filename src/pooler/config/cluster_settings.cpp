#include "pooler/config/cluster_settings.h"

#include <fmt/format.h>

#include <utility>

#include "conf/pooler_cluster_settings.h"

namespace pgdba::pooler {

ClusterSettings::ClusterSettings(const conf::PoolerConfig& files, const std::string& generated_file)
    : local_(conf::local_setting_names(files, generated_file)) {
  auto settings = std::make_shared<conf::PoolerConfig>();
  settings->settings = files.settings;
  settings->set_at = files.set_at;
  files_ = std::move(settings);
  for (const auto& [name, place] : files.places) {
    if (!place.starts_with(generated_file + ':')) local_entries_.push_back("databases." + name);
  }
  for (const conf::UserEntry& user : files.users) local_entries_.push_back("users." + user.name);
}

std::vector<std::string> ClusterSettings::apply(Values values, conf::PoolerConfig& config) {
  values_ = std::move(values);
  ignored_.clear();
  std::vector<std::string> warnings;
  for (const auto& [name, reason] : conf::apply_cluster_settings(values_, *files_, local_, config)) {
    ignored_.push_back(name);
    warnings.push_back(fmt::format("ignoring the cluster's setting pooler.{}: {}", name, reason));
  }
  return warnings;
}

wire::PoolerSettingsReport ClusterSettings::report(const conf::PoolerSettings& settings) const {
  wire::PoolerSettingsReport out{{}, ignored_, local_entries_};
  for (const std::string& name : local_) {
    if (conf::cluster_pooler_key_problem(name).empty()) out.local[name] = conf::find_setting(name)->write(settings);
  }
  return out;
}

}  // namespace pgdba::pooler
