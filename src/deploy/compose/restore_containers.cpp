// `pgdba restore` beside a cluster in containers: a second Compose project of the same images, with names, ports and
// volumes of its own. It begins empty, sees the first one's backups read-only, and is restored in place.
#include <fmt/format.h>

#include "deploy/compose/compose.h"
#include "deploy/compose/compose_deployment.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

using wire::JsonValue;

constexpr const char* kOriginDirectory = "/origin";  // in the new containers
// As in docker-compose.yml.
constexpr std::string_view kPeerNetwork = "etcd-peers";
constexpr std::string_view kPeerPrefix = "240.0.0.";

JsonValue::Object entries_of(const JsonValue& json) {
  return json.as_object() != nullptr ? *json.as_object() : JsonValue::Object();
}
JsonValue::List elements_of(const JsonValue& json) {
  return json.as_list() != nullptr ? *json.as_list() : JsonValue::List();
}

struct SecondProject {
  std::string name;
  std::string repo;
  int offset = 0;
  JsonValue first;  // as `docker compose config` has it
  JsonValue volumes = JsonValue::object();
  std::string repo_inside{};
  int nodes = 0;

  // Nothing that the original project writes to is shared: a host directory becomes a volume.
  JsonValue mounts_of(const std::string& service, const JsonValue& mounts) {
    JsonValue out = JsonValue::list();
    for (JsonValue mount : elements_of(mounts)) {
      const std::string target = mount.text("target"), source = mount.text("source");
      const bool is_volume = mount.text("type") == "volume";
      if ((repo + "/").starts_with(target + "/")) {
        if (is_volume)
          volumes.set("origin", JsonValue().set("external", true).set("name", first["volumes"][source]["name"]));
        out.add(JsonValue(mount)
                    .set("source", is_volume ? "origin" : source)
                    .set("target", kOriginDirectory)
                    .set("read_only", true));
        repo_inside = kOriginDirectory + repo.substr(target.size());
      }
      if (!source.empty() && (is_volume || !mount.boolean("read_only"))) {
        const std::string own = is_volume ? source : fmt::format("{}-{}", service, out.as_list()->size());
        volumes.set(own, JsonValue::object());
        mount = JsonValue().set("type", "volume").set("source", own).set("target", target);
      }
      out.add(std::move(mount));
    }
    return out;
  }

  // The ports that `pgdba up --port-offset` would take.
  JsonValue ports_of(const JsonValue& ports) {
    JsonValue out = JsonValue::list();
    const bool is_node = elements_of(ports).size() > 1;
    for (JsonValue port : elements_of(ports))
      out.add(port.set("published", std::to_string(port.integer("target") + offset + (is_node ? nodes : 0))));
    if (is_node) ++nodes;
    return out;
  }

  // Docker refuses networks that overlap, so each port offset has its own range for etcd's peer addresses.
  JsonValue with_own_peer_addresses(const JsonValue& json) const {
    JsonValue out = json.as_list() != nullptr ? JsonValue::list() : json;
    for (const JsonValue& element : elements_of(json)) out.add(with_own_peer_addresses(element));
    for (const auto& [key, value] : entries_of(json)) out.set(key, with_own_peer_addresses(value));
    std::string text = json.as_text() != nullptr ? *json.as_text() : "";
    const size_t at = text.find(kPeerPrefix);
    if (at == std::string::npos) return out;
    return text.replace(at, kPeerPrefix.size(), fmt::format("241.{}.{}.", offset / 256, offset % 256));
  }

  JsonValue file() {
    JsonValue services, networks;
    for (const auto& [service, given] : entries_of(first["services"])) {
      if (!given["profiles"].is_null()) continue;
      JsonValue copy;
      for (const auto& [key, value] : entries_of(given)) {
        if (key == "container_name" || key == "build" || value.is_null()) continue;
        copy.set(key, key == "ports" ? ports_of(value) : key == "volumes" ? mounts_of(service, value) : value);
      }
      services.set(service, given["networks"][kPeerNetwork].is_null() ? copy : with_own_peer_addresses(copy));
    }
    for (const auto& [network, given] : entries_of(first["networks"])) {
      JsonValue copy = JsonValue::object();
      for (const auto& [key, value] : entries_of(given))
        if (network == kPeerNetwork && key != "name") copy.set(key, with_own_peer_addresses(value));
      networks.set(network, std::move(copy));
    }
    return JsonValue()
        .set("name", name)
        .set("services", std::move(services))
        .set("networks", std::move(networks))
        .set("volumes", volumes);
  }
};

}  // namespace

Outcome<backup::Restored> ComposeDeployment::restore_as_new(Context& context, RestoreRequest request) const {
  UpOptions& start = request.cluster;
  start.nodes = static_cast<int>(cluster().nodes.size());
  if (auto placed = place_new_cluster(context, start); !placed) return std::unexpected(placed.error());
  if (!start.data_dir.empty())
    return give_up(Exit::usage, "--data-dir cannot be used with containers, which store their data in volumes");
  if (!start.pg_bin_dir.empty())
    return give_up(Exit::usage, "--pg-bin-dir cannot be used with containers, whose image has the programs");
  if (request.order.replay_tablespaces)
    return give_up(Exit::usage, "--replay-tablespaces cannot be used with containers, which have no place for them");
  const std::string directory = context.registry.docker_folder(start.name) + "/compose";
  auto config = ask_docker(compose_call(cluster().compose->folder, "", {"config", "--format", "json"}))
                    .and_then(wire::parse_json_value);
  if (!config) return std::unexpected(as_failure(config.error()));
  // Its name is new, so no volume of an earlier project is mistaken for an empty one.
  SecondProject project{"pgdba-" + backup::random_word(), request.repository.plan.repo, *start.port_offset,
                        std::move(*config)};
  const std::string what = fmt::format("{}, as the new cluster {} in containers", request.description, start.name);
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would restore {}\n", what));
    return backup::Restored();
  }
  context.progress.say("restoring " + what);
  auto written = os::make_private_folder(context.registry.docker_folder(start.name));
  if (written) written = os::make_private_folder(directory);
  if (written) written = os::write_atomic(directory + "/docker-compose.yml", wire::format_yaml_value(project.file()));
  if (written) written = os::write_atomic(env_file_path(directory), "# All values are set in docker-compose.yml.\n");
  if (!written) return std::unexpected(as_failure(written.error()));
  UpOptions containers;
  containers.name = start.name;
  containers.docker = true;
  containers.compose_dir = directory;
  containers.timeout_s = start.timeout_s;
  containers.on_ready = start.on_ready;
  if (auto running = up_docker(context, containers); !running) return std::unexpected(running.error());
  context.progress.phase(start.name + " is running but empty; restoring the backup");
  return request.restore_in_place(project.repo_inside.empty() ? project.repo : project.repo_inside);
}

}  // namespace pgdba::deploy
