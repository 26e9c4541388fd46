#include "cli/hints.h"

#include <algorithm>
#include <cctype>

#include "doctor/checks.h"

namespace pgdba::cli {

namespace {

constexpr std::string_view kHintStart = "pgdba ";

std::string hint_option(const std::string& option, const std::string& value) {
  doctor::Fact row;
  row.set("value", value);
  return value.empty() ? "" : doctor::fill(" " + option + " {value:shell}", row);
}

// The longest command that `text` starts with, or nothing.
std::string leading_command(const ClusterOptions& commands, std::string_view text) {
  std::string out;
  for (const auto& [command, option] : commands) {
    if (!text.starts_with(command)) continue;
    const char next = text.size() > command.size() ? text[command.size()] : ' ';
    if (std::isalnum(static_cast<unsigned char>(next)) == 0 && next != '-') out = command;
  }
  return out;
}

bool has_option(std::string_view arguments, std::initializer_list<std::string_view> options) {
  for (const char* end : {"   ", "\n", "`", " pgdba "}) arguments = arguments.substr(0, arguments.find(end));
  return std::ranges::any_of(options, [&](std::string_view option) { return arguments.contains(option); });
}

// Where sudo belongs for a command that follows `before`: in front of its variables, which sudo would otherwise
// remove. Nothing if the command already runs under sudo.
std::optional<size_t> place_for_sudo(std::string_view before) {
  const std::string_view line = before.substr(before.rfind('\n') + 1);
  if (line.ends_with("$(") && line.contains("sudo sh -c ")) return std::nullopt;
  while (before.ends_with(' ')) {
    const size_t value = before.ends_with("' ") ? before.rfind("='", before.size() - 4) : before.size() - 1;
    if (value == std::string_view::npos || value == 0) break;
    const size_t word = before.find_last_of(" \n", value - 1) + 1;
    if (!before.substr(word).starts_with("PG") || !before.substr(word).contains('=')) break;
    before = before.substr(0, word);
  }
  return before.ends_with("sudo ") ? std::nullopt : std::optional(before.size());
}

}  // namespace

void HintQualifier::select(const deploy::Selection& selection, bool needs_root) {
  needs_root_ = needs_root;
  latest_ = selection;
  if (!first_) first_ = selection;
  if (first_->target.name != selection.target.name) first_->needs_name = true;
}

std::string HintQualifier::option_for(const std::string& command) const {
  const bool about_backups = command.starts_with("pgdba backup") || command == "pgdba restore";
  const deploy::Selection& selection = about_backups && first_ ? *first_ : latest_;
  const deploy::TargetOptions& target = selection.target;
  const ClusterOption option = commands_.at(command);
  if (option == ClusterOption::none) return {};
  if (option == ClusterOption::cluster) return selection.needs_cluster ? hint_option("--cluster", target.name) : "";
  if (!target.patroni_url.empty()) {
    if (option == ClusterOption::name) return " --name CLUSTER";  // the name is unknown, and the default may be wrong
    return hint_option("--patroni-url", target.patroni_url) + hint_option("--cacert", target.cacert);
  }
  // Without a name, `up` creates the default cluster even if only one other exists.
  const bool needed = selection.needs_name || (command == "pgdba up" && target.name != deploy::UpOptions().name);
  return needed ? hint_option("--name", target.name) : "";
}

bool HintQualifier::needs_sudo(const std::string& command, std::string_view arguments) const {
  if (has_option(arguments, {" --help", " --patroni-url "})) return false;
  if (command.starts_with("pgdba node ")) return true;
  return needs_root_ && commands_.at(command) != ClusterOption::none;
}

std::string HintQualifier::qualify(std::string_view text) const {
  std::string out;
  size_t copied = 0;
  for (size_t at = text.find(kHintStart); at != std::string_view::npos; at = text.find(kHintStart, at + 1)) {
    if (at > 0 && std::string_view(" \t\n`(\"").find(text[at - 1]) == std::string_view::npos) continue;
    const std::string command = leading_command(commands_, text.substr(at));
    const size_t end = at + command.size();
    const std::string_view before = text.substr(0, at);
    const bool mention = before.ends_with(" by `") || before.ends_with(" of `");  // "created by `pgdba up`"
    if (command.empty() || mention) continue;
    const std::string_view arguments = text.substr(end);
    if (const auto sudo = place_for_sudo(before); sudo && *sudo >= copied && needs_sudo(command, arguments)) {
      out.append(text.substr(copied, *sudo - copied)).append("sudo ");
      copied = *sudo;
    }
    out.append(text.substr(copied, end - copied));
    if (!has_option(arguments, {" --name ", " --cluster ", " --patroni-url ", " --help"})) out += option_for(command);
    if (!latest_.target.patroni_url.empty() &&
        has_option(arguments, {" --patroni-url " + latest_.target.patroni_url}) &&
        !has_option(arguments, {" --cacert "}))
      out += hint_option("--cacert", latest_.target.cacert);
    copied = end;
  }
  return out.append(text.substr(copied));
}

}  // namespace pgdba::cli
