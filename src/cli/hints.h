// Adds the cluster and sudo to each "pgdba …" command that a message suggests, so that it can be copied as printed.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "deploy/context.h"

namespace pgdba::cli {

// The options with which a command selects its cluster.
enum class ClusterOption { none, name, name_or_url, cluster };
using ClusterOptions = std::map<std::string, ClusterOption>;  // by command, such as "pgdba cluster config set"

class HintQualifier {
 public:
  HintQualifier() = default;
  explicit HintQualifier(ClusterOptions commands) : commands_(std::move(commands)) {}

  // A restore selects its source and then the new cluster. Suggested backup and restore commands refer to the first
  // selection, and all others to the latest.
  void select(const deploy::Selection& selection, bool needs_root = false);
  [[nodiscard]] std::string qualify(std::string_view text) const;

 private:
  [[nodiscard]] std::string option_for(const std::string& command) const;
  [[nodiscard]] bool needs_sudo(const std::string& command, std::string_view arguments) const;

  ClusterOptions commands_;
  std::optional<deploy::Selection> first_;
  deploy::Selection latest_;
  bool needs_root_ = false;  // for the latest selection
};

}  // namespace pgdba::cli
