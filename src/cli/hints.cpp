#include "cli/hints.h"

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

bool hint_is_complete(std::string_view arguments) {
  for (const char* end : {"   ", "\n", "`", " pgdba "}) arguments = arguments.substr(0, arguments.find(end));
  for (const char* option : {" --name ", " --cluster ", " --patroni-url ", " --help"}) {
    if (arguments.find(option) != std::string_view::npos) return true;
  }
  return false;
}

}  // namespace

void HintQualifier::select(const deploy::Selection& selection) {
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

std::string HintQualifier::qualify(std::string_view text) const {
  std::string out;
  size_t copied = 0;
  for (size_t at = text.find(kHintStart); at != std::string_view::npos; at = text.find(kHintStart, at + 1)) {
    if (at > 0 && std::string_view(" \t\n`(\"").find(text[at - 1]) == std::string_view::npos) continue;
    const std::string command = leading_command(commands_, text.substr(at));
    const size_t end = at + command.size();
    const std::string_view before = text.substr(0, at);
    const bool mention = before.ends_with(" by `") || before.ends_with(" of `");  // "created by `pgdba up`"
    if (command.empty() || mention || hint_is_complete(text.substr(end))) continue;
    out.append(text.substr(copied, end - copied)).append(option_for(command));
    copied = end;
  }
  return out.append(text.substr(copied));
}

}  // namespace pgdba::cli
