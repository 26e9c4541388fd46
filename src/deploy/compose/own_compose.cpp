#include "deploy/compose/own_compose.h"

#include <fmt/format.h>

#include <filesystem>

#include "os/files.h"

namespace pgdba::deploy {

namespace files = std::filesystem;

std::string installed_compose_folder() {
  std::string program = os::real_path("/proc/self/exe");
  return os::absolute(program.substr(0, program.rfind('/')) + "/../share/pgdba/deployments/docker");
}

Outcome<std::string> own_compose_folder(const client::Registry& registry, const std::string& directory,
                                        bool look_only) {
  const std::string installed = installed_compose_folder(), root = registry.compose_folder();
  std::string own = root + "/deployments/docker";
  if (!os::exists(installed) || (directory != installed && directory != own)) return directory;
  if (look_only) return os::exists(own) ? own : directory;
  for (const std::string& part : {root.substr(0, root.rfind('/')), root}) {
    if (auto made = os::make_private_folder(part); !made) return std::unexpected(as_failure(made.error()));
  }
  std::error_code error;
  files::create_directories(own, error);
  for (const std::string& name : os::list_folder(installed)) {
    const files::path source = files::path(installed) / name;
    // The volumes need the PostgreSQL version and the collations of their image, and a portable program runs in any.
    const bool keep = os::read_file(source).value_or("").find("\n# portable:") != std::string::npos;
    const auto mode = keep ? files::copy_options::skip_existing : files::copy_options::overwrite_existing;
    if (!error) files::copy(source, files::path(own) / name, mode | files::copy_options::recursive, error);
  }
  // The profile `monitoring` mounts it.
  if (!error)
    files::copy(installed + "/../monitoring", own + "/../monitoring",
                files::copy_options::overwrite_existing | files::copy_options::recursive, error);
  // Where the Dockerfile looks for a program that need not be compiled.
  if (!error) files::create_directories(root + "/build/image", error);
  if (!error)
    files::copy_file("/proc/self/exe", root + "/build/image/pgdba", files::copy_options::overwrite_existing, error);
  if (error) return give_up(Exit::failed, fmt::format("cannot copy {} to {}: {}", installed, own, error.message()));
  return own;
}

}  // namespace pgdba::deploy
