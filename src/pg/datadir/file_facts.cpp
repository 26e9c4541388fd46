#include "pg/datadir/file_facts.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <string_view>

#include "os/durable.h"
#include "pg/config/config_files.h"
#include "pg/datadir/marks.h"
#include "pg/datadir/newcomer.h"
#include "pg/sql/slots.h"

namespace pgdba::pg {

namespace {

bool is_empty_folder(const std::string& path) {
  int error = 0;
  std::vector<std::string> names = os::list_folder(path, &error);
  std::erase(names, "lost+found");
  return names.empty() && (error == 0 || error == ENOENT);
}

}  // namespace

Result<FileFacts> read_files(const Layout& layout, KnownHistories& known) {
  FileFacts out;
  for (const std::string& path : {layout.novote_mark(), layout.standby_signal(), layout.in_data("pg_wal")}) {
    if (::access(path.c_str(), F_OK) != 0 && errno != ENOENT) return os::fail_errno(Errc::unavailable, path);
  }
  auto histories = known.read(layout);
  if (!histories) return std::unexpected(histories.error());
  out.histories = std::move(*histories);
  auto nonces = read_timeline_nonces(layout);
  if (!nonces) return std::unexpected(nonces.error());
  out.nonces = std::move(*nonces);
  out.novote = has_novote(layout);
  const FirstData first = first_data(layout);
  out.users_missing = first == FirstData::found || first == FirstData::initdb;
  out.fresh_copy = out.novote && is_fresh_copy(layout);
  out.initdb = initdb_mark(layout);
  SlotRecord slots = read_slot_record(layout);
  out.made_slots = std::move(slots.made);
  out.adopted_slots = std::move(slots.adopted);
  out.standby_signal = os::target_exists(layout.standby_signal());
  out.newcomer = look_for_newcomer(layout);
  auto on_disk = out.newcomer.started_elsewhere ? config_elsewhere(layout) : read_on_disk(layout);
  if (!on_disk) return std::unexpected(on_disk.error());
  out.on_disk = std::move(*on_disk);
  auto why = unusable_why(layout);
  if (!why) return std::unexpected(why.error());
  struct stat info {};
  if (*why) {
    out.data = model::DataDir::unusable;
    out.unusable_why = **why;
  } else if (is_empty_folder(layout.data_dir)) {
    out.data = model::DataDir::empty;
  } else if (::stat(layout.in_data("global/pg_control").c_str(), &info) != 0) {
    if (errno != ENOENT) return fail(Errc::unavailable, fmt::format("global/pg_control: {}", std::strerror(errno)));
    out.data = model::DataDir::unusable;
    out.unusable_why = fmt::format("{} is not empty, but has no global/pg_control", layout.data_dir);
  } else {
    out.data = model::DataDir::present;
    out.control_ns = info.st_mtim.tv_sec * 1'000'000'000 + info.st_mtim.tv_nsec;
    out.control_inode = static_cast<int64_t>(info.st_ino);
  }
  return out;
}

}  // namespace pgdba::pg
