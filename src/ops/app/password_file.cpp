#include "ops/app/password_file.h"

#include <fmt/format.h>

#include <vector>

#include "base/text.h"
#include "os/files.h"
#include "os/identity.h"

namespace pgdba::ops {

namespace {

Outcome<std::vector<std::string>> read_password_lines(const std::string& path) {
  const os::ActAsCaller caller;
  const auto text = os::read_file(path);
  if (!text) return give_up(Exit::usage, text.error().text, "the same command with a readable password file");
  if (text->contains('\0'))
    return give_up(Exit::usage, path + " contains a zero byte", "the same command with a text file");
  std::vector<std::string> lines = split(*text, '\n');
  for (std::string& line : lines) {
    if (line.ends_with('\r')) line.pop_back();
  }
  std::erase(lines, "");
  return lines;
}

}  // namespace

Outcome<Secret> read_password_file(const std::string& path) {
  const auto lines = read_password_lines(path);
  if (!lines) return std::unexpected(lines.error());
  if (lines->size() != 1)
    return give_up(Exit::usage, fmt::format("{} has {} lines", path, lines->size()),
                   "the same command with a file that contains only the password");
  return Secret(lines->front());
}

Outcome<std::map<std::string, Secret>> read_role_passwords(const std::string& path) {
  const auto lines = read_password_lines(path);
  if (!lines) return std::unexpected(lines.error());
  std::map<std::string, Secret> out;
  for (const std::string& line : *lines) {
    const size_t colon = line.find(':');
    if (colon == std::string::npos || colon == 0 || colon + 1 == line.size() ||
        !out.emplace(line.substr(0, colon), Secret(line.substr(colon + 1))).second)
      return give_up(Exit::usage, fmt::format("entry {} of {} is malformed or repeats a role", out.size() + 1, path),
                     "the same command with one line ROLE:PASSWORD for each role");
  }
  return out;
}

}  // namespace pgdba::ops
