#include "pooler/auth/rotating_logins.h"

#include "os/durable.h"
#include "os/files.h"
#include "wire/password_rotation.h"

namespace pgdba::pooler {

void RotatingLogins::load(const std::string& auth_file, const conf::FileProfile& profile) {
  *this = {};
  if (!profile.generated || auth_file.empty()) return;
  const std::string directory = os::folder_of(auth_file);
  state_file_ = fmt::format("{}/{}{}", directory, profile.secrets_dir, wire::kRotationFile);
  acknowledgement_file_ = directory + wire::kPoolerRotationFile;
  text_ = Secret(os::read_file(state_file_).value_or(""));
  const auto rotation = wire::parse_rotation(text_.reveal());
  if (!rotation) return;
  for (const auto& [name, change] : rotation->changes) {
    if (name != "superuser" && name != "pooler") continue;
    const auto verifier = wire::parse_scram_verifier(change.verifier.reveal());
    if (!verifier) return;
    const auto keys = wire::scram_keys(change.after.reveal(), verifier->challenge);
    if (!keys) return;
    roles_[change.role] = {change.before, pool::KnownKeys{verifier->challenge, *keys}};
  }
  step_ = rotation->step();
}

bool RotatingLogins::outdated() const {
  return !state_file_.empty() && os::read_file(state_file_).value_or(text_.reveal()) != text_.reveal();
}

void RotatingLogins::acknowledge() const {
  if (step_.empty() || os::read_file(acknowledgement_file_).value_or("") == step_) return;
  (void)os::write_atomic(acknowledgement_file_, step_, 0600, false);  // the command reports a missing acknowledgement
}

const pool::Credentials* RotatingLogins::find(const std::string& role) const {
  const auto found = roles_.find(role);
  return found != roles_.end() ? &found->second : nullptr;
}

}  // namespace pgdba::pooler
