#include "pg/datadir/elsewhere.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "base/text.h"
#include "os/durable.h"

namespace pgdba::pg {

namespace {

namespace fs = std::filesystem;

constexpr std::string_view kPrefix = "pgdba-";
constexpr std::string_view kToken = "pgdba.owner";
constexpr std::string_view kWalOption = "--waldir=";
constexpr std::string_view kMapOption = "--tablespace-mapping=";

bool is_hex(std::string_view text) {
  return std::ranges::all_of(
      text, [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f') || (c >= 'A' && c <= 'F'); });
}

bool is_key(std::string_view name) {
  return name.size() == kPrefix.size() + 16 && name.starts_with(kPrefix) && is_hex(name.substr(kPrefix.size()));
}

// Strips a member's suffix ("/disk/fast.pgdba-…", "/disk/fast/pgdba-…"), because the source of a clone may have one.
std::string base_of(std::string path) {
  while (path.size() > 1 && path.ends_with('/')) path.pop_back();
  const std::string name = fs::path(path).filename().string();
  if (is_key(name)) return os::folder_of(path);
  const size_t dot = name.rfind('.');
  return dot != std::string::npos && dot > 0 && is_key(std::string_view(name).substr(dot + 1))
             ? path.substr(0, path.size() - name.size() + dot)
             : path;
}

std::string real(const std::string& path) {
  std::error_code error;
  fs::path out = fs::weakly_canonical(path, error);
  return error ? path : out.string();
}

bool is_inside(const std::string& path, const std::string& directory) {
  return (path + "/").starts_with(directory + "/");
}

// The names that PostgreSQL uses in a tablespace and in pg_wal. Any other file belongs to the operator.
bool is_of_tablespace(const std::string& name) {
  return name.starts_with("PG_") || name == kToken;
}
bool is_of_wal(const std::string& name) {
  const bool segment = name.size() >= 24 && is_hex(std::string_view(name).substr(0, 24));
  const bool history = name.size() == 16 && name.ends_with(".history");
  return segment || history || name == "archive_status" || name == "summaries" || name.starts_with("xlogtemp.") ||
         name == kToken;
}

Result<std::vector<std::string>> names_in(const std::string& directory) {
  int error = 0;
  std::vector<std::string> out = os::list_folder(directory, &error);
  if (error != 0) return fail(Errc::denied, fmt::format("cannot read {}: {}", directory, std::strerror(error)));
  return out;
}

Result<void> remove(const std::string& path) {
  return os::remove_tree(path, Errc::unavailable);
}

// Identifies a directory independently of its name. Inode numbers are reused, so the creation time is included.
std::string identity_of(const std::string& path) {
  struct statx info{};
  if (::statx(AT_FDCWD, path.c_str(), AT_SYMLINK_NOFOLLOW, STATX_INO | STATX_BTIME, &info) != 0) return {};
  return fmt::format("{}.{}.{}", info.stx_ino, info.stx_btime.tv_sec, info.stx_btime.tv_nsec);
}

// The member's key and the tablespace directories that it has filled. A tablespace that was dropped and recreated has a
// different directory, which replay created, possibly on several nodes at once.
std::string token_for(const std::string& key, const std::string& directory) {
  std::string out = key + "\n";
  auto names = names_in(directory);
  if (!names) return out;
  std::ranges::sort(*names);
  for (const std::string& name : *names) {
    if (name.starts_with("PG_")) out += fmt::format("{} {}\n", name, identity_of(directory + "/" + name));
  }
  return out;
}

// Certainly this member's: named after it, in its state_dir, or filled by it and signed.
bool is_own(const Layout& layout, const std::string& directory) {
  const std::string key = member_key(layout), where = real(directory);
  if (where.ends_with("/" + key) || where.ends_with("." + key) || is_inside(where, real(layout.state_dir))) return true;
  auto token = os::read_data_file(where + "/" + std::string(kToken), 4096);
  if (!token || !token->starts_with(key + "\n")) return false;
  const std::string now = token_for(key, where);
  std::vector<std::string> lines = split(now, '\n');
  return std::ranges::all_of(lines, [&](const std::string& line) {
    return line.empty() || ("\n" + *token).find("\n" + line + "\n") != std::string::npos;
  });
}

// The token goes last: a removal that was interrupted can be repeated.
Result<void> empty_own(const std::string& directory) {
  auto names = names_in(directory);
  if (!names) return std::unexpected(names.error());
  std::ranges::stable_partition(*names, [](const std::string& name) { return name != kToken; });
  for (const std::string& name : *names) {
    if (!is_of_tablespace(name) && !is_of_wal(name)) continue;
    if (auto removed = remove(directory + "/" + name); !removed) return removed;
  }
  return {};
}

struct Link {
  std::string target;
  bool wal = false;
};

std::vector<Link> links_of(const Layout& layout) {
  std::vector<Link> out;
  std::error_code error;
  if (fs::path wal = fs::read_symlink(layout.in_data("pg_wal"), error); !error)
    out.push_back({wal.is_absolute() ? wal.string() : layout.in_data(wal.string()), true});
  for (const fs::directory_entry& entry : fs::directory_iterator(layout.in_data("pg_tblspc"), error)) {
    std::error_code none;
    fs::path target = fs::read_symlink(entry.path(), none);
    if (!none) out.push_back({target.string(), false});
  }
  return out;
}

// A data directory, or what agents keep beside one.
bool is_in_a_server(const Layout& layout, const std::string& path) {
  const std::string where = real(path);
  if (is_inside(where, real(layout.data_dir)) || is_inside(where, real(layout.state_dir))) return true;
  for (fs::path at = where; at.has_relative_path(); at = at.parent_path()) {
    if (at.string().ends_with(".pgdba") || os::target_exists(at.string() + ".pgdba") ||
        os::target_exists(at.string() + "/global/pg_control"))
      return true;
  }
  return false;
}

Result<void> make(const std::string& path) {
  std::error_code error;
  fs::create_directories(path, error);
  if (!error && ::access(path.c_str(), R_OK | W_OK | X_OK) == 0) return {};
  const std::string why = error ? error.message() : std::strerror(errno);
  return fail(Errc::denied, fmt::format("could not create or write to directory {}, which is needed for a tablespace "
                                        "or for WAL: {}; create it, owned by the user that PostgreSQL runs as (uid {})",
                                        path, why, ::geteuid()));
}

Result<std::string> take_own(const std::string& path) {
  if (auto removed = remove(path); !removed) return std::unexpected(removed.error());
  if (auto made = make(path); !made) return std::unexpected(made.error());
  return path;
}

// "OLD=NEW", in which "\=" is no separator.
std::pair<std::string, std::string> split_mapping(std::string_view text) {
  std::pair<std::string, std::string> out;
  std::string* to = &out.first;
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '\\' && i + 1 < text.size() && text[i + 1] == '=') {
      *to += text[++i];
    } else if (text[i] == '=' && to == &out.first) {
      to = &out.second;
    } else {
      *to += text[i];
    }
  }
  return out;
}

std::string escaped(std::string_view path) {
  std::string out;
  for (char c : path) out += c == '=' ? std::string("\\=") : std::string(1, c);
  return out;
}

}  // namespace

std::vector<std::string> folders_elsewhere(const Layout& layout) {
  std::vector<std::string> out;
  for (Link& link : links_of(layout)) out.push_back(std::move(link.target));
  return out;
}

std::string member_key(const Layout& layout) {
  char host[256] = {};
  ::gethostname(host, sizeof host - 1);
  const std::string directory = real(layout.state_dir);
  struct stat info{};
  ::stat(directory.c_str(), &info);
  const std::string all = fmt::format("{}\n{}\n{}", host, directory, info.st_ino);
  return fmt::format("{}{:08x}{:08x}", kPrefix, path_hash(all), path_hash("again\n" + all));
}

Result<std::vector<std::string>> remove_elsewhere(const Layout& layout) {
  std::vector<std::string> left;
  for (const Link& link : links_of(layout)) {
    if (!os::target_exists(link.target)) continue;
    if (is_own(layout, link.target)) {
      if (auto removed = empty_own(link.target); !removed) return std::unexpected(removed.error());
      const std::string where = real(link.target);
      std::error_code in_use;
      if (where != base_of(where)) fs::remove(where, in_use);  // also created by this member
      continue;
    }
    auto names = names_in(link.target);
    if (!names) {
      left.push_back(link.target);
      continue;
    }
    for (const std::string& name : *names) {
      if (name != kToken && (link.wal ? is_of_wal(name) : is_of_tablespace(name))) {
        left.push_back(link.wal ? link.target : link.target + "/" + name);
        if (link.wal) break;
      }
    }
  }
  return left;
}

std::string describe_left(const std::vector<std::string>& left, bool shared_machine) {
  if (left.empty()) return {};
  if (shared_machine)
    return fmt::format("not removing {}: possibly in use by other members on this host", join(left, ", "));
  return fmt::format(
      "files of the previous copy remain in {}: another server may use them. If none does, free the space: rm -r {}",
      join(left, ", "), join(left, " "));
}

Result<std::string> take_folder(const Layout& layout, const std::string& wanted, std::string_view label) {
  std::string base = base_of(wanted);
  if (is_in_a_server(layout, base)) return take_own(layout.in_state(fmt::format("elsewhere/{}", label)));
  if (auto made = make(base); !made) return std::unexpected(made.error());
  if (is_own(layout, base)) {
    if (auto removed = empty_own(base); !removed) return std::unexpected(removed.error());
  }
  auto names = names_in(base);
  if (!names) return std::unexpected(names.error());
  if (names->empty()) return base;
  // Preferably beside it, because the owner's pg_rewind treats everything below a directory as the owner's.
  const std::string key = member_key(layout), above = os::folder_of(base);
  struct stat here{}, there{};
  const bool same_disk =
      ::stat(base.c_str(), &here) == 0 && ::stat(above.c_str(), &there) == 0 && here.st_dev == there.st_dev;
  return take_own(same_disk && ::access(above.c_str(), W_OK | X_OK) == 0 ? base + "." + key : base + "/" + key);
}

Result<void> sign_elsewhere(const Layout& layout, const std::vector<std::string>& directories) {
  for (const std::string& directory : directories) {
    if (is_own(layout, directory)) continue;
    if (auto done = os::write_durably(directory + "/" + std::string(kToken), token_for(member_key(layout), directory));
        !done)
      return done;
  }
  return {};
}

Result<std::vector<std::string>> own_elsewhere(const Layout& layout) {
  std::vector<std::string> out;
  const std::string key = member_key(layout);
  for (const Link& link : links_of(layout)) {
    auto names = names_in(link.target);
    if (!names) return names;
    if (auto other = std::ranges::find_if(*names, [&](const std::string& name) { return is_key(name) && name != key; });
        other != names->end()) {
      return fail(Errc::invalid,
                  fmt::format("{}/{} belongs to another member, and pg_rewind would delete it", link.target, *other));
    }
    if (is_own(layout, link.target)) out.push_back(link.target);
  }
  return out;
}

Result<void> remove_wal_files(const std::string& directory) {
  const auto names = names_in(directory);
  if (!names) return std::unexpected(names.error());
  for (const std::string& name : *names) {
    if (!is_of_wal(name) || name == kToken) continue;
    if (auto removed = remove(fmt::format("{}/{}", directory, name)); !removed) return removed;
  }
  return {};
}

std::string remembered_waldir(const Layout& layout) {
  auto text = os::read_data_file(layout.in_state("waldir"), 4096);
  return text ? std::string(trim(*text)) : std::string();
}

Result<void> remember_waldir(const Layout& layout) {
  struct stat info{};
  if (::lstat(layout.in_data("pg_wal").c_str(), &info) != 0) return {};
  if (!S_ISLNK(info.st_mode)) return os::remove_durably(layout.in_state("waldir"));
  for (const Link& link : links_of(layout)) {
    if (!link.wal) continue;
    auto written = os::write_if_different(layout.in_state("waldir"), base_of(link.target) + "\n");
    if (!written) return std::unexpected(written.error());
  }
  return {};
}

Result<void> allow_tablespaces(const Layout& layout, bool allowed, bool recovering) {
  const std::string directory = layout.in_data("pg_tblspc");
  struct stat info{};
  if (::stat(directory.c_str(), &info) != 0) return {};  // no data directory yet
  if (!allowed && recovering) {
    const std::string own = real(layout.state_dir);
    auto links = links_of(layout);
    allowed =
        std::ranges::any_of(links, [&](const Link& link) { return !link.wal && !is_inside(real(link.target), own); });
  }
  const mode_t mode = info.st_mode & 07777;
  const mode_t wanted = allowed ? mode | S_IWUSR : mode & ~static_cast<mode_t>(S_IWUSR | S_IWGRP | S_IWOTH);
  if (mode == wanted || ::chmod(directory.c_str(), wanted) == 0) return {};
  return os::fail_errno(Errc::denied, "cannot change the mode of " + directory);
}

std::vector<std::string> mounted_below(const std::string& directory) {
  std::vector<std::string> out;
  const std::string where = real(directory);
  std::ifstream mounts("/proc/self/mountinfo");
  for (std::string line; std::getline(mounts, line);) {
    std::vector<std::string> words = split(line, ' ');
    if (words.size() < 5) continue;
    std::string path;
    for (size_t i = 0; i < words[4].size(); ++i) {
      if (words[4][i] == '\\' && i + 3 < words[4].size()) {
        path += static_cast<char>(std::strtol(words[4].substr(i + 1, 3).c_str(), nullptr, 8));
        i += 3;
      } else {
        path += words[4][i];
      }
    }
    if (path != where && is_inside(path, where)) out.push_back(std::move(path));
  }
  return out;
}

Result<std::vector<std::string>> with_own_folders(const Settings& settings, const std::vector<std::string>& options,
                                                  const std::vector<SourceTablespace>& tablespaces) {
  const Layout& layout = settings.layout;
  std::vector<std::string> out;
  std::vector<std::pair<std::string, std::string>> mapped;
  std::string waldir = remembered_waldir(layout);
  for (const std::string& option : options) {
    if (option.starts_with(kWalOption)) {
      waldir = option.substr(kWalOption.size());
    } else if (option.starts_with(kMapOption)) {
      mapped.push_back(split_mapping(std::string_view(option).substr(kMapOption.size())));
    } else {
      out.push_back(option);
    }
  }
  if (!waldir.empty()) {
    auto taken = take_folder(layout, waldir, "pg_wal");
    if (!taken) return std::unexpected(taken.error());
    out.push_back(std::string(kWalOption) + *taken);
  }
  for (const SourceTablespace& tablespace : tablespaces) {
    auto given = std::ranges::find(mapped, tablespace.location, &std::pair<std::string, std::string>::first);
    const std::string& wanted = given == mapped.end() ? tablespace.location : given->second;
    auto taken = settings.create_tablespace || given != mapped.end()
                     ? take_folder(layout, wanted, tablespace.oid)
                     : take_own(layout.in_state("elsewhere/" + tablespace.oid));
    if (!taken) return std::unexpected(taken.error());
    if (*taken != tablespace.location)
      out.push_back(fmt::format("{}{}={}", kMapOption, escaped(tablespace.location), escaped(*taken)));
  }
  return out;
}

}  // namespace pgdba::pg
