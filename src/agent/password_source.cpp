#include "agent/password_source.h"

#include <fmt/format.h>

#include <array>
#include <cstdlib>
#include <filesystem>

#include "os/durable.h"

namespace pgdba::agent {

PasswordSource::PasswordSource(const std::string& settings_file) {
  std::error_code ignored;
  const std::filesystem::path directory = std::filesystem::absolute(settings_file, ignored).parent_path();
  const std::string text = os::read_data_file(settings_file).value_or("");
  const char* deployment = std::getenv("PGDBA_DEPLOYMENT");
  profile_ = conf::file_profile(text, deployment != nullptr ? deployment : "");
  if (profile_.generated) secrets_dir_ = (directory / profile_.secrets_dir).lexically_normal();
}

Result<wire::PasswordRotation> PasswordSource::rotation() const {
  if (!generated()) return wire::PasswordRotation();
  return os::read_data_file(secrets_dir_ + wire::kRotationFile).and_then(wire::parse_rotation);
}

Secret PasswordSource::password(const std::string& name) const {
  std::string text = generated() ? os::read_data_file(secrets_dir_ + "/" + name).value_or("") : "";
  if (text.ends_with('\n')) text.pop_back();
  return Secret(std::move(text));
}

std::string PasswordSource::advice(RolePurpose purpose, std::string_view role, std::string_view cluster) const {
  constexpr std::array<const char*, 4> kVariables = {"POSTGRES_PASSWORD", "REPLICATION_PASSWORD", "POSTGRES_PASSWORD",
                                                     "POOLER_PASSWORD"};
  constexpr std::array<const char*, 4> kSections = {"superuser", "replication", "rewind", "pooler"};
  const auto index = static_cast<size_t>(purpose);
  const char* note =
      purpose == RolePurpose::replication ? " (if POOLER_PASSWORD is unset, set it to the old value)" : "";
  return fmt::format(fmt::runtime(profile_.password_advice), fmt::arg("role", role), fmt::arg("cluster", cluster),
                     fmt::arg("section", kSections.at(index)), fmt::arg("variable", kVariables.at(index)),
                     fmt::arg("note", note));
}

}  // namespace pgdba::agent
