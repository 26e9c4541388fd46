// The text of a settings file as its author sees it, whatever program saved it.
//
// Windows editors write a byte-order mark or UTF-16, and text copied from a web page can contain non-ASCII spaces.
// PgBouncer treats the former as a syntax error and the latter as part of a host name.
#pragma once

#include <string>
#include <string_view>

namespace pgdba::conf {

// UTF-8 without a byte-order mark, its lines ended by \n or \r\n. Bytes that are no UTF-8 stay as they are.
std::string decode_text(std::string_view bytes);

// Also converts every space outside quotes to an ASCII space. A quoted string ends at the end of its line at the
// latest.
std::string decode_lines(std::string_view bytes, char quote);

}  // namespace pgdba::conf
