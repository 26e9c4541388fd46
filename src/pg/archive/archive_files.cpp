// The files of archive.h: set aside, listed, forgotten.
#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "base/text.h"
#include "os/durable.h"
#include "pg/archive/archive.h"
#include "pg/archive/archive_gap.h"
#include "pg/server/processes.h"

namespace pgdba::pg {

namespace {

namespace fs = std::filesystem;

constexpr std::string_view kReady = ".ready";
constexpr std::string_view kDone = ".done";

std::string aside(const Layout& layout, std::string_view name = {}) {
  return layout.in_state("unarchived") + (name.empty() ? "" : "/" + std::string(name));
}

std::string mark_of(const Layout& layout, const std::string& name, std::string_view what = kReady) {
  return aside(layout, "archive_status/" + name + std::string(what));
}

std::vector<std::string> marked(const std::string& directory, std::string_view what = kReady) {
  std::vector<std::string> out;
  for (const std::string& name : os::list_folder(directory)) {
    if (name.ends_with(what)) out.emplace_back(name.substr(0, name.size() - what.size()));
  }
  auto is_history = [](const std::string& name) { return name.ends_with(".history"); };
  std::ranges::sort(out, [&](const std::string& x, const std::string& y) {
    return std::pair(!is_history(x), x) < std::pair(!is_history(y), y);
  });
  return out;
}

Error archive_error(std::string_view doing, const std::string& path) {
  return Error{Errc::unavailable, fmt::format("cannot {} {}: {}", doing, path, std::strerror(errno))};
}

// Whether this is pgdba's placeholder in pg_wal for a file that was set aside.
bool stands_for(const Layout& layout, const std::string& wal, const std::string& name) {
  std::error_code none;
  const fs::path target = fs::read_symlink(wal, none);
  return !none && target == aside(layout, name);
}

Result<void> stand_in(const std::string& wal, const std::string& target) {
  const std::string draft = wal + ".pgdba-tmp";
  ::unlink(draft.c_str());
  if (::symlink(target.c_str(), draft.c_str()) != 0) return std::unexpected(archive_error("create", draft));
  return os::rename_durably(draft, wal);
}

bool linked(const std::string& wal, const std::string& kept) {
  std::error_code none;
  return (::link(wal.c_str(), kept.c_str()) == 0 || errno == EEXIST) && fs::equivalent(wal, kept, none) && !none;
}

Result<void> set_one_aside(const Layout& layout, const std::string& name, NextUse next) {
  const std::string wal = layout.in_data("pg_wal/" + name);
  const std::string kept = aside(layout, name);
  // History files are small and always needed, so they stay in place.
  const bool moves = next == NextUse::read && !name.ends_with(".history");
  if (stands_for(layout, wal, name)) {
    // From a time before that was cut short; its mark follows below.
  } else if (moves && linked(wal, kept)) {
    if (auto synced = os::fsync_folder(aside(layout)); !synced) return synced;
    if (auto stands = stand_in(wal, kept); !stands) return stands;
  } else if (auto copied = os::copy_durably(wal, kept); !copied) {  // another file system, or one without links
    return copied;
  }
  if (auto marked = os::write_durably(mark_of(layout, name), ""); !marked) return marked;
  const std::string status = layout.in_data("pg_wal/archive_status/" + name);
  return os::rename_durably(status + std::string(kReady), status + ".done");
}

}  // namespace

void make_folder_aside(const Layout& layout) {
  std::error_code ignored;
  fs::create_directories(aside(layout, "archive_status"), ignored);
}

bool has_ready_wal(const Layout& layout) {
  return !marked(layout.in_data("pg_wal/archive_status")).empty();
}

std::vector<std::string> unarchived(const Layout& layout) {
  return marked(aside(layout, "archive_status"));
}

// pg_rewind wants files of its own in pg_wal, and takes a link for damage.
Result<void> put_wal_back(const Layout& layout) {
  std::vector<std::string> names = unarchived(layout);
  for (std::string& name : marked(aside(layout, "archive_status"), kDone)) names.push_back(std::move(name));
  for (const std::string& name : names) {
    const std::string wal = layout.in_data("pg_wal/" + name);
    if (!stands_for(layout, wal, name)) continue;
    if (auto copied = os::copy_durably(aside(layout, name), wal); !copied) return copied;
  }
  return {};
}

Result<std::vector<std::string>> set_wal_aside(const Layout& layout, NextUse next) {
  std::vector<std::string> names = marked(layout.in_data("pg_wal/archive_status"));
  std::error_code failed;
  if (!names.empty()) fs::create_directories(aside(layout, "archive_status"), failed);
  if (failed) return fail(Errc::unavailable, fmt::format("cannot create {}: {}", aside(layout), failed.message()));
  std::vector<std::string> done;
  for (const std::string& name : names) {
    if (!os::target_exists(layout.in_data("pg_wal/" + name))) continue;  // PostgreSQL forgets such a mark, too
    if (auto kept = set_one_aside(layout, name, next); !kept) return std::unexpected(kept.error());
    done.push_back(name);
  }
  if (next == NextUse::written) {
    if (auto back = put_wal_back(layout); !back) return std::unexpected(back.error());
  }
  return done;
}

Result<void> set_copies_aside(const Layout& layout, const std::vector<std::string>& names) {
  std::error_code failed;
  fs::create_directories(aside(layout, "archive_status"), failed);
  if (failed) return fail(Errc::unavailable, fmt::format("cannot create {}: {}", aside(layout), failed.message()));
  for (const std::string& name : names) {
    const std::string wal = layout.in_data("pg_wal/" + name);
    struct stat before{}, after{};
    if (::stat(wal.c_str(), &before) != 0) continue;
    if (auto copied = os::copy_durably(wal, aside(layout, name)); !copied) return copied;
    // PostgreSQL gives a segment that it does not need another name before it writes into it again.
    if (::stat(wal.c_str(), &after) != 0 || after.st_ino != before.st_ino) {
      ::unlink(aside(layout, name).c_str());
      continue;
    }
    if (auto marked = os::write_durably(mark_of(layout, name), ""); !marked) return marked;
  }
  return {};
}

Result<void> forget_unarchived(const Layout& layout, const std::string& name) {
  const std::string kept = aside(layout, name);
  const std::string wal = layout.in_data("pg_wal/" + name);
  // PostgreSQL may still read it there. When it has just removed it, this brings it back until its next checkpoint.
  if (!stands_for(layout, wal, name) || ::rename(kept.c_str(), wal.c_str()) != 0) ::unlink(kept.c_str());
  ::unlink(mark_of(layout, name, kDone).c_str());
  return os::remove_durably(mark_of(layout, name));
}

bool archiver_lives(const Layout& layout, bool end) {
  bool lives = false;
  for (const pid_t pid : processes_in(layout.data_dir)) {
    // "postgres: <cluster>: archiver last was …"; a backend's title has its user and database in this place.
    auto title = os::read_data_file(fmt::format("/proc/{}/cmdline", pid), 4096);
    const size_t last = title ? title->rfind(": ") : std::string::npos;
    if (last == std::string::npos || !std::string_view(*title).substr(last + 2).starts_with("archiver")) continue;
    lives = true;
    if (end) ::kill(pid, SIGTERM);
  }
  return lives;
}

void forget_what_is_done(const Layout& layout) {
  for (const std::string& name : marked(aside(layout, "archive_status"), kDone)) (void)forget_unarchived(layout, name);
}

bool same_content(const std::string& one, const std::string& other) {
  std::ifstream x(one, std::ios::binary), y(other, std::ios::binary);
  std::vector<char> of_x(1 << 20), of_y(1 << 20);
  while (x && y) {
    x.read(of_x.data(), static_cast<std::streamsize>(of_x.size()));
    y.read(of_y.data(), static_cast<std::streamsize>(of_y.size()));
    if (x.gcount() != y.gcount() || !std::equal(of_x.begin(), of_x.begin() + x.gcount(), of_y.begin())) return false;
  }
  return x.eof() && y.eof();
}

std::string fill_command(std::string_view command, std::string_view path, std::string_view file) {
  std::string out;
  for (size_t i = 0; i < command.size(); ++i) {
    const char next = command[i] == '%' && i + 1 < command.size() ? command[i + 1] : '\0';
    if (next == 'p')
      out += path;
    else if (next == 'f')
      out += file;
    else if (next == '%')
      out += '%';
    else {
      out += command[i];
      continue;
    }
    ++i;
  }
  return out;
}

}  // namespace pgdba::pg
