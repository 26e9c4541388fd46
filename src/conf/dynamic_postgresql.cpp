#include "conf/dynamic_postgresql.h"

#include <algorithm>

#include "conf/postgresql_yaml.h"

namespace pgdba::conf {

namespace {

constexpr std::string_view kLocalOnlyKeys[] = {"connect_address", "proxy_address",    "listen",
                                               "config_dir",      "data_dir",         "pgpass",
                                               "authentication",  "create_tablespace"};
constexpr std::string_view kModelKeys[] = {"parameters",    "pg_hba",    "pg_ident",
                                           "use_pg_rewind", "use_slots", "clone_on_missing_wal"};

// Returns the errors.
std::vector<std::string> read_merged(const YamlNode& dynamic, AgentSettings& settings) {
  YamlNode tree = *settings.local_tree;
  for (const auto& [name, value] : dynamic.map) tree.at("postgresql").at(name) = value;
  Problems problems;
  Section top(&tree, "", problems);
  settings.postgresql = {};
  read_postgresql(top, settings);
  return std::move(problems.errors);
}

// Replaces the keys that `errors` name with their values in `previous`, or removes them.
void revert_invalid_keys(YamlNode& dynamic, const YamlNode& previous, const std::vector<std::string>& errors) {
  for (YamlItem& item : dynamic.map) {
    const std::string path = "postgresql." + item.first;
    const auto names_key = [&](const std::string& error) {
      return error.find(path + ":") != std::string::npos || error.find(path + ".") != std::string::npos;
    };
    const YamlNode* before = previous.find(item.first);
    if (std::ranges::any_of(errors, names_key)) item.second = before != nullptr ? *before : YamlNode();
  }
  std::erase_if(dynamic.map, [](const YamlItem& item) { return item.second.is_null(); });
}

}  // namespace

bool file_replaces_key(const AgentSettings& settings, const std::string& key) {
  const YamlNode* local = settings.local_tree ? settings.local_tree->find("postgresql") : nullptr;
  const YamlNode* own = local != nullptr ? local->find(key) : nullptr;
  return own != nullptr && !own->is_null() && std::ranges::count(kModelKeys, key) == 0;
}

MergedSettings merge_dynamic_postgresql(const AgentSettings& current, const std::string& yaml) {
  MergedSettings out{current, false, {}};
  const YamlNode* local = current.local_tree ? current.local_tree->find("postgresql") : nullptr;
  if (local == nullptr) return out;
  const auto applicable = [&](YamlNode node) {
    node.kind = YamlNode::Kind::map;
    std::erase_if(node.map, [&](const YamlItem& item) {
      return item.second.is_null() || file_replaces_key(current, item.first) ||
             std::ranges::count(kLocalOnlyKeys, item.first) + std::ranges::count(kModelKeys, item.first) > 0;
    });
    return node;
  };
  const YamlNode previous = applicable(current.dynamic_tree ? *current.dynamic_tree : YamlNode());
  std::vector<std::string> duplicates;
  const auto parsed = parse_yaml({"", yaml}, duplicates);
  YamlNode dynamic = parsed ? applicable(*parsed) : previous;
  out.errors = read_merged(dynamic, out.settings);
  if (!out.errors.empty()) {
    revert_invalid_keys(dynamic, previous, out.errors);
    if (!read_merged(dynamic, out.settings).empty()) return {current, false, std::move(out.errors)};
  }
  if (!parsed) out.errors.push_back("postgresql" + parsed.error().text);
  out.changed = to_json(dynamic) != to_json(previous);
  out.settings.dynamic_tree = std::make_shared<const YamlNode>(std::move(dynamic));

  // A running agent keeps these even if its file has changed.
  PostgresqlSettings& merged = out.settings.postgresql;
  merged.listen_addresses = current.postgresql.listen_addresses;
  merged.port = current.postgresql.port;
  merged.connect_address = current.postgresql.connect_address;
  merged.data_dir = current.postgresql.data_dir;
  merged.pgpass = current.postgresql.pgpass;
  return out;
}

}  // namespace pgdba::conf
