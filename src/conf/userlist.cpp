#include "conf/userlist.h"

#include <fmt/format.h>

#include <optional>

#include "base/text.h"
#include "conf/file_text.h"
#include "conf/pooler_entries.h"

namespace pgdba::conf {

namespace {

constexpr size_t kMaxBadLines = 100;

// Takes "…" off the text, which begins with the quote.
std::optional<std::string> take_quoted(std::string_view& text) {
  std::string out;
  for (size_t at = 1; at < text.size(); ++at) {
    if (text[at] == '"') {
      ++at;
      if (at == text.size() || text[at] != '"') {
        text.remove_prefix(at);
        return out;
      }
    }
    out += text[at];
  }
  return std::nullopt;
}

// What is wrong with the line, or "".
std::string_view parse_line(std::string_view line, Userlist& out) {
  line = trim(line);
  if (line.empty() || line.front() == ';') return "";
  if (line.find('\0') != std::string_view::npos) return "the line contains a zero byte";
  if (line.front() != '"') return "a line must begin with a name in double quotes";
  auto name = take_quoted(line);
  if (!name) return "the name has no closing quote";
  auto quote = line.find('"');
  if (quote == std::string_view::npos) return "no secret in double quotes follows the name";
  line.remove_prefix(quote);
  auto secret = take_quoted(line);
  if (!secret) return "the secret has no closing quote";
  if (name->size() > kMaxUserName) return "the name is too long";
  if (secret->size() > kMaxSecret) return "the secret is too long";
  out.users[*name] = Secret(*secret);
  return "";
}

}  // namespace

const Secret* Userlist::find(std::string_view name) const {
  auto found = users.find(name);
  return found != users.end() ? &found->second : nullptr;
}

Userlist parse_userlist(const std::string& path, std::string_view bytes) {
  const std::string decoded = decode_lines(bytes, '"');
  std::string_view text = decoded;
  Userlist out;
  for (size_t number = 1; !text.empty(); ++number) {
    auto end = text.find('\n');
    std::string_view problem = parse_line(text.substr(0, end), out);
    if (!problem.empty() && out.errors.size() < kMaxBadLines)
      out.errors.push_back(fmt::format("broken auth file ({}:{}): {}", path, number, problem));
    text.remove_prefix(end == std::string_view::npos ? text.size() : end + 1);
  }
  return out;
}

}  // namespace pgdba::conf
