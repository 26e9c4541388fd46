#include "deploy/compose/containers.h"

namespace pgdba::deploy {

Failure docker_failure(const Error& error, std::string next) {
  if (error.code == Errc::not_found)
    next = "install Docker Engine 20.10 or later with the Compose plugin, or run without it: pgdba up";
  if (error.code == Errc::unavailable) next = "sudo systemctl start docker   (or set DOCKER_HOST to the address of a Docker engine)";
  if (error.code == Errc::denied)
    next = "sudo usermod -aG docker $USER   adds you to the docker group; log in again, then rerun the command";
  return as_failure(error, std::move(next));
}

Outcome<void> run_compose(const DockerCall& call) {
  auto answer = run_docker(call);
  if (!answer) return std::unexpected(docker_failure(answer.error()));
  if (answer->code != 0) return std::unexpected(docker_failure(docker_error(call, *answer)));
  return {};
}

}  // namespace pgdba::deploy
