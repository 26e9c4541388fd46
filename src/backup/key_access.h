// Controls access to a repository's keys over the REST API.
//
// A caller that has authenticated to the API receives them. Where the API requires neither a password nor a client
// certificate, the caller must prove that it has the superuser's password, as every member does. The password itself is
// not sent.
#pragma once

#include <string>
#include <vector>

#include "backup/repository.h"

namespace pgdba::backup {

// `keys_name` is that of the plan. Empty if the password is.
std::string key_access_proof(const Secret& superuser_password, const std::string& keys_name);

// For a caller that has not authenticated. Without a valid proof, the result is empty if the repository can be read
// without keys, and Errc::denied otherwise.
Result<Keys> keys_for_caller(const Repository& repository, const std::vector<std::string>& proofs,
                             const Secret& superuser_password);

}  // namespace pgdba::backup
