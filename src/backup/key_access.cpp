#include "backup/key_access.h"

#include <algorithm>

#include "wire/scram_tools.h"

namespace pgdba::backup {

namespace {

constexpr size_t kMostProofs = 4;  // so that one request cannot try a dictionary

bool equal_in_constant_time(const std::string& one, const std::string& other) {
  if (one.size() != other.size()) return false;
  int difference = 0;
  for (size_t i = 0; i < one.size(); ++i) difference |= one[i] ^ other[i];
  return difference == 0;
}

bool has_proof(const std::vector<std::string>& proofs, const std::string& expected) {
  if (expected.empty() || proofs.size() > kMostProofs) return false;
  return std::ranges::any_of(proofs, [&](const std::string& proof) { return equal_in_constant_time(proof, expected); });
}

}  // namespace

std::string key_access_proof(const Secret& superuser_password, const std::string& keys_name) {
  wire::ScramKey proof{};
  if (superuser_password.empty() ||
      !wire::scram::hmac(superuser_password.reveal(), "pgdba backup keys " + keys_name, proof))
    return {};
  return wire::scram::encode(proof);
}

Result<Keys> keys_for_caller(const Repository& repository, const std::vector<std::string>& proofs,
                             const Secret& superuser_password) {
  if (has_proof(proofs, key_access_proof(superuser_password, repository.plan.keys))) return repository.keys;
  if (!repository.plan.in_s3() && repository.keys.cipher.empty()) return Keys{};
  return fail(Errc::denied,
              "access to the backup keys was denied, because the REST API has no password: repeat the command with the "
              "superuser's password in PGPASSWORD");
}

}  // namespace pgdba::backup
