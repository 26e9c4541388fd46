// The options of `pgdba agent` that generate or validate a configuration file. Blocking.
#pragma once

#include <string>

#include "base/error.h"
#include "conf/agent_settings.h"

namespace pgdba::agent {

// Both write to `file`, which must not have content yet, or to standard output. PATRONI_* variables override values.
Result<void> generate_config(const std::string& file, const std::string& dsn);
Result<void> generate_sample_config(const std::string& file);

// Fails if another program holds a listen address. A running member always passes, because scripts and the
// online restart validate its file before a restart.
Result<void> check_listen_ports(const conf::AgentSettings& settings);
// Fails on invalid values in bootstrap.dcs. A member that has data only warns, because its cluster already exists.
Result<void> check_bootstrap_config(const conf::AgentSettings& settings);
std::string local_settings_yaml(const conf::AgentSettings& settings);

}  // namespace pgdba::agent
