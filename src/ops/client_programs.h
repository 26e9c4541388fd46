// PostgreSQL's client programs on this machine.
#pragma once

#include <optional>
#include <string>

namespace pgdba::ops {

// The cluster's user can choose the directory of its programs. Root therefore runs only a program that no other user
// can have replaced.
bool may_run(const std::string& program);

std::optional<int> client_major(const std::string& program);  // none: the program is missing or printed no version

}  // namespace pgdba::ops
