#include "upgrade/manifest.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <deque>

#include "base/text.h"
#include "os/files.h"
#include "pg/server/install.h"

namespace pgdba::upgrade {

namespace {

constexpr std::string_view kManifestEnd = "end";

struct ListedFile {
  std::string path;
  struct stat info;
};

// A standby deletes everything of an unlogged relation except the init fork.
bool is_unlogged_content(const std::string& name, const std::vector<std::string>& sorted_names) {
  const std::string init = name.substr(0, name.find_first_not_of("0123456789")) + "_init";
  return name != init && std::ranges::binary_search(sorted_names, init);
}

bool is_tablespace_path(const std::string& path) {
  return path.starts_with("pg_tblspc/") && std::ranges::count(path, '/') == 1;
}

// Lists `pending` and everything below. In tablespaces, it covers only the version of `data_dir`.
Result<std::vector<ListedFile>> list_files(const std::string& data_dir, std::deque<std::string> pending) {
  const std::string version = fmt::format("PG_{}_", pg::data_dir_major(data_dir));
  std::vector<ListedFile> out;
  for (; !pending.empty(); pending.pop_front()) {
    ListedFile& file = out.emplace_back(ListedFile{pending.front(), {}});
    const std::string full = data_dir + "/" + file.path;
    if (::stat(full.c_str(), &file.info) != 0) return os::fail_errno(Errc::unavailable, full);
    if (!S_ISDIR(file.info.st_mode) || file.path == "pg_replslot") continue;
    int error = 0;
    const std::vector<std::string> names = os::list_folder(full, &error);
    if (error != 0) return fail(Errc::unavailable, fmt::format("could not read {}: {}", full, std::strerror(error)));
    for (const std::string& name : names) {
      if (is_tablespace_path(file.path) ? name.starts_with(version) : !is_unlogged_content(name, names))
        pending.push_back(file.path + "/" + name);
    }
  }
  return out;
}

// A primary extends a busy table by many pages at once, which a standby creates only when they are used.
off_t used_size(const std::string& path, off_t size) {
  constexpr off_t kPage = 8192;
  const os::Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  std::array<char, kPage> page{};
  while (size >= kPage && ::pread(file.get(), page.data(), page.size(), size - kPage) == kPage &&
         page == decltype(page){})
    size -= kPage;
  return size;
}

bool stays_inside(const std::string& path) {
  return !path.starts_with('/') && path.find("..") == std::string::npos;
}

}  // namespace

Result<void> write_manifest(const Workspace& work) {
  std::deque<std::string> top;
  std::ranges::copy_if(os::list_folder(work.new_data()), std::back_inserter(top), is_cluster_entry);
  const auto old_files = list_files(work.layout.data_dir, {"base", "global", "pg_tblspc"});
  const auto new_files = old_files ? list_files(work.new_data(), top) : old_files;
  if (!new_files) return std::unexpected(new_files.error());
  std::map<std::pair<dev_t, ino_t>, std::string_view> old_paths;
  for (const ListedFile& file : *old_files) old_paths[{file.info.st_dev, file.info.st_ino}] = file.path;
  std::string text;
  for (const ListedFile& file : *new_files) {
    using Kind = ManifestEntry::Kind;
    const std::string_view old_path = old_paths[{file.info.st_dev, file.info.st_ino}];
    const Kind directory = old_path.empty() ? Kind::directory : Kind::tablespace;
    const Kind kind = S_ISDIR(file.info.st_mode) ? directory : Kind::file;
    const off_t size = file.info.st_size, used = kind == Kind::file && !old_path.empty()
                                                     ? used_size(work.new_data() + "/" + file.path, size)
                                                     : size;
    text += fmt::format("{}\t{}\t{}\t{}\t{}\n", static_cast<char>(kind), size, used, file.path, old_path);
  }
  return os::write_atomic(work.file(kManifest), text.append(kManifestEnd), 0600, false);
}

Result<std::vector<ManifestEntry>> parse_manifest(std::string_view text) {
  std::vector<ManifestEntry> out;
  for (const std::string& line : split(text, '\n')) {
    if (line == kManifestEnd) return out;
    const std::vector<std::string> fields = split(line, '\t');
    if (fields.size() != 5 || fields[0].find_first_of("dtf") != 0 || !stays_inside(fields[3]) ||
        !stays_inside(fields[4]))
      break;
    const int64_t size = parse_int(fields[1]).value_or(-1), used = parse_int(fields[2]).value_or(-1);
    if (used < 0 || size < used) break;
    out.push_back({static_cast<ManifestEntry::Kind>(fields[0][0]), static_cast<uint64_t>(size),
                   static_cast<uint64_t>(used), fields[3], fields[4]});
  }
  return fail(Errc::invalid, "the primary's file list is damaged");
}

}  // namespace pgdba::upgrade
