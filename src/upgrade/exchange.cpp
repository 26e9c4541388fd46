// The jobs that follow the decision: they put the new data directory in place, or return to the old one.
#include <fmt/format.h>
#include <unistd.h>

#include <filesystem>

#include "base/text.h"
#include "os/durable.h"
#include "pg/datadir/elsewhere.h"
#include "pg/server/processes.h"
#include "pg/server/programs.h"
#include "upgrade/jobs.h"
#include "upgrade/workspace.h"

namespace pgdba::upgrade {

namespace fs = std::filesystem;

namespace {

// The names that pg_upgrade uses.
constexpr const char* kControl = "global/pg_control";
constexpr const char* kDisabledControl = "global/pg_control.old";

Result<void> rename_if_present(const std::string& from, const std::string& to) {
  return os::exists(from) ? os::rename_durably(from, to) : Result<void>();
}

Result<void> remove_version_directories(const std::string& data_dir, int64_t major) {
  for (const auto& [oid, location] : tablespaces_of(data_dir)) {
    const std::string directory = version_directory(location, static_cast<int>(major));
    if (auto removed = directory.empty() ? Result<void>() : os::remove_tree(directory); !removed) return removed;
  }
  return {};
}

// If the old pg_wal is a link to another disk, the new WAL replaces the old WAL there.
Result<void> relocate_wal(const Workspace& work) {
  std::error_code error;
  const std::string staged = work.new_data() + "/pg_wal", old_link = work.layout.in_data("pg_wal");
  if (!fs::is_symlink(old_link, error) || fs::is_symlink(staged, error)) return {};
  const std::string directory = os::real_path(old_link);
  if (os::exists(staged)) {
    if (auto removed = pg::remove_wal_files(directory); !removed) return removed;
    const os::FileSystem disk(directory);
    fs::copy(staged, directory, fs::copy_options::recursive, error);
    if (error) return fail(Errc::unavailable, fmt::format("could not copy WAL to {}: {}", directory, error.message()));
    if (auto moved = disk.sync().and_then([&] { return os::rename_durably(staged, work.file("wal")); }); !moved)
      return moved;
  }
  if (::symlink(directory.c_str(), staged.c_str()) != 0) return os::fail_errno(Errc::unavailable, staged);
  return os::fsync_folder(work.new_data());
}

Result<void> exchange_directories(const Workspace& work) {
  const pg::Layout& layout = work.layout;
  if (!os::exists(work.new_data())) return {};
  if (!os::exists(work.old_data())) {
    if (!pg::kill_unguarded(layout)) return fail(Errc::unavailable, "a server was started on the old data directory");
    auto done = rename_if_present(layout.in_data(kControl), layout.in_data(kDisabledControl));
    if (done) done = relocate_wal(work);
    if (done) done = os::rename_durably(layout.data_dir, work.old_data());
    if (!done) return done;
  }
  return os::rename_durably(work.new_data(), layout.data_dir).and_then([&] { return os::fsync_folder(work.root); });
}

}  // namespace

Result<void> undo_job(Job& job, const jobs::Undo& order) {
  const Workspace work(job.layout);
  auto done = work.stop_processes();
  if (done && os::exists(work.began_mark())) {
    done = os::write_durably(job.layout.standby_signal(), "");
    if (done) done = rename_if_present(job.layout.in_data(kDisabledControl), job.layout.in_data(kControl));
    if (done) done = remove_version_directories(job.layout.data_dir, order.to);
  }
  return done.and_then([&] { return work.remove(); });
}

Result<void> install_job(Job& job, const jobs::Install& order) {
  const Workspace work(job.layout);
  const int major = order.to;
  auto done = pg::select_programs(job.layout, {major, order.bin_dir});
  if (done) done = exchange_directories(work);
  if (done && pg::data_dir_major(job.layout.data_dir) != major)
    return fail(Errc::not_found, work.new_data() + " is missing");
  if (done) done = pg::sign_elsewhere(job.layout, split(os::read_file(work.began_mark()).value_or(""), '\n'));
  for (const std::string& outdated : {job.layout.freeze_record(), job.layout.ha_conf()}) {
    if (done) done = os::remove_durably(outdated);
  }
  return done;
}

Result<void> clean_job(Job& job, const jobs::Clean& order) {
  const Workspace work(job.layout);
  return remove_version_directories(work.old_data(), order.from).and_then([&] { return work.remove(); });
}

}  // namespace pgdba::upgrade
