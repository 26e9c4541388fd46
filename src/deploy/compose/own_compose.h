// The Compose project of an installed program is stored below PREFIX/share, read-only and shared by all users. Each
// user works with a copy that has its own .env file.
#pragma once

#include <string>

#include "client/registry.h"

namespace pgdba::deploy {

std::string installed_compose_folder();  // of this program; it need not exist

// Returns `directory` itself, unless it is the installed project or its copy. `up` refreshes the copy, because the
// program and its files may have been updated. With `look_only`, nothing is changed.
Outcome<std::string> own_compose_folder(const client::Registry& registry, const std::string& directory, bool look_only);

}  // namespace pgdba::deploy
