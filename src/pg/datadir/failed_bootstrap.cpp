#include "pg/datadir/failed_bootstrap.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <filesystem>
#include <vector>

#include "base/text.h"
#include "os/durable.h"
#include "pg/datadir/marks.h"
#include "pg/server/install.h"

namespace pgdba::pg {

namespace {

namespace fs = std::filesystem;

std::string mark_of(const Layout& layout) {
  return layout.in_state("bootstrap_failed");
}

// Renames to `path`.failed. An existing directory of that name is replaced only if it also contains `witness`.
Result<std::string> rename_failed(const fs::path& path, const char* witness) {
  const fs::path to = path.string() + ".failed";
  std::error_code error;
  if (fs::exists(to, error)) {
    if (!fs::exists(to / witness, error)) return fail(Errc::denied, fmt::format("{} already exists", to.string()));
    fs::remove_all(to, error);
  }
  if (!error) fs::rename(path, to, error);
  if (error)
    return fail(Errc::unavailable,
                fmt::format("cannot rename {} to {}: {}", path.string(), to.string(), error.message()));
  return to.string();
}

}  // namespace

Result<void> mark_failed_bootstrap(const Layout& layout, const std::string& why) {
  return os::write_durably(mark_of(layout), why + "\n");
}

std::optional<std::string> failed_bootstrap(const Layout& layout) {
  auto text = os::read_data_file(mark_of(layout), 64 << 10);
  if (text) return std::string(trim(*text));
  return text.error().code == Errc::not_found ? std::nullopt
                                              : std::optional<std::string>("the reason could not be read");
}

namespace {

// Without this a new initdb would find the place of its WAL taken.
Result<void> set_wal_aside(const Layout& layout) {
  std::error_code error;
  const fs::path link = layout.in_data("pg_wal");
  const fs::path target = fs::read_symlink(link, error);
  if (error) return {};  // a subdirectory of the data directory
  auto now = rename_failed(target, "archive_status");
  if (!now) return std::unexpected(now.error());
  fs::remove(link, error);
  if (!error) fs::create_symlink(*now, link, error);
  if (error) return fail(Errc::unavailable, fmt::format("cannot change {}: {}", link.string(), error.message()));
  return {};
}

// The same for a new CREATE TABLESPACE. The locations belong to the operator; only PostgreSQL's subdirectory in each is
// renamed.
void set_tablespaces_aside(const Layout& layout) {
  const std::string version = fmt::format("PG_{}_", data_dir_major(layout.data_dir));
  std::error_code ignored;
  std::vector<fs::path> ours;
  for (const fs::directory_entry& link : fs::directory_iterator(layout.in_data("pg_tblspc"), ignored)) {
    std::error_code none;
    for (const fs::directory_entry& inner : fs::directory_iterator(fs::read_symlink(link.path(), none), none)) {
      const std::string name = inner.path().filename().string();
      if (name.starts_with(version) && !name.ends_with(".failed")) ours.push_back(inner.path());
    }
  }
  for (const fs::path& directory : ours) (void)rename_failed(directory, ".");
}

}  // namespace

Result<std::string> set_aside(const Layout& layout) {
  std::string now;
  if (data_dir_major(layout.data_dir) != 0) {  // initdb removes its own files when it fails
    set_tablespaces_aside(layout);
    auto wal = set_wal_aside(layout);
    std::error_code error;
    const fs::path real =
        fs::canonical(layout.data_dir, error);  // the data directory may be a link to another disk, and stays one
    auto renamed =
        wal ? rename_failed(error ? fs::path(layout.data_dir) : real, "PG_VERSION") : std::unexpected(wal.error());
    if (renamed && !error && real != layout.data_dir) ::mkdir(real.c_str(), 0700);
    now = renamed.value_or(layout.data_dir);
    auto marked =
        renamed ? os::fsync_folder(os::folder_of(layout.data_dir)) : mark_unusable(layout, "its bootstrap failed");
    if (marked && renamed) marked = clear_unusable(layout);
    if (!marked) return std::unexpected(marked.error());
  }
  for (const char* file : {"post_bootstrap", "cluster.json"}) {  // these describe a cluster that was never created
    if (auto removed = os::remove_durably(layout.in_state(file)); !removed) return std::unexpected(removed.error());
  }
  if (auto removed = os::remove_durably(mark_of(layout)); !removed) return std::unexpected(removed.error());
  return now;
}

}  // namespace pgdba::pg
