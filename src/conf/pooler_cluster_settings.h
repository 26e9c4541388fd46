// The pooler settings that a cluster stores for all its poolers.
//
// Invariant: the operator's files and SET take precedence over them, and they over a generated file. They never name a
// file, an address or a credential, and never decide how a connection is authenticated or encrypted.
#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>

#include "base/error.h"
#include "conf/pooler_ini.h"

namespace pgdba::conf {

// Why the cluster cannot store a setting of this name; empty if it can.
std::string cluster_pooler_key_problem(std::string_view name);
// The value as SHOW CONFIG spells it, or why the cluster cannot store it.
Result<std::string> cluster_pooler_value(std::string_view name, std::string_view value);

// The settings that a file other than `generated_file` sets.
std::set<std::string> local_setting_names(const PoolerConfig& files, const std::string& generated_file);

// Gives each setting of `config` that is not in `local` the cluster's value, or else that of `files`. Returns the
// reason for each value that was ignored.
std::map<std::string, std::string> apply_cluster_settings(const std::map<std::string, std::string>& cluster,
                                                          const PoolerConfig& files, const std::set<std::string>& local,
                                                          PoolerConfig& config);

}  // namespace pgdba::conf
