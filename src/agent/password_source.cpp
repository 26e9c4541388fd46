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
  kind_ = conf::file_origin(text);
  if (deployment != nullptr && std::string_view(deployment) == "compose") kind_ = Kind::compose;
  if (kind_ != Kind::hand_written)
    pooler_file_ = (kind_ == Kind::up ? directory.parent_path() : directory) / "secrets/pooler";
}

Secret PasswordSource::pooler_password() const {
  std::string text = pooler_file_.empty() ? "" : os::read_data_file(pooler_file_).value_or("");
  if (text.ends_with('\n')) text.pop_back();
  return Secret(std::move(text));
}

std::string PasswordSource::advice(RolePurpose purpose, std::string_view role, std::string_view cluster) const {
  constexpr std::array<const char*, 4> kVariables = {"POSTGRES_PASSWORD", "REPLICATION_PASSWORD", "POSTGRES_PASSWORD",
                                                     "POOLER_PASSWORD"};
  constexpr std::array<const char*, 4> kSections = {"superuser", "replication", "rewind", "pooler"};
  const auto index = static_cast<size_t>(purpose);
  switch (kind_) {
    case Kind::up: return fmt::format("pgdba cluster set-password {} --name {}", role, cluster);
    case Kind::node:
      return fmt::format("on each of these servers, sudo pgdba cluster set-password {} --name {}", role, cluster);
    case Kind::compose:
      return fmt::format(
          "set {} in .env{}, then docker compose up -d --wait", kVariables.at(index),
          purpose == RolePurpose::replication ? " (if POOLER_PASSWORD is unset, set it to the old value)" : "");
    case Kind::hand_written: break;
  }
  return fmt::format(
      "set postgresql.authentication.{}.password in each member's configuration, then pgdba cluster reload",
      kSections.at(index));
}

}  // namespace pgdba::agent
