#include "ops/client_programs.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>

#include "base/text.h"
#include "deploy/common/programs.h"

namespace pgdba::ops {

bool may_run(const std::string& program) {
  if (::access(program.c_str(), X_OK) != 0) return false;
  if (::getuid() != 0) return true;
  char* real = ::realpath(program.c_str(), nullptr);
  if (real == nullptr) return false;
  std::string path = real;
  ::free(real);
  for (;; path.resize(path.rfind('/'))) {
    struct stat info{};
    if (::stat(path.empty() ? "/" : path.c_str(), &info) != 0 || info.st_uid != 0 || (info.st_mode & 022) != 0)
      return false;
    if (path.empty()) return true;
  }
}

std::optional<int> client_major(const std::string& program) {
  // "psql (PostgreSQL) 13.22"
  const auto words = split(deploy::run_for_output({program, "--version"}, deploy::kQuickProgram).value_or(""), ' ');
  if (words.size() < 3) return std::nullopt;
  return parse_int(words[2].substr(0, 2)).transform([](int64_t major) { return static_cast<int>(major); });
}

}  // namespace pgdba::ops
