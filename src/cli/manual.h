// Generates the man pages and the completions for bash, zsh and fish from the parser's commands and from the help texts
// of `agent` and `pooler`. tools/package calls it through the hidden command `pgdba manual DIR`.
#pragma once

#include <string>
#include <vector>

#include "cli/arguments.h"

namespace pgdba::cli {

struct ManualOption {
  std::vector<std::string> names;  // "-o", "--output"; none: an argument by its place
  std::string value;               // "FORMAT"; empty: takes none
  std::string about;
  std::vector<std::string> choices;  // of its value or of the argument
  [[nodiscard]] bool is_path() const { return value == "FILE" || value == "DIR"; }
};

struct ManualCommand {
  std::string path;  // "pgdba cluster status"
  std::string about;
  std::string notes;  // examples and other text at the end of --help
  std::string help;   // of programs with a parser of their own: all that --help prints
  std::vector<ManualOption> options;
  std::vector<std::string> commands;  // names of those below it
};

// The words that a description lists: "table, json, yaml or tsv".
std::vector<std::string> listed_words(std::string_view about);
// A command comes before those below it.
std::vector<ManualCommand> describe(const CLI::App& app);

std::string man_page(const ManualCommand& command, const std::vector<ManualCommand>& all);
std::string bash_completion(const std::vector<ManualCommand>& all);
std::string zsh_completion(const std::vector<ManualCommand>& all);
std::string fish_completion(const std::vector<ManualCommand>& all);

void add_manual(CLI::App& app, Parsed& parsed);

}  // namespace pgdba::cli
