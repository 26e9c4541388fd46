#include "wire/stored_password.h"

#include "wire/pg_md5.h"
#include "wire/scram.h"

namespace pgdba::wire {

bool password_matches(std::string_view stored, std::string_view user, const Secret& password) {
  if (is_md5_secret(stored)) return md5_secret(password.reveal(), user).value_or("") == stored;
  auto verifier = parse_scram_verifier(stored);
  if (!verifier) return false;
  auto keys = scram_keys(password.reveal(), verifier->challenge);
  return keys && scram_keys_match(*keys, *verifier);
}

}  // namespace pgdba::wire
