#include "os/durable.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>

namespace pgdba::os {

namespace {

Error file_error(std::string_view what) {
  int error = errno;
  Errc code = error == ENOENT ? Errc::not_found : error == EACCES || error == EPERM ? Errc::denied : Errc::unavailable;
  return Error{code, fmt::format("{}: {}", what, std::strerror(error))};
}

std::unexpected<Error> system_error(std::string_view doing, const std::string& path) {
  return std::unexpected(file_error(fmt::format("cannot {} {}", doing, path)));
}

}  // namespace

std::string folder_of(const std::string& path) {
  auto slash = path.rfind('/');
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : path.substr(0, slash);
}

Result<void> fsync_folder(const std::string& path) {
  Fd folder(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!folder || ::fsync(folder.get()) != 0) return system_error("sync", path);
  return {};
}

Result<void> replace_file(const std::string& path, std::string_view text, const Draft& draft, Error (*from_errno)(std::string_view what)) {
  ::unlink(draft.path.c_str());
  Fd file(::open(draft.path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, draft.mode));
  if (!file) return std::unexpected(from_errno("cannot create " + draft.path));
  ::fchmod(file.get(), draft.mode);  // whatever the umask is
  auto give_up = [&](const std::string& what) {
    Error error = from_errno(what);
    ::unlink(draft.path.c_str());
    return std::unexpected(std::move(error));
  };
  while (!text.empty()) {
    ssize_t written = ::write(file.get(), text.data(), text.size());
    if (written < 0 && errno == EINTR) continue;
    if (written < 0) return give_up("cannot write " + draft.path);
    text.remove_prefix(static_cast<size_t>(written));
  }
  if (draft.synced && ::fsync(file.get()) != 0) return give_up("cannot sync " + draft.path);
  if (::rename(draft.path.c_str(), path.c_str()) != 0) return give_up("cannot replace " + path);
  return {};
}

Result<void> copy_durably(int from, const std::string& to, const Draft& draft, Error (*from_errno)(std::string_view what)) {
  ::unlink(draft.path.c_str());
  Fd file(::open(draft.path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, draft.mode));
  if (!file) return std::unexpected(from_errno("cannot create " + draft.path));
  ::fchmod(file.get(), draft.mode);
  ssize_t copied = ::ioctl(file.get(), FICLONE, from) == 0 ? 0 : 1;
  while (copied > 0 || (copied < 0 && errno == EINTR)) copied = ::sendfile(file.get(), from, nullptr, 1 << 24);
  if (copied < 0 || ::fsync(file.get()) != 0) {
    Error error = from_errno("cannot copy to " + draft.path);
    ::unlink(draft.path.c_str());
    return std::unexpected(std::move(error));
  }
  file = Fd();  // a program cannot be run while it is open for writing
  return rename_durably(draft.path, to);
}

Result<void> copy_durably(const std::string& from, const std::string& to) {
  // A file that is missing here is no answer to anybody's question: it is tried again.
  const auto unavailable = [](std::string_view what) { return Error{Errc::unavailable, file_error(what).text}; };
  const Fd file(::open(from.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return std::unexpected(unavailable("cannot read " + from));
  return copy_durably(file.get(), to, {.path = to + ".pgdba-tmp"}, unavailable);
}

Result<void> write_durably(const std::string& path, std::string_view text) {
  if (auto replaced = replace_file(path, text, {.path = path + ".pgdba-tmp"}, file_error); !replaced) return replaced;
  return fsync_folder(folder_of(path));
}

Result<bool> write_if_different(const std::string& path, std::string_view text) {
  if (auto there = read_data_file(path); there && *there == text) return false;
  if (auto written = write_durably(path, text); !written) return std::unexpected(written.error());
  return true;
}

Result<void> remove_durably(const std::string& path) {
  if (::unlink(path.c_str()) != 0) {
    if (errno == ENOENT || errno == ENOTDIR) return {};
    return system_error("remove", path);
  }
  return fsync_folder(folder_of(path));
}

Result<void> rename_durably(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) != 0) return system_error("rename", from);
  return fsync_folder(folder_of(to));
}

FileSystem::FileSystem(const std::string& folder) : fd_(::open(folder.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC)), folder_(folder) {}

Result<void> FileSystem::sync() const {
  if (fd_ && ::syncfs(fd_.get()) == 0) return {};
  return fail_errno(Errc::unavailable, "cannot sync " + folder_);
}

Result<std::string> read_data_file(const std::string& path, size_t limit) {
  Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return system_error("open", path);
  std::string text;
  if (!read_up_to(file, limit + 1, text)) return system_error("read", path);
  if (text.size() > limit) return fail(Errc::invalid, fmt::format("{} is larger than {} bytes", path, limit));
  return text;
}

}  // namespace pgdba::os
