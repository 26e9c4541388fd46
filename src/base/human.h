// Human-readable quantities.
#pragma once

#include <cstdint>
#include <string>

namespace pgdba {

std::string human_bytes(uint64_t bytes);    // "0", "512 B", "1.5 MB"
std::string human_seconds(double seconds);  // "0.42 s", "3 min", "2 h", "5 d"

}  // namespace pgdba
