// Man pages, in the macros that every man(1) knows.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "base/version.h"
#include "cli/manual.h"

namespace pgdba::cli {

namespace {

// A line of text that man prints as it stands.
std::string roff(std::string_view text) {
  std::string out = text.starts_with('.') || text.starts_with('\'') ? "\\&" : "";
  for (char c : text) {
    if (c == '\\')
      out += "\\e";
    else if (c == '-')
      out += "\\-";
    else
      out += c;
  }
  return out;
}

std::string page_name(std::string path) {
  std::ranges::replace(path, ' ', '-');
  return path;
}

std::string head_of(const ManualOption& option) {
  return join(option.names, ", ") + (option.names.empty() || option.value.empty() ? "" : " ") + option.value;
}

std::string synopsis(const ManualCommand& command) {
  std::string out = command.path;
  if (!command.commands.empty()) return out + " COMMAND …";
  if (std::ranges::any_of(command.options, [](const auto& one) { return !one.names.empty(); })) out += " [OPTION]…";
  for (const ManualOption& option : command.options) {
    if (option.names.empty()) out += " " + option.value;
  }
  return out;
}

// "Examples:" becomes a heading, indented lines stay verbatim, and the rest is filled.
std::string man_notes(const std::string& text) {
  std::string out;
  bool typed = false;
  for (const std::string& line : split(text, '\n')) {
    bool indented = line.starts_with("  ");
    if (indented != typed) out += indented ? ".nf\n" : ".fi\n.PP\n";
    typed = indented;
    if (!indented && line.ends_with(':'))
      out += ".SH " + roff(line.substr(0, line.size() - 1)) + "\n";
    else if (!line.empty())
      out += roff(indented ? line.substr(2) : line) + "\n";
  }
  return out + (typed ? ".fi\n" : "");
}

std::string about_of(const std::string& path, const std::vector<ManualCommand>& all) {
  auto found = std::ranges::find(all, path, &ManualCommand::path);
  return found == all.end() ? "" : found->about.substr(0, found->about.find('\n'));
}

}  // namespace

std::string man_page(const ManualCommand& command, const std::vector<ManualCommand>& all) {
  const std::string name = page_name(command.path);
  std::string out = fmt::format(".TH {} 1 \"\" \"pgdba {}\" \"pgdba\"\n.SH NAME\n{} \\- {}\n", name, kVersion,
                                roff(name), roff(about_of(command.path, all)));
  if (!command.help.empty()) {
    out += ".SH DESCRIPTION\n.nf\n";
    for (const std::string& line : split(command.help, '\n')) out += roff(line) + "\n";
    return out + ".fi\n.SH SEE ALSO\npgdba(1)\n";
  }
  out += fmt::format(".SH SYNOPSIS\n{}\n.SH DESCRIPTION\n", roff(synopsis(command)));
  for (const std::string& line : split(command.about, '\n')) out += roff(line) + "\n";
  if (!command.commands.empty()) out += ".SH COMMANDS\n";
  for (const std::string& one : command.commands)
    out += fmt::format(".TP\n{}(1)\n{}\n", roff(page_name(command.path + " " + one)),
                       roff(about_of(command.path + " " + one, all)));
  out += ".SH OPTIONS\n";
  for (const ManualOption& option : command.options)
    out += fmt::format(".TP\n{}\n{}\n", roff(head_of(option)), roff(option.about));
  out += man_notes(command.notes);
  size_t above = command.path.rfind(' ');
  if (above != std::string::npos)
    out += fmt::format(".SH SEE ALSO\n{}(1)\n", roff(page_name(command.path.substr(0, above))));
  return out;
}

}  // namespace pgdba::cli
