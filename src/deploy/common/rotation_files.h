// The state of a password rotation in a secrets directory.
//
// Invariant: the state is written last, so a host that was interrupted repeats the whole step.
#pragma once

#include <functional>

#include "wire/password_rotation.h"

namespace pgdba::deploy {

Result<wire::PasswordRotation> read_rotation(const std::string& directory);  // generation 0 if there is no file
Result<wire::Passwords> read_passwords(const std::string& directory);        // those that this host stores
Result<void> expect_rotation_step(const std::string& directory, const std::string& step);

// Stores `passwords` and those of the rotation's phase, but only the kinds that this host already has. `regenerate`
// writes the files that contain them.
Result<void> store_rotation(const std::string& directory, const wire::PasswordRotation& rotation,
                            wire::Passwords passwords, const std::function<Result<void>()>& regenerate);

}  // namespace pgdba::deploy
