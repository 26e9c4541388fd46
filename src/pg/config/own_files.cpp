#include "pg/config/own_files.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <vector>

#include "base/text.h"
#include "os/durable.h"
#include "pg/config/config_files.h"
#include "pg/config/own_settings.h"
#include "pg/datadir/newcomer.h"
#include "pg/server/install.h"

namespace pgdba::pg {

namespace {

namespace fs = std::filesystem;

constexpr int kDeepest = 10;  // as PostgreSQL
constexpr std::string_view kTaken = "# Taken by pgdba from ";

struct Assignment {
  std::string name;
  std::string value;
};

// "name = 'value' # comment", "name value"; a quote in it is doubled or has a backslash before it.
std::optional<Assignment> parse_assignment(std::string_view line) {
  line = trim(line);
  if (line.empty() || line.starts_with('#')) return std::nullopt;
  const size_t end = std::min(line.find_first_of(" \t="), line.size());
  Assignment out{lower(line.substr(0, end)), {}};
  line = trim(line.substr(end));
  if (line.starts_with('=')) line = trim(line.substr(1));
  if (!line.starts_with('\'')) {
    out.value = std::string(trim(line.substr(0, line.find('#'))));
    return out;
  }
  for (size_t at = 1; at < line.size(); ++at) {
    const bool doubled = line[at] == '\'' && at + 1 < line.size() && line[at + 1] == '\'';
    if (line[at] == '\'' && !doubled) break;
    if ((doubled || line[at] == '\\') && at + 1 < line.size()) ++at;
    out.value += line[at];
  }
  return out;
}

// Settings that are specific to one node's paths, or that pgdba manages.
bool stays_behind(std::string_view name) {
  static constexpr std::array<std::string_view, 5> kPlaces = {"data_directory", "external_pid_file", "hba_file",
                                                              "ident_file", "config_file"};
  return std::ranges::find(kPlaces, name) != kPlaces.end();
}

Result<void> append_file(std::string& out, const std::string& path, int depth);

Result<void> append_directory(std::string& out, const std::string& directory, int depth) {
  std::error_code error;
  std::vector<std::string> names;
  for (const fs::directory_entry& entry : fs::directory_iterator(directory, error)) {
    const std::string name = entry.path().filename();
    if (name.ends_with(".conf") && !name.starts_with('.') && !entry.is_directory(error)) names.push_back(entry.path());
  }
  if (error) return fail(Errc::unavailable, fmt::format("{}: {}", directory, error.message()));
  std::ranges::sort(names);
  for (const std::string& name : names) {
    if (auto done = append_file(out, name, depth); !done) return done;
  }
  return {};
}

Result<void> append_file(std::string& out, const std::string& path, int depth) {
  if (depth > kDeepest) return fail(Errc::invalid, fmt::format("{}: include nesting depth exceeds {}", path, kDeepest));
  auto text = os::read_data_file(path);
  if (!text) return std::unexpected(std::move(text.error()).context(fmt::format("while reading {}", path)));
  for (const std::string& line : split(*text, '\n')) {
    auto setting = parse_assignment(line);
    if (!setting || !setting->name.starts_with("include")) {
      out += setting && stays_behind(setting->name) ? fmt::format("#{}\n", line) : line + "\n";
      continue;
    }
    const std::string target =
        fs::path(setting->value).is_absolute() ? setting->value : os::folder_of(path) + "/" + setting->value;
    if (setting->name == "include_if_exists" && !os::target_exists(target)) continue;
    out += fmt::format("# {}\n", target);
    auto done =
        setting->name == "include_dir" ? append_directory(out, target, depth + 1) : append_file(out, target, depth + 1);
    if (!done) return done;
  }
  return {};
}

Result<void> take(const std::string& from, const std::string& to, const std::string& more) {
  auto there = os::read_data_file(to);
  if (there && !there->starts_with(kTaken)) return {};  // a member's, or another agent's
  auto text = with_includes(from);
  if (!text) return std::unexpected(text.error());
  auto written = os::write_if_different(to, fmt::format("{}{}\n{}{}", kTaken, from, *text, more));
  if (!written) return std::unexpected(written.error());
  return {};
}

}  // namespace

Result<void> brought_in(const Layout& layout) {
  if (!os::target_exists(bring_in_mark(layout))) return {};
  return os::remove_durably(bring_in_mark(layout));
}

std::optional<std::string> setting_in(std::string_view text, std::string_view name) {
  std::optional<std::string> found;
  for (const std::string& line : split(text, '\n')) {
    if (auto setting = parse_assignment(line); setting && setting->name == name) found = std::move(setting->value);
  }
  return found;
}

Result<std::string> with_includes(const std::string& path) {
  std::string out;
  if (auto done = append_file(out, path, 0); !done) return std::unexpected(done.error());
  return out;
}

OwnFiles find_own_files(const Layout& layout, const std::string& config_dir) {
  OwnFiles out;
  if (!config_dir.empty() && os::target_exists(config_dir + "/postgresql.conf")) {
    out.config_file = config_dir + "/postgresql.conf";
  } else if (os::target_exists(layout.postgresql_conf())) {
    out.config_file = layout.postgresql_conf();
  } else {
    // Debian's clusters: /etc/postgresql/15/main/postgresql.conf says data_directory = '/var/lib/postgresql/15/main'.
    std::error_code ignored;
    const std::string versions = fmt::format("/etc/postgresql/{}", data_dir_major(layout.data_dir));
    for (const fs::directory_entry& cluster : fs::directory_iterator(versions, ignored)) {
      const std::string path = cluster.path() / "postgresql.conf";
      auto text = os::read_data_file(path);
      if (text && setting_in(*text, "data_directory") == layout.data_dir) out.config_file = path;
    }
  }
  if (out.config_file.empty()) return out;
  auto text = with_includes(out.config_file);
  auto raw = os::read_data_file(out.config_file);
  const std::string directory = os::folder_of(out.config_file);
  out.hba_file = raw ? setting_in(*raw, "hba_file").value_or(directory + "/pg_hba.conf") : "";
  out.ident_file = raw ? setting_in(*raw, "ident_file").value_or(directory + "/pg_ident.conf") : "";
  return out;
}

std::string own_socket_folders(const Layout& layout, const std::string& custom_conf) {
  auto base = custom_conf.empty() ? os::read_data_file(layout.base_conf())
                                  : with_includes(fs::path(layout.data_dir) / custom_conf);
  std::vector<std::string> usable;
  for (const std::string& directory :
       split(base ? setting_in(*base, "unix_socket_directories").value_or("") : "", ',')) {
    const std::string path(trim(directory));
    if (path.starts_with('/') && path != layout.run_dir && ::access(path.c_str(), W_OK | X_OK) == 0)
      usable.push_back(path);
  }
  return join(usable, ", ");
}

Result<void> take_own_files(const Layout& layout, const OwnFiles& files) {
  if (files.config_file.empty()) return {};
  if (auto conf = os::read_data_file(files.config_file); conf && is_our_conf(*conf)) return {};
  std::string more;
  for (const auto& [name, value] : files.more) {
    if (is_own_setting(name) || stays_behind(name)) continue;
    std::string quoted = "'";
    for (char c : value) quoted += c == '\'' ? "''" : std::string(1, c);
    more += fmt::format("{} = {}'\n", name, quoted);
  }
  if (auto taken = take(files.config_file, layout.base_conf(), more); !taken) return taken;
  if (os::target_exists(files.hba_file)) {
    if (auto taken = take(files.hba_file, layout.in_data("pg_hba.base.conf"), {}); !taken) return taken;
  }
  if (files.ident_file != layout.ident_conf() && os::target_exists(files.ident_file))
    return take(files.ident_file, layout.ident_conf(), {});
  return {};
}

}  // namespace pgdba::pg
