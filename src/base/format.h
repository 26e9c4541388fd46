// The number of the format in which pgdba keeps things, on disk and in etcd. The one place that owns it.
//
// The format number is stored in cluster.json and clusters.json ("schema_version"), beside each data directory
// (DATA.pgdba/format) and in etcd (pgdba/format); the default is 1. A higher number means that a newer pgdba wrote the
// data. A reader then fails before modifying anything, because it would lose fields that it does not know.
//
// A change is a new format when a program that knows only the number before would misread what is stored, or drop
// something that counts when it writes it back. Then raise kFormat, read every older format too, and raise what is
// stored only once no older program uses it: in etcd when every member runs the new one.
// A new file, key or optional field that an older program may ignore without harm is no new format. Neither may a
// field change its meaning or unit, nor a name be used again for something else: add a new one instead.
//
// The guardian's page has a number of its own (guardian/page.h): it lives for one postmaster, not on disk.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/error.h"

namespace pgdba {

inline constexpr int64_t kFormat = 1;

// `found`: the number that `where` has, 0 if it has none. conflict: it is newer than this program; the text says what
// to do.
Result<void> check_format(std::string_view where, int64_t found);
// The same for a text with nothing but the number ("1\n"); what is no number is refused, too.
Result<void> check_format_text(std::string_view where, std::string_view text);

}  // namespace pgdba
