// What a person sees. stdout carries data and nothing else, stderr progress, questions and errors. Colour only on a
// terminal (and never by itself: each coloured word says the same without it), off by NO_COLOR or --color never.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/human.h"
#include "cli/hints.h"
#include "deploy/needs_root.h"
#include "deploy/deployment.h"
#include "wire/json_value.h"

namespace pgdba::cli {

using client::Target;
using deploy::Deployment;
using wire::MemberSight;
using wire::Sight;

enum class Format { table, json, yaml, tsv };
enum class Colour { automatic, always, never };
enum class Tint { none, good, warn, bad, dim, bold };

struct TerminalOptions {
  Format format = Format::table;
  Colour colour = Colour::automatic;
  bool yes = false;      // every question is answered with yes
  bool dry_run = false;  // say what would be done, do nothing
};

class Terminal final : public deploy::Progress {
 public:
  explicit Terminal(TerminalOptions options, ClusterOptions commands = {});

  // Messages pass through qualify(); the caller of data() or show() applies it to the texts that suggest commands.
  void select(const deploy::Selection& selection, bool needs_root = false) { hints_.select(selection, needs_root); }
  [[nodiscard]] std::string qualify(std::string_view text) const { return hints_.qualify(text); }

  [[nodiscard]] const TerminalOptions& options() const { return options_; }
  [[nodiscard]] bool table() const { return options_.format == Format::table; }
  [[nodiscard]] bool structured() const { return options_.format == Format::json || options_.format == Format::yaml; }

  void data(std::string_view text) const;         // stdout, as it is; the plan of a dry run as JSON or YAML where those are asked for
  void show(const wire::JsonValue& value) const;  // stdout, as JSON or YAML; not for table and tsv
  // The end of a command that has shown nothing, for a program that asked for JSON or YAML.
  void begin() { shown_ = false; }
  void outcome(const std::optional<Failure>& failure) const;

  void say(std::string_view line) const override;
  void warn(std::string_view line) const override;
  void failure(const Failure& failure) const override;
  void phase(std::string_view line) override;
  void restart_clock() override;
  [[nodiscard]] double elapsed_seconds() const override;
  [[nodiscard]] bool interactive() const override;
  Outcome<void> confirm(const std::string& question) const override;
  [[nodiscard]] std::optional<std::string> ask(const std::string& question, bool hidden = false) const override;
  void assume_yes() override { options_.yes = true; }
  [[nodiscard]] bool dry_run() const override { return options_.dry_run; }
  void plan(std::string_view text) const override { data(qualify(text)); }

  [[nodiscard]] std::string tint(Tint tint, std::string_view text, bool on_stderr = false) const;
  [[nodiscard]] bool colour_out() const { return colour_out_; }
  [[nodiscard]] bool tty_out() const { return tty_out_; }
  [[nodiscard]] int width() const;  // of stdout, 0: unknown or not a terminal

 private:
  TerminalOptions options_;
  HintQualifier hints_;
  bool tty_out_ = false;
  bool colour_out_ = false;
  bool colour_err_ = false;
  mutable bool shown_ = false;  // something went to stdout
  std::chrono::steady_clock::time_point began_;
};

struct CommandContext : deploy::Context {
  CommandContext(Terminal& output, client::Registry clusters) : deploy::Context{output, std::move(clusters), {}}, terminal(output) {
    on_select = [this, &output](const deploy::Selection& selection) {
      output.select(selection, deploy::needs_root(registry, selection.target.name));
    };
  }
  Terminal& terminal;
};

// Columns aligned by their widest cell. A cell's tint does not count for its width.
class Table {
 public:
  struct Cell {
    std::string text;
    Tint tint = Tint::none;
    bool right = false;
  };
  explicit Table(std::vector<std::string> header) : header_(std::move(header)) {}
  void row(std::vector<Cell> cells) { rows_.push_back(std::move(cells)); }
  [[nodiscard]] std::string render(const Terminal& terminal) const;
  [[nodiscard]] std::string tsv() const;  // one header line; tabs, newlines and backslashes in cells are escaped

 private:
  std::vector<std::string> header_;
  std::vector<std::vector<Cell>> rows_;
};

// `text` with each command "pgdba …" written so that it can be typed here: where the shell would not find this program, or
// another one, by its name, as the caller called it ("bin/pgdba status").
std::string to_type(std::string_view text);

}  // namespace pgdba::cli
