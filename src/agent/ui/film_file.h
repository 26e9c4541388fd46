// The film on this member's disk, beside the data directory, so that it is there after the agent was restarted.
#pragma once

#include <string>

#include "agent/ui/film.h"
#include "net/loop.h"
#include "pg/layout.h"

namespace pgdba::agent::ui {

void load_film(const pg::Layout& layout, Film& film);  // blocking; ignores an unreadable file
// On a helper thread: a disk that hangs must not hold up the lease. Nothing depends on whether it worked.
Task<void> save_film(net::Loop& loop, std::string path, std::string text);
std::string film_path(const pg::Layout& layout);

}  // namespace pgdba::agent::ui
