#include "guardian/stranger.h"

#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>

#include "guardian/process.h"

namespace pgdba::guardian {

namespace {

bool ends_with(const char* text, size_t length, const char* end) {
  const size_t size = std::strlen(end);
  return length >= size && std::memcmp(text + length - size, end, size) == 0;
}

// A user's shell may also run in the data directory, so only the program postgres counts.
bool is_postgres_in(const struct stat& directory, pid_t pid) {
  char path[48];
  char program[4096];
  struct stat cwd{};
  std::snprintf(path, sizeof path, "/proc/%d/cwd", static_cast<int>(pid));
  if (stat(path, &cwd) != 0 || cwd.st_dev != directory.st_dev || cwd.st_ino != directory.st_ino) return false;
  std::snprintf(path, sizeof path, "/proc/%d/exe", static_cast<int>(pid));
  const ssize_t length = readlink(path, program, sizeof program);
  if (length <= 0) return false;
  auto size = static_cast<size_t>(length);
  if (ends_with(program, size, " (deleted)")) size -= std::strlen(" (deleted)");
  if (ends_with(program, size, "/postgres")) return true;
  const char* configured = std::getenv("PGDBA_BIN_postgres");  // pg/server/program_names.h
  if (configured == nullptr) return false;
  const char* name = basename(configured);
  return ends_with(program, size, name) && ends_with(program, size - std::strlen(name), "/");
}

struct Search {
  struct stat directory{};
  bool (*spared)(pid_t) = nullptr;
  int count = 0;
};

void kill_if_postgres(pid_t pid, void* context) {
  auto* search = static_cast<Search*>(context);
  if (!is_postgres_in(search->directory, pid)) return;
  ++search->count;
  if (search->spared == nullptr || !search->spared(pid)) kill(pid, SIGKILL);
}

}  // namespace

int open_stranger(int data_dir, pid_t pid) {
  struct stat directory{};
  const int pidfd = open_pidfd(pid, start_time_of(pid));
  if (pidfd < 0) return -1;
  // Looked at after opening, so that the descriptor means the process that was looked at.
  if (fstat(data_dir, &directory) == 0 && is_postgres_in(directory, pid) && !has_ended(pidfd)) return pidfd;
  close(pidfd);
  return -1;
}

bool has_ended(int pidfd) {
  pollfd end{.fd = pidfd, .events = POLLIN, .revents = 0};
  return poll(&end, 1, 0) == 1;
}

int kill_strangers(int data_dir, bool (*spared)(pid_t)) {
  Search search;
  search.spared = spared;
  if (fstat(data_dir, &search.directory) != 0) return 1;  // unsure means not dead
  if (!each_process(kill_if_postgres, &search)) return 1;
  return search.count;
}

}  // namespace pgdba::guardian
