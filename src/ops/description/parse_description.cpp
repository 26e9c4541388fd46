#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <functional>
#include <ranges>

#include "base/text.h"
#include "base/units.h"
#include "conf/yaml_tree.h"
#include "ops/app/app_catalog.h"
#include "ops/app/password_file.h"
#include "ops/description/description.h"

namespace pgdba::ops {

namespace {

using conf::YamlItem;
using conf::YamlNode;
using YamlKind = YamlNode::Kind;

class DescriptionReader {
 public:
  explicit DescriptionReader(std::string file) : file_(std::move(file)) {}

  Outcome<Description> read(const YamlNode& root, std::vector<std::string> mistakes);

 private:
  using Handler = std::function<void(const YamlItem&)>;
  using Fields = std::vector<std::pair<std::string, Handler>>;

  [[nodiscard]] std::string where(const YamlItem& item) const {
    return fmt::format("{}:{}: ", file_, item.second.key_line > 0 ? item.second.key_line : item.second.line);
  }
  void mistake(const YamlItem& item, const std::string& text) {
    mistakes_.push_back(fmt::format("{}{}: {}", where(item), item.first, text));
  }
  bool expect(const YamlItem& item, bool holds, std::string_view expected);
  bool expect_map(const YamlItem& item);
  void read_fields(const YamlItem& item, const Fields& fields);
  void read_entries(const YamlItem& item, void (DescriptionReader::*read_entry)(const YamlItem&));

  Handler text(std::string& out);
  Handler path(std::string& out);
  Handler flag(auto& out);
  Handler texts(std::vector<std::string>& out);
  Handler secret(SecretReference& out);

  void add_setting(const KeyPath& path, const YamlItem& item, wire::JsonValue value);
  void read_scalar_setting(const char* section, const YamlItem& item);
  void read_parameter(const YamlItem& item) { read_scalar_setting("parameters", item); }
  void read_pooler_setting(const YamlItem& item) { read_scalar_setting("pooler", item); }
  void read_cluster_settings(const YamlItem& item, const KeyPath& path);
  void read_access(const YamlItem& item);
  void read_slot(const YamlItem& item);
  void read_backup(const YamlItem& item);
  void read_application(const YamlItem& item);

  std::string file_;
  Description out_;
  std::vector<std::string> mistakes_;
};

wire::JsonValue yaml_as_json(const YamlNode& node) {
  return wire::parse_json_value(conf::to_json(node)).value_or(wire::JsonValue());
}

bool DescriptionReader::expect(const YamlItem& item, bool holds, std::string_view expected) {
  const char* hint = item.second.text.contains("\u00a0") ? "; replace the no-break spaces with ordinary ones" : "";
  if (!holds) mistake(item, fmt::format("expected {}, got {}{}", expected, conf::describe(item.second), hint));
  return holds;
}

// A heading whose entries are all commented out is an empty map.
bool DescriptionReader::expect_map(const YamlItem& item) {
  return expect(item, item.second.kind == YamlKind::map || item.second.is_null(), "a map of NAME: VALUE");
}

void DescriptionReader::read_fields(const YamlItem& item, const Fields& fields) {
  if (!expect_map(item)) return;
  const auto names = fields | std::views::keys | std::ranges::to<std::vector>();
  for (const YamlItem& entry : item.second.map) {
    if (const auto field = std::ranges::find(fields, entry.first, &Fields::value_type::first); field != fields.end()) {
      field->second(entry);
    } else if (const auto guess = entry.first.size() <= 64 ? nearest(entry.first, names) : std::nullopt) {
      mistake(entry, fmt::format("unknown key; did you mean {}?", *guess));
    } else {
      mistake(entry, "unknown key; expected one of " + join(names, ", "));
    }
  }
}

void DescriptionReader::read_entries(const YamlItem& item, void (DescriptionReader::*read_entry)(const YamlItem&)) {
  if (!expect_map(item)) return;
  for (const YamlItem& entry : item.second.map) (this->*read_entry)(entry);
}

// As written, because YAML reads 14:30 as a number and the locale `no` as a boolean.
DescriptionReader::Handler DescriptionReader::text(std::string& out) {
  return [this, &out](const YamlItem& item) {
    if (expect(item, item.second.is_scalar() && !item.second.is_null(), "a single value")) out = item.second.text;
  };
}

DescriptionReader::Handler DescriptionReader::path(std::string& out) {
  return [this, &out](const YamlItem& item) {
    text(out)(item);
    out = std::filesystem::path(file_).parent_path() / out;
  };
}

DescriptionReader::Handler DescriptionReader::flag(auto& out) {
  return [this, &out](const YamlItem& item) {
    const auto value = parse_bool(item.second.text);
    if (expect(item, value.has_value(), "true or false")) out = value.value_or(false);
  };
}

DescriptionReader::Handler DescriptionReader::texts(std::vector<std::string>& out) {
  return [this, &out](const YamlItem& item) {
    if (!expect(item, item.second.kind == YamlKind::list, "a list")) return;
    for (const YamlNode& element : item.second.list) text(out.emplace_back())({item.first, element});
  };
}

DescriptionReader::Handler DescriptionReader::secret(SecretReference& out) {
  return [this, &out](const YamlItem& item) {
    if (item.second.map.size() != 1) return mistake(item, "a secret must be a reference: {file: PATH} or {env: NAME}");
    out.where = where(item);
    read_fields(item, {{"file", path(out.file)}, {"env", text(out.variable)}});
  };
}

void DescriptionReader::add_setting(const KeyPath& path, const YamlItem& item, wire::JsonValue value) {
  // A template with an undefined variable must not remove a setting.
  if (value.is_null() && item.second.is_blank) mistake(item, "the value is missing; write null to remove the setting");
  if (!out_.settings.try_emplace(path, std::move(value), where(item)).second) mistake(item, "it is given twice");
}

// The value keeps its spelling: PostgreSQL reads 0640, 1.10 and `on` differently from YAML.
void DescriptionReader::read_scalar_setting(const char* section, const YamlItem& item) {
  const YamlNode& node = item.second;
  if (!expect(item, node.is_scalar(), "a single value")) return;
  const bool as_json = node.is_null() || (node.kind == YamlKind::integer && node.text == std::to_string(node.integer));
  add_setting({section, lower(item.first)}, item, as_json ? yaml_as_json(node) : wire::JsonValue(node.text));
}

// A key can be a path, as for `config set`, unless it is the name of a parameter.
void DescriptionReader::read_cluster_settings(const YamlItem& item, const KeyPath& path) {
  const bool names_parameters = path.back().starts_with("parameters") || path.back() == "recovery_conf";
  for (const YamlItem& entry : item.second.map) {
    KeyPath below = path;
    below.append_range(names_parameters || entry.first.empty() ? KeyPath{entry.first} : split(entry.first, '.'));
    if (entry.second.kind == YamlKind::map) {
      read_cluster_settings(entry, below);
    } else {
      add_setting(below, entry, yaml_as_json(entry.second));
    }
  }
}

void DescriptionReader::read_access(const YamlItem& item) {
  const Handler rules = [this](const YamlItem& entry) {
    if (entry.second.is_null()) return add_setting({"access", entry.first}, entry, {});
    std::vector<std::string> lines;
    texts(lines)(entry);
    if (entry.first == "pg_hba" && entry.second.kind == YamlKind::list && lines.empty())
      mistake(entry, "an empty list would not reject clients; write null for the default, which admits every role");
    add_setting({"access", entry.first}, entry, wire::JsonValue::List(lines.begin(), lines.end()));
  };
  const Handler value = [this](const YamlItem& entry) {
    if (expect(entry, entry.second.is_scalar(), "a single value"))
      add_setting({"access", entry.first}, entry, yaml_as_json(entry.second));
  };
  read_fields(item, {{"pg_hba", rules}, {"pg_ident", rules}, {"require_tls", value}, {"config_login", value}});
}

void DescriptionReader::read_slot(const YamlItem& item) {
  if (item.second.is_null() && !item.second.is_blank)
    return mistake(item,
                   fmt::format("a file cannot drop a slot; use: pgdba cluster config set slots.{}=null", item.first));
  wire::JsonValue slot = wire::JsonValue::object();
  const Handler word = [&](const YamlItem& entry) {
    std::string value;
    text(value)(entry);
    slot.set(entry.first, value);
  };
  const Handler failover = [&](const YamlItem& entry) {
    bool value = false;
    flag(value)(entry);
    slot.set(entry.first, value);
  };
  read_fields(item,
              {{"type", word}, {"database", word}, {"plugin", word}, {"cluster_type", word}, {"failover", failover}});
  // Even `diff` loads the plugin on the members, so a file must not choose a library outside PostgreSQL's directory.
  if (slot.text("plugin").contains('/')) mistake(item, "plugin must be the name of an installed plugin, not a path");
  add_setting({"slots", item.first}, item, std::move(slot));
}

void DescriptionReader::read_backup(const YamlItem& item) {
  DescribedBackup& backup = out_.backup.emplace();
  BackupOptions& options = backup.options;
  backup.where = where(item);
  const Handler keep = [&](const YamlItem& entry) {
    const int64_t count = parse_int(entry.second.text).value_or(0);
    if (expect(entry, count >= 1 && count <= kMaxKeptBackups, fmt::format("1 to {}", kMaxKeptBackups)))
      options.keep = static_cast<int>(count);
  };
  const Handler wal_limit = [&](const YamlItem& entry) {
    options.most_waiting = parse_bytes(entry.second.text).value_or(0);
    expect(entry, options.most_waiting >= kMinUnarchivedWal, "a size of at least 64MB");
  };
  read_fields(item, {{"repo", text(options.place.repo)},
                     {"endpoint", text(options.place.endpoint)},
                     {"region", text(options.place.region)},
                     {"uri_style", text(options.place.uri_style)},
                     {"credentials", text(options.place.credentials)},
                     {"store_ca", path(options.place.store_ca)},
                     {"encrypt", flag(options.encrypt)},
                     {"every", text(options.every)},
                     {"at", text(options.at)},
                     {"keep", keep},
                     {"max_unarchived_wal", wal_limit},
                     {"clone", flag(options.clone)},
                     {"key", secret(backup.key)},
                     {"s3_key", secret(backup.s3_key)},
                     {"s3_secret", secret(backup.s3_secret)}});
  // The file must mean the same in every time zone and directory.
  if (!options.at.empty() && options.at.find_first_not_of("0123456789:") == std::string::npos) options.at += " UTC";
  if (!options.place.repo.starts_with('/') && !options.place.repo.starts_with("s3://"))
    mistake(item, "repo must be an absolute directory or s3://BUCKET/PREFIX");
}

void DescriptionReader::read_application(const YamlItem& item) {
  DescribedApp& app = out_.applications.emplace_back();
  app.name = item.first;
  app.where = where(item);
  if (const auto valid = check_app_name(app.name); !valid) mistake(item, valid.error().text);
  read_fields(item, {{"locale", text(app.locale)},
                     {"icu_locale", text(app.icu_locale)},
                     {"extensions", texts(app.extensions)},
                     {"read_only", flag(app.read_only)},
                     {"createdb", flag(app.createdb)},
                     {"route_reads", flag(app.route_reads)},
                     {"standard_privileges", flag(app.standard_privileges)},
                     {"password", secret(app.password)},
                     {"read_only_password", secret(app.read_only_password)}});
  if (!app.read_only && !app.read_only_password.where.empty())
    mistake(item, "read_only_password needs read_only: true");
}

Outcome<Description> DescriptionReader::read(const YamlNode& root, std::vector<std::string> mistakes) {
  mistakes_ = std::move(mistakes);
  if (root.map.empty())
    return invalid_description({file_ + ": expected sections such as `parameters:`, but found none"});
  const auto entries = [this](void (DescriptionReader::*read_entry)(const YamlItem&)) {
    return [this, read_entry](const YamlItem& item) { read_entries(item, read_entry); };
  };
  const Handler cluster = [this](const YamlItem& item) {
    if (expect_map(item)) read_cluster_settings(item, {"cluster"});
  };
  read_fields({file_, root}, {{"cluster", cluster},
                              {"parameters", entries(&DescriptionReader::read_parameter)},
                              {"access", [this](const YamlItem& item) { read_access(item); }},
                              {"slots", entries(&DescriptionReader::read_slot)},
                              {"pooler", entries(&DescriptionReader::read_pooler_setting)},
                              {"backup", [this](const YamlItem& item) { read_backup(item); }},
                              {"applications", entries(&DescriptionReader::read_application)}});
  if (!mistakes_.empty()) return invalid_description(mistakes_);
  for (const YamlItem& section : root.map) out_.sections.insert(section.first);
  return std::move(out_);
}

}  // namespace

Outcome<Secret> SecretReference::read() const {
  if (where.empty()) return Secret();
  if (!file.empty()) {
    return read_password_file(file).transform_error([&](Failure failure) {
      failure.text.insert(0, where);
      return failure;
    });
  }
  if (const char* value = std::getenv(variable.c_str()); value != nullptr && *value != '\0') return Secret(value);
  return give_up(
      Exit::usage, fmt::format("{}the environment variable {} is not set", where, variable),
      fmt::format("the same command with that variable; sudo passes it on with --preserve-env={}", variable));
}

std::unexpected<Failure> invalid_description(const std::vector<std::string>& mistakes) {
  constexpr size_t kMaxShown = 20;
  auto shown = mistakes | std::views::take(kMaxShown) | std::ranges::to<std::vector>();
  if (mistakes.size() > kMaxShown) shown.push_back(fmt::format("and {} more", mistakes.size() - kMaxShown));
  return give_up(Exit::usage, join(shown, "\n"), "correct the file; `pgdba cluster export` prints a valid one");
}

Outcome<Description> parse_description(const conf::YamlSource& source) {
  std::vector<std::string> duplicates;
  const auto root = conf::parse_yaml(source, duplicates);
  if (!root) return invalid_description({root.error().text});
  for (std::string& duplicate : duplicates) duplicate.resize(duplicate.rfind(';'));  // "the last value is used"
  return DescriptionReader(source.name).read(*root, std::move(duplicates));
}

}  // namespace pgdba::ops
