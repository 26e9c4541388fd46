// How a command ends: an exit code that scripts can act on, and for people what went wrong and which command to run
// next.
#pragma once

#include <expected>
#include <string>
#include <string_view>

#include "base/error.h"

namespace pgdba {

enum class Exit {
  done = 0,
  failed = 1,
  usage = 2,
  refused = 3,      // unsafe, or not confirmed: nothing was changed
  timed_out = 4,    // it was begun, its effect was not seen in time
  unreachable = 5,  // nobody answered
  partly = 6,       // some of it was done; the output says what
  drift = 7,        // `cluster diff` found differences
};

struct Failure {
  Exit exit = Exit::failed;
  std::string text;
  std::string next;  // a command to run next; may be empty when `text` has it
  std::string code = {};  // of model/problem_table.h, if it has one
};

template <class T>
using Outcome = std::expected<T, Failure>;

using Done = Outcome<Exit>;

inline std::unexpected<Failure> give_up(Exit exit, std::string text, std::string next = {}) {
  return std::unexpected(Failure{exit, std::move(text), std::move(next)});
}

// The exit code that fits what a lower folder reported.
inline Failure as_failure(const Error& error, std::string next = {}) {
  Exit exit = Exit::failed;
  switch (error.code) {
    case Errc::unavailable: exit = Exit::unreachable; break;
    case Errc::timeout: exit = Exit::timed_out; break;
    default: break;
  }
  return Failure{exit, error.text, std::move(next)};
}

}  // namespace pgdba
