// The Compose project of an installed program lies below PREFIX/share, read-only and for all users. Each user works
// with a copy, which has his .env.
#pragma once

#include <string>

#include "client/registry.h"

namespace pgdba::deploy {

std::string installed_compose_folder();  // of this program; it need not exist

// `folder` itself, unless it is the installed one or its copy. `up` renews the copy, for the program and its files may
// be newer now; `look_only` changes nothing.
Outcome<std::string> own_compose_folder(const client::Registry& registry, const std::string& folder, bool look_only);

}  // namespace pgdba::deploy
