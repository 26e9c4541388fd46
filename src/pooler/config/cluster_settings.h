// Combines a pooler's files with the settings that its cluster stores (conf/pooler_cluster_settings.h).
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>

#include "conf/pooler_ini.h"
#include "wire/pooler_section.h"

namespace pgdba::pooler {

class ClusterSettings {
 public:
  using Values = std::map<std::string, std::string>;

  ClusterSettings() = default;
  // `generated_file` is empty if the operator wrote all files.
  ClusterSettings(const conf::PoolerConfig& files, const std::string& generated_file);

  [[nodiscard]] const Values& values() const { return values_; }
  // Replaces the cluster's values in `config`. Returns a warning for each value that is ignored.
  std::vector<std::string> apply(Values values, conf::PoolerConfig& config);
  void set_locally(const std::string& name) { local_.insert(name); }  // until the next reload

  [[nodiscard]] wire::PoolerSettingsReport report(const conf::PoolerSettings& settings) const;

 private:
  std::shared_ptr<const conf::PoolerConfig> files_;  // without the entries
  std::set<std::string> local_;
  std::vector<std::string> local_entries_, ignored_;
  Values values_;
};

}  // namespace pgdba::pooler
