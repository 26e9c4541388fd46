// Character boundaries in the client encodings, which are named as PostgreSQL reports them.
//
// Invariant: any sequence of bytes is accepted, including one that ends within a character.
#pragma once

#include <cstddef>
#include <string_view>

namespace pgdba::pool {

size_t character_count(std::string_view text, std::string_view encoding);

}  // namespace pgdba::pool
