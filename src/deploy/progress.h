// How an operation reports its progress and asks for confirmation, without depending on a terminal.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/outcome.h"

namespace pgdba::deploy {

class Progress {
 public:
  virtual ~Progress() = default;

  virtual void say(std::string_view line) const = 0;
  virtual void warn(std::string_view line) const = 0;
  virtual void failure(const Failure& failure) const = 0;
  // A completed step, with the time since the command started or since restart_clock().
  virtual void phase(std::string_view line) = 0;
  virtual void restart_clock() = 0;
  [[nodiscard]] virtual double elapsed_seconds() const = 0;

  // Without a user to prompt, confirm() refuses and ask() returns nullopt. Neither blocks.
  [[nodiscard]] virtual bool interactive() const = 0;
  virtual Outcome<void> confirm(const std::string& question) const = 0;
  [[nodiscard]] virtual std::optional<std::string> ask(const std::string& question, bool hidden = false) const = 0;
  virtual void assume_yes() = 0;  // for the remaining steps of a confirmed operation

  // In a dry run, an operation performs its checks, calls plan() and changes nothing.
  [[nodiscard]] virtual bool dry_run() const = 0;
  virtual void plan(std::string_view text) const = 0;
};

}  // namespace pgdba::deploy
