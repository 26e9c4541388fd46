#include "pg/server/log_tail.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <optional>

#include "base/text.h"
#include "os/durable.h"

namespace pgdba::pg {

namespace {

constexpr int64_t kMost = 64 << 20;      // of one file, from its end
constexpr size_t kChunk = 1 << 20;
constexpr size_t kLine = 64 * 1024;      // what counts of one line; a statement may be longer
constexpr std::string_view kStart = "starting PostgreSQL ";

// What a client says (a statement, an error text) comes after another severity or on a line of its own that begins with a tab.
bool after_other_severity(std::string_view before) {
  for (std::string_view other : {"ERROR:  ", "FATAL:  ", "WARNING:  ", "STATEMENT:  ", "DETAIL:  ", "NOTICE:  ", "INFO:  ", "HINT:  ",
                                 "CONTEXT:  ", "QUERY:  "}) {
    if (before.find(other) != std::string_view::npos) return true;
  }
  return false;
}

// Whether the line reports a PANIC, in one of the server's three formats.
bool is_panic(std::string_view line) {
  if (line.starts_with('\t')) return false;
  if (line.find("\"error_severity\":\"PANIC\"") != std::string_view::npos || line.find(",PANIC,") != std::string_view::npos)
    return true;
  size_t panic = line.find("PANIC:  ");
  if (panic == std::string_view::npos) return false;
  std::string_view before = line.substr(0, panic);
  return before.find("LOG:  ") == std::string_view::npos && !after_other_severity(before);
}

// PostgreSQL uses these files only after it has written and renamed them, so a lack of space for one loses nothing that was
// acknowledged. A failed fsync still counts, because the file system may have discarded other writes too.
bool lacks_space_for_temporary_file(std::string_view line) {
  const auto has = [&](std::string_view part) { return line.find(part) != std::string_view::npos; };
  const bool temporary = has("pg_wal/xlogtemp.") || has("pg_logical/replorigin_checkpoint.tmp") || has("pg_filenode.map.tmp");
  return temporary && (has("No space left on device") || has("Disk quota exceeded")) && !has("could not fsync") &&
         !has("could not fdatasync") && !has("could not write to log file");
}

// The first words of a postmaster, in the same three formats.
bool is_start(std::string_view line) {
  size_t at = line.find(kStart);
  if (at == std::string_view::npos || line.starts_with('\t') || after_other_severity(line.substr(0, at))) return false;
  std::string_view before = line.substr(0, at);
  for (std::string_view says : {"LOG:  ", ",LOG,00000,\"", "\"message\":\""}) {
    if (before.ends_with(says)) return true;
  }
  return false;
}

// A log read forwards: what its last life says.
class Reading {
 public:
  void take(std::string_view chunk) {
    for (;;) {
      size_t end = chunk.find('\n');
      std::string_view part = chunk.substr(0, end);
      if (line_.empty() && end != std::string_view::npos) {
        judge(part.substr(0, kLine));
      } else {
        line_ += part.substr(0, kLine - std::min(kLine, line_.size()));
        if (end != std::string_view::npos) last();
      }
      if (end == std::string_view::npos) return;
      chunk.remove_prefix(end + 1);
    }
  }
  void last() {
    judge(line_);
    line_.clear();
  }
  bool started = false;  // it holds the beginning of the last life
  bool panic = false;    // after that

 private:
  void judge(std::string_view line) {
    if (is_start(line)) {
      started = true;
      panic = false;
    } else if (line.find("PANIC") != std::string_view::npos && is_panic(line) && line.find("could not ") != std::string_view::npos &&
               !lacks_space_for_temporary_file(line)) {
      panic = true;
    }
  }
  std::string line_;
};

enum class Outcome { read, absent, unreadable, shrank };

Outcome read_log(const std::string& path, Reading& out) {
  const os::Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return errno == ENOENT ? Outcome::absent : Outcome::unreadable;
  struct stat info {};
  Outcome outcome = Outcome::unreadable;
  if (::fstat(file.get(), &info) == 0) {
    int64_t at = std::max<int64_t>(0, info.st_size - kMost);
    std::string chunk(kChunk, '\0');
    ssize_t got = 0;
    while ((got = ::pread(file.get(), chunk.data(), chunk.size(), at)) > 0) {
      out.take(std::string_view(chunk.data(), static_cast<size_t>(got)));
      at += got;
    }
    out.last();
    if (got == 0 && ::fstat(file.get(), &info) == 0) outcome = info.st_size < at ? Outcome::shrank : Outcome::read;
  }
  return outcome;
}

// The current file first: what is rotated away meanwhile is found in `before` then.
bool panic_in(const std::string& path, const std::optional<std::string>& before) {
  for (int tries = 0; tries < 3; ++tries) {
    Reading now;
    const Outcome outcome = read_log(path, now);
    if (outcome == Outcome::unreadable) return true;
    if (outcome == Outcome::shrank) continue;  // emptied while it was read
    if (now.panic || now.started || !before) return now.panic;
    Reading then;
    return read_log(*before, then) == Outcome::unreadable || then.panic;
  }
  return true;  // it cannot be told
}

// The logging collector's file before this one: the newest other one of its kind beside it.
std::optional<std::string> predecessor(const std::string& path) {
  namespace fs = std::filesystem;
  std::error_code none;
  std::optional<std::string> found;
  fs::file_time_type newest{};
  fs::directory_iterator folder(fs::path(path).parent_path(), none);
  for (; !none && folder != fs::directory_iterator(); folder.increment(none)) {
    std::error_code gone;
    if (folder->path() == fs::path(path) || folder->path().extension() != fs::path(path).extension()) continue;
    if (!folder->is_regular_file(gone)) continue;
    auto written = folder->last_write_time(gone);
    if (gone || (found && written <= newest)) continue;
    found = folder->path().string();
    newest = written;
  }
  return found;
}

// The files that the logging collector writes to.
std::vector<std::string> collector_files(const Layout& layout) {
  std::vector<std::string> paths;
  // "stderr log/postgresql-2026-11-23.log"
  for (const std::string& line : split(os::read_data_file(layout.in_data("current_logfiles"), 4096).value_or(""), '\n')) {
    const auto blank = line.find(' ');
    if (blank == std::string::npos) continue;
    const std::string path = line.substr(blank + 1);
    paths.push_back(path.starts_with('/') ? path : layout.in_data(path));
  }
  return paths;
}

// The message of a line with this severity, in any of the three formats; empty: it has another severity.
std::string message_with(std::string_view line, const std::string& severity) {
  if (line.starts_with('\t')) return {};
  if (const size_t at = line.find(severity + ":  "); at != std::string_view::npos) {
    const std::string_view before = line.substr(0, at);
    if (before.find("LOG:  ") != std::string_view::npos || after_other_severity(before)) return {};
    return std::string(trim(line.substr(at + severity.size() + 3)));
  }
  const bool json = line.find("\"error_severity\":\"" + severity + "\"") != std::string_view::npos;
  const std::string_view opening = json ? "\"message\":\"" : "\"";
  size_t at = line.find(opening, json ? 0 : line.find("," + severity + ","));
  if (at == std::string_view::npos) return {};
  std::string message;
  for (at += opening.size(); at < line.size(); ++at) {
    const bool escaped = json ? line[at] == '\\' : line.substr(at, 2) == "\"\"";
    if (!escaped && line[at] == '"') break;
    if (escaped && ++at == line.size()) break;
    message += line[at];
  }
  return message;
}

// "FATAL: text" or "PANIC: text", unless it only ends a session or a WAL receiver.
std::string server_fatal(std::string_view line) {
  if (std::string message = message_with(line, "PANIC"); !message.empty()) return "PANIC: " + message;
  const std::string message = message_with(line, "FATAL");
  for (std::string_view routine : {"the database system is", "terminating ", "connection to client", "pg_hba.conf rejects", "no pg_hba.conf entry",
                                   "could not connect to the primary", "could not receive data", "could not send", "could not start WAL streaming",
                                   "streaming replication receiver", "password authentication"}) {
    if (message.starts_with(routine)) return {};
  }
  return message.empty() ? message : "FATAL: " + message;
}

std::string exit_reason_in(const std::string& path) {
  std::string reason, last_fatal;
  for (const std::string& line : split(log_from(path, 0, 256 * 1024), '\n')) {
    const std::string fatal = server_fatal(line), note = message_with(line, "LOG");
    if (note.starts_with("database system is ready to accept")) {
      reason.clear();
      last_fatal.clear();
    } else if (fatal.starts_with("PANIC")) {
      reason = fatal;
    } else if (!fatal.empty()) {
      last_fatal = fatal;
    } else if (note.starts_with("startup process") && note.find("exited with") != std::string::npos && !last_fatal.empty()) {
      reason = last_fatal;
    } else if (reason.empty() && note.find(") was terminated by signal") != std::string::npos) {
      reason = note;
    }
  }
  return reason;
}

int crashed_process_in(const std::string& path) {
  constexpr std::string_view kPid = " (PID ", kCrash = "terminating any other active server processes";
  int crashed = 0, exited = -1;
  for (const std::string& line : split(log_from(path, 0, 256 * 1024), '\n')) {
    if (is_start(line)) crashed = 0, exited = -1;
    if (line.find(kPid) == std::string::npos && line.find(kCrash) == std::string::npos) continue;
    const std::string message = message_with(line, "LOG");
    if (message.ends_with(kCrash)) crashed = exited;
    const size_t at = message.find(kPid);
    const size_t end = std::min(message.find(") was terminated by ", at), message.find(") exited with ", at));
    if (end == std::string::npos) continue;
    const auto pid = parse_int(message.substr(at + kPid.size(), end - at - kPid.size()));
    exited = message.find("parallel worker") < at ? -1 : static_cast<int>(pid.value_or(-1));
  }
  return crashed;
}

}  // namespace

int crashed_process(const Layout& layout, const std::string& log_file) {
  for (const std::string& path : collector_files(layout)) {
    if (const int pid = crashed_process_in(path); pid != 0) return pid;
  }
  return crashed_process_in(log_file);
}

std::string first_fatal_line(std::string_view log) {
  for (const std::string& line : split(log, '\n')) {
    if (std::string fatal = server_fatal(line); !fatal.empty()) return fatal;
  }
  return {};
}

std::string exit_reason(const Layout& layout, const std::string& log_file) {
  for (const std::string& path : collector_files(layout)) {
    if (std::string reason = exit_reason_in(path); !reason.empty()) return reason;
  }
  return exit_reason_in(log_file);
}

int64_t size_of(const std::string& path) {
  struct stat info {};
  return ::stat(path.c_str(), &info) == 0 ? info.st_size : 0;
}

std::string log_from(const std::string& path, int64_t offset, size_t limit) {
  const os::Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return {};
  struct stat info {};
  std::string text;
  if (::fstat(file.get(), &info) == 0 && info.st_size > offset) {
    offset = std::max<int64_t>(offset, info.st_size - static_cast<int64_t>(limit));
    text.resize(static_cast<size_t>(info.st_size - offset));
    ssize_t got = ::pread(file.get(), text.data(), text.size(), offset);
    text.resize(got > 0 ? static_cast<size_t>(got) : 0);
  }
  return text;
}

bool log_says_panic(const Layout& layout, const std::string& log_file) {
  if (panic_in(log_file, log_file + ".1")) return true;
  return std::ranges::any_of(collector_files(layout), [](const std::string& path) { return panic_in(path, predecessor(path)); });
}

}  // namespace pgdba::pg
