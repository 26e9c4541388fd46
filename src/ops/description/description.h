// The YAML file that describes a cluster, for `pgdba cluster export`, `diff` and `apply`.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/outcome.h"
#include "base/secret.h"
#include "conf/patroni_yaml.h"
#include "ops/backup/backup_commands.h"
#include "wire/json_value.h"

namespace pgdba::ops {

using KeyPath = std::vector<std::string>;

// Each `where` is "FILE:LINE: ".
struct SecretReference {
  std::string file, variable, where;  // all empty: there is none

  [[nodiscard]] Outcome<Secret> read() const;
};

struct DescribedSetting {
  wire::JsonValue value;  // null: not set
  std::string where;
};

struct DescribedBackup {
  BackupOptions options;  // without secrets; what the file omits is empty
  SecretReference s3_key, s3_secret, key;
  std::string where;
};

struct DescribedApp {
  std::string name, locale, icu_locale;
  bool read_only = false, createdb = false, route_reads = false, standard_privileges = true;
  std::vector<std::string> extensions;
  SecretReference password, read_only_password;
  std::string where;
};

struct Description {
  std::set<std::string> sections;
  // Those of the dynamic configuration. A path begins with the section, and a parameter's name is in lower case.
  std::map<KeyPath, DescribedSetting> settings;
  std::optional<DescribedBackup> backup;
  std::vector<DescribedApp> applications;
};

// Checks what can be checked without the cluster. Paths are relative to the directory of the file.
Outcome<Description> parse_description(const conf::YamlSource& source);
// Reports all mistakes of a file at once.
std::unexpected<Failure> invalid_description(const std::vector<std::string>& mistakes);

// The file's text. `sections` has the structure of the file.
std::string format_description(const wire::JsonValue& sections, const std::string& cluster,
                               const std::vector<std::string>& omissions);

}  // namespace pgdba::ops
