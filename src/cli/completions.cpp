// Completion for three shells. Each finds the command by the words so far, then offers the values of the option before
// the cursor, or commands, arguments and options.
#include <fmt/format.h>

#include "base/text.h"
#include "cli/manual.h"

namespace pgdba::cli {

namespace {

// Text between single quotes.
std::string in_quotes(std::string_view text) {
  std::string out = "'";
  for (char c : text) out += c == '\'' ? std::string("’") : c == '\n' ? std::string(" ") : std::string(1, c);
  return out + "'";
}

std::string first_line(const std::string& text) {
  return text.substr(0, text.find('\n'));
}

const ManualCommand* command_at(const std::vector<ManualCommand>& all, const std::string& path) {
  for (const ManualCommand& command : all) {
    if (command.path == path) return &command;
  }
  return nullptr;
}

// 'pgdba up'|'pgdba down'|…: a word after which another command is meant.
std::string path_patterns(const std::vector<ManualCommand>& all) {
  std::vector<std::string> out;
  for (const ManualCommand& command : all) {
    if (command.path != "pgdba") out.push_back(in_quotes(command.path));
  }
  return join(out, "|");
}

// 'pgdba up:--data-dir'|…: the options that `chosen` picks, each with its command.
template <class Chosen>
std::string option_patterns(const ManualCommand& command, Chosen chosen) {
  std::vector<std::string> out;
  for (const ManualOption& option : command.options) {
    if (!chosen(option)) continue;
    for (const std::string& name : option.names) out.push_back(in_quotes(command.path + ":" + name));
  }
  return join(out, "|");
}

// The completions at the cursor, each with a description.
std::vector<std::pair<std::string, std::string>> offered(const ManualCommand& command,
                                                         const std::vector<ManualCommand>& all) {
  std::vector<std::pair<std::string, std::string>> out;
  for (const std::string& name : command.commands) {
    const ManualCommand* one = command_at(all, command.path + " " + name);
    out.emplace_back(name, one ? first_line(one->about) : "");
  }
  for (const ManualOption& option : command.options) {
    if (option.names.empty()) {
      for (const std::string& choice : option.choices) out.emplace_back(choice, "");
    }
    for (const std::string& name : option.names) out.emplace_back(name, option.about);
  }
  return out;
}

bool takes_path(const ManualCommand& command) {
  for (const ManualOption& option : command.options) {
    if (option.names.empty() && option.is_path()) return true;
  }
  return false;
}

// The lines of a `case` of bash or zsh for the word after an option: `words_are` sets a list, `files` offers files.
std::string value_cases(const std::vector<ManualCommand>& all, std::string_view words_are, std::string_view files,
                        std::string_view nothing) {
  std::string out;
  for (const ManualCommand& command : all) {
    for (const ManualOption& option : command.options) {
      if (option.choices.empty() || option.names.empty()) continue;
      out += fmt::format("    {}) {} ;;\n", option_patterns(command, [&](const auto& one) { return &one == &option; }),
                         fmt::format(fmt::runtime(words_are), join(option.choices, " ")));
    }
    std::string of_files = option_patterns(command, [](const auto& one) { return one.is_path(); });
    if (!of_files.empty()) out += fmt::format("    {}) {} ;;\n", of_files, files);
    std::string of_others = option_patterns(
        command, [](const auto& one) { return !one.value.empty() && !one.is_path() && one.choices.empty(); });
    if (!of_others.empty()) out += fmt::format("    {}) {} ;;\n", of_others, nothing);
  }
  return out;
}

}  // namespace

std::string bash_completion(const std::vector<ManualCommand>& all) {
  std::string out =
      "# Completion of pgdba for bash.\n_pgdba() {\n  local at=pgdba i list=\n  COMPREPLY=()\n"
      "  for ((i = 1; i < COMP_CWORD; i++)); do\n    case \"$at ${COMP_WORDS[i]}\" in\n      " +
      path_patterns(all) +
      ") at=\"$at ${COMP_WORDS[i]}\" ;;\n    esac\n  done\n  case \"$at:${COMP_WORDS[COMP_CWORD - 1]}\" in\n";
  constexpr std::string_view kFiles = "compopt -o default; return";
  out += value_cases(all, "COMPREPLY=($(compgen -W '{}' -- \"$2\")); return", kFiles, "return");
  out += "  esac\n  case $at in\n";
  for (const ManualCommand& command : all) {
    std::vector<std::string> list;
    for (const auto& [word, about] : offered(command, all)) list.push_back(word);
    out += fmt::format("    {}) list='{}'{} ;;\n", in_quotes(command.path), join(list, " "),
                       takes_path(command) ? "; compopt -o default" : "");
  }
  return out + "  esac\n  COMPREPLY=($(compgen -W \"$list\" -- \"$2\"))\n}\ncomplete -F _pgdba pgdba\n";
}

std::string zsh_completion(const std::vector<ManualCommand>& all) {
  std::string out =
      "#compdef pgdba\n# Completion of pgdba for zsh.\nlocal at=pgdba i\nlocal -a list\nfor ((i = 2; i < CURRENT; "
      "i++)); do\n"
      "  case \"$at $words[i]\" in\n    " +
      path_patterns(all) +
      ") at=\"$at $words[i]\" ;;\n  esac\ndone\n"
      "case \"$at:$words[CURRENT-1]\" in\n";
  out += value_cases(all, "compadd -- {}; return", "_files; return", "return 1");
  out += "esac\ncase $at in\n";
  for (const ManualCommand& command : all) {
    out += fmt::format("  {}) list=(\n", in_quotes(command.path));
    for (const auto& [word, about] : offered(command, all)) {
      std::string text = word + ":";
      for (char c : about) text += c == ':' ? std::string("\\:") : std::string(1, c);
      out += "    " + in_quotes(text) + "\n";
    }
    out += fmt::format("    ){} ;;\n", takes_path(command) ? "; _files" : "");
  }
  return out + "esac\n_describe pgdba list\n";
}

std::string fish_completion(const std::vector<ManualCommand>& all) {
  std::string out =
      "# Completion of pgdba for fish.\nfunction __pgdba_at\n  set -l at pgdba\n  for word in (commandline -opc)\n"
      "    switch \"$at $word\"\n      case ";
  std::string known = path_patterns(all);
  for (char& c : known) c = c == '|' ? ' ' : c;
  out +=
      known + "\n        set at \"$at $word\"\n    end\n  end\n  test \"$at\" = \"$argv\"\nend\ncomplete -c pgdba -f\n";
  for (const ManualCommand& command : all) {
    const std::string begin = fmt::format("complete -c pgdba -n \"__pgdba_at {}\"", command.path);
    for (const std::string& name : command.commands) {
      const ManualCommand* one = command_at(all, command.path + " " + name);
      out += fmt::format("{} -a {} -d {}\n", begin, name, in_quotes(one ? first_line(one->about) : ""));
    }
    for (const ManualOption& option : command.options) {
      std::string line = begin;
      for (const std::string& name : option.names)
        line += name.starts_with("--") ? " -l " + name.substr(2) : " -s " + name.substr(1);
      // -x: a value, and no file.
      if (!option.names.empty() && !option.value.empty()) line += option.is_path() ? " -r" : " -x";
      if (option.is_path()) line += " -F";
      if (!option.choices.empty()) line += " -a " + in_quotes(join(option.choices, " "));
      if (line != begin) out += line + " -d " + in_quotes(option.about) + "\n";
    }
  }
  return out;
}

}  // namespace pgdba::cli
