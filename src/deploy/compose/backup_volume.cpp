#include "deploy/compose/backup_volume.h"

#include "base/text.h"
#include "deploy/compose/compose.h"
#include "deploy/compose/docker.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

Result<std::string> find_backup_volume(const std::string& project) {
  return ask_docker({.arguments = {"volume", "ls", "--quiet", "--filter", "label=com.docker.compose.project=" + project,
                                   "--filter", "label=com.docker.compose.volume=backup"}})
      .transform([](const std::string& name) { return std::string(trim(name)); });
}

bool is_empty_volume(const ClusterFile& cluster, const std::string& volume) {
  const auto config =
      ask_docker(compose_call(cluster.compose->folder, cluster.compose->project, {"config", "--format", "json"}))
          .and_then(wire::parse_json_value);
  const std::string image = config ? (*config)["services"][cluster.nodes.front().name].text("image") : "";
  if (image.empty()) return false;
  const auto names = ask_docker({.arguments = {"run", "--rm", "--pull=never", "--network=none", "--entrypoint=ls",
                                               "--volume=" + volume + ":/backup:ro", image, "-A", "/backup"}});
  return names && trim(*names).empty();
}

}  // namespace pgdba::deploy
