// Character boundaries in the client encodings, which are named as PostgreSQL reports them.
//
// Invariant: any sequence of bytes is accepted, including one that ends within a character.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

namespace pgdba::pool {

size_t character_count(std::string_view text, std::string_view encoding);
// The text with '_' for all ASCII punctuation that is part of a multibyte character, as it can be in SJIS.
// nullopt: the result could have other tokens than PostgreSQL reads.
std::optional<std::string> mask_embedded_punctuation(std::string_view text, std::string_view encoding);

}  // namespace pgdba::pool
