#include "os/files.h"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <thread>

#include "base/text.h"
#include "os/clock.h"
#include "os/durable.h"

namespace pgdba::os {

void Fd::reset(int fd) {
  if (fd_ >= 0) ::close(fd_);
  fd_ = fd;
}

std::string errno_text(std::string_view what) {
  return fmt::format("{}: {}", what, std::strerror(errno));
}

Error errno_error(std::string_view what) {
  Errc code = errno == ENOENT || errno == ESRCH                     ? Errc::not_found
              : errno == EACCES || errno == EPERM || errno == EROFS ? Errc::denied
                                                                    : Errc::invalid;  // nobody else is to blame
  return Error{code, errno_text(what)};
}

std::unexpected<Error> fail_errno(Errc code, std::string_view what) {
  return fail(code, errno_text(what));
}

bool exists(const std::string& path) {
  struct stat info {};
  return ::lstat(path.c_str(), &info) == 0;
}

bool target_exists(const std::string& path) {
  return ::access(path.c_str(), F_OK) == 0;
}

bool read_up_to(const Fd& file, size_t limit, std::string& out) {
  char buffer[16384];
  while (out.size() < limit) {
    const ssize_t count = ::read(file.get(), buffer, std::min(sizeof buffer, limit - out.size()));
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0) return count == 0;
    out.append(buffer, static_cast<size_t>(count));
  }
  return true;
}

std::string read_prefix(const std::string& path, size_t limit) {
  std::string out;
  if (const Fd file{::open(path.c_str(), O_RDONLY | O_CLOEXEC)}) read_up_to(file, limit, out);
  return out;
}

Result<std::string> read_file(const std::string& path, size_t limit) {
  const Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  std::string out;
  if (!file || !read_up_to(file, limit + 1, out)) return std::unexpected(errno_error("cannot read " + path));
  if (out.size() > limit) return fail(Errc::invalid, fmt::format("{} is longer than {} bytes", path, limit));
  return out;
}

Result<void> write_atomic(const std::string& path, std::string_view content, mode_t mode, bool lasting) {
  // Several commands may write the same file at once, so each has a draft of its own.
  const Draft draft{.path = fmt::format("{}.{}.tmp", path, ::getpid()), .mode = mode, .synced = lasting};
  if (auto replaced = replace_file(path, content, draft, errno_error); !replaced) return replaced;
  if (lasting) (void)fsync_folder(folder_of(path));  // a person may name a folder that cannot be read
  return {};
}

Result<void> make_private_folder(const std::string& path) {
  std::error_code error;
  std::filesystem::create_directories(folder_of(path), error);
  if (error) return fail(Errc::denied, fmt::format("cannot create {}: {}", folder_of(path), error.message()));
  if (::mkdir(path.c_str(), 0700) == 0) return {};
  if (errno != EEXIST) return std::unexpected(errno_error("cannot create " + path));
  struct stat info {};
  if (::lstat(path.c_str(), &info) != 0) return std::unexpected(errno_error("cannot stat " + path));
  if (!S_ISDIR(info.st_mode)) return fail(Errc::denied, path + " is not a directory");
  if (info.st_uid != ::geteuid()) {
    return fail(Errc::denied, fmt::format("{} belongs to another user (uid {})", path, info.st_uid));
  }
  if ((info.st_mode & 022) != 0 && ::chmod(path.c_str(), 0700) != 0)
    return std::unexpected(errno_error("cannot set permissions of " + path));
  return {};
}

Result<void> remove_tree(const std::string& path, Errc on_failure) {
  std::error_code error;
  std::filesystem::remove_all(path, error);
  if (error) return fail(on_failure, fmt::format("cannot remove {}: {}", path, error.message()));
  return {};
}

std::vector<std::string> list_folder(const std::string& path, int* error) {
  std::vector<std::string> out;
  DIR* directory = ::opendir(path.c_str());
  while (directory != nullptr) {
    errno = 0;
    const dirent* entry = ::readdir(directory);
    if (entry == nullptr) break;
    if (const std::string_view name = entry->d_name; name != "." && name != "..") out.emplace_back(name);
  }
  if (error != nullptr) *error = errno;
  if (directory != nullptr) ::closedir(directory);
  std::ranges::sort(out);
  return out;
}

std::string absolute(const std::string& path) {
  auto text = std::filesystem::absolute(path).lexically_normal().string();
  while (text.size() > 1 && text.back() == '/') text.pop_back();
  return text;
}

std::string real_path(const std::string& path) {
  std::error_code error;
  auto real = std::filesystem::weakly_canonical(absolute(path), error);
  return error ? absolute(path) : absolute(real.string());
}

bool is_folder(const std::string& path) {
  std::error_code error;
  return std::filesystem::is_directory(path, error);
}

Result<FileLock> FileLock::take(const std::string& path, Duration patience, const std::function<void(pid_t)>& on_wait) {
  Fd fd(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600));
  if (!fd) return std::unexpected(errno_error("cannot open the lock file " + path));
  auto give_up = boot_now() + patience;
  bool told = false;
  while (::flock(fd.get(), LOCK_EX | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK && errno != EINTR) return std::unexpected(errno_error("cannot lock " + path));
    char text[32] = {};
    ssize_t n = ::pread(fd.get(), text, sizeof text - 1, 0);
    auto pid = n > 0 ? parse_int(trim(std::string_view(text, static_cast<size_t>(n)))).value_or(0) : 0;
    if (boot_now() >= give_up) {
      return fail(Errc::conflict, pid > 0 ? fmt::format("{} is locked by process {}", path, pid) : path + " is locked");
    }
    if (!told && on_wait) on_wait(static_cast<pid_t>(pid));
    told = true;
    std::this_thread::sleep_for(20ms);
  }
  // Only for the message above; the lock itself needs no content.
  std::string self = fmt::format("{}\n", ::getpid());
  if (::ftruncate(fd.get(), 0) == 0 && ::pwrite(fd.get(), self.data(), self.size(), 0) < 0) errno = 0;
  return FileLock(std::move(fd));
}

}  // namespace pgdba::os
