#include "deploy/common/rotation_files.h"

#include "base/text.h"
#include "os/files.h"

namespace pgdba::deploy {

Result<wire::PasswordRotation> read_rotation(const std::string& directory) {
  const std::string path = directory + wire::kRotationFile;
  const auto text = os::read_file(path);
  if (!text && text.error().code == Errc::not_found) return wire::PasswordRotation();
  if (!text) return std::unexpected(text.error());
  return wire::parse_rotation(*text).transform_error([&](Error error) { return std::move(error).context(path); });
}

Result<wire::Passwords> read_passwords(const std::string& directory) {
  wire::Passwords out;
  for (const auto& secret : wire::kManagedSecrets) {
    const auto text = os::read_file(fmt::format("{}/{}", directory, secret.name));
    if (!text && text.error().code != Errc::not_found) return std::unexpected(text.error());
    if (text) out.emplace(secret.name, Secret(std::string(trim(*text))));
  }
  return out;
}

Result<void> expect_rotation_step(const std::string& directory, const std::string& step) {
  const auto stored = read_rotation(directory);
  if (!stored) return std::unexpected(stored.error());
  if (stored->step() != step) return fail(Errc::conflict, "another command is rotating the passwords");
  return {};
}

Result<void> store_rotation(const std::string& directory, const wire::PasswordRotation& rotation,
                            wire::Passwords passwords, const std::function<Result<void>()>& regenerate) {
  const auto stored = read_passwords(directory);
  if (!stored) return std::unexpected(stored.error());
  // The files may have been edited while the rotation was in progress, but PostgreSQL has the rotation's passwords.
  if (const auto previous = read_rotation(directory); previous && previous->id == rotation.id) {
    for (const auto& [name, change] : previous->changes) passwords.try_emplace(name, change.after);
  }
  for (const auto& [name, change] : rotation.changes)
    passwords[name] = rotation.phase == wire::RotationPhase::prepared ? change.before : change.after;
  for (const auto& [name, password] : passwords) {
    if (!stored->contains(name) || stored->at(name) == password) continue;
    if (auto done = os::write_atomic(directory + "/" + name, password.reveal() + "\n"); !done) return done;
  }
  if (auto done = regenerate(); !done) return done;
  return os::write_atomic(directory + wire::kRotationFile, wire::format_json_value(wire::rotation_to_json(rotation)));
}

}  // namespace pgdba::deploy
