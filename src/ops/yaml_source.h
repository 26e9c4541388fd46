// Reads a YAML file that the operator names on the command line.
#pragma once

#include <string>

#include "base/outcome.h"
#include "conf/patroni_yaml.h"

namespace pgdba::ops {

// "-" is the standard input. Reads with the caller's permissions, and no more than the YAML parser accepts.
Outcome<conf::YamlSource> read_yaml_source(const std::string& file);

}  // namespace pgdba::ops
