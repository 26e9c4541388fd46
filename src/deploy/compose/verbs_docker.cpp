// The verbs on containers: `docker compose stop|start|kill|pause|unpause SERVICE`, and what Docker says of it afterwards.
#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "base/text.h"
#include "deploy/compose/compose_deployment.h"
#include "deploy/compose/containers.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

class Containers : public ServiceControl {
 public:
  Containers(const ComposeDeployment& deployment, os::FileLock lock, double timeout_s)
      : cluster_(deployment.cluster()), names_(deployment.services()), lock_(std::move(lock)), timeout_s_(timeout_s), flag_(deployment.target().flag()) {}

  // Once before anything is asked, and after each change.
  Outcome<void> look() {
    auto found = containers_of(cluster_.compose->project);
    if (!found) return std::unexpected(docker_failure(found.error()));
    containers_ = std::move(*found);
    return {};
  }

  [[nodiscard]] std::vector<std::string> names() const override { return names_; }
  [[nodiscard]] bool is_down(const std::string& name) const override { return !is(name, {"running", "paused"}); }
  [[nodiscard]] bool is_frozen(const std::string& name) const override { return is(name, {"paused"}); }
  [[nodiscard]] Outcome<std::string> resolve(const std::string& name) const override {
    if (name != "etcd-leader") return name == kPooler ? cluster_.compose->pooler : name;
    std::vector<std::string> members;
    for (const auto& member : cluster_.etcd) members.push_back(member.name);
    if (std::string leader = etcd_leader_of(containers_, members); !leader.empty()) return leader;
    return give_up(Exit::failed, "etcd has no leader now", "pgdba status" + flag_);
  }
  [[nodiscard]] double ttl_s() const override { return cluster_.compose->ttl_s; }
  Outcome<std::string> act(Verb verb, const std::string& name) override;

 private:
  [[nodiscard]] bool is(const std::string& name, std::initializer_list<std::string_view> states) const {
    return std::ranges::any_of(containers_, [&](const Container& container) {
      return container.service == name && std::ranges::find(states, container.state) != states.end();
    });
  }

  const ClusterFile& cluster_;
  std::vector<std::string> names_;
  os::FileLock lock_;
  double timeout_s_;
  std::string flag_;
  std::vector<Container> containers_;
};

Outcome<std::string> Containers::act(Verb verb, const std::string& name) {
  if (std::ranges::none_of(containers_, [&](const Container& container) { return container.service == name; }))
    return give_up(Exit::failed, fmt::format("there is no container {}", name), "pgdba up" + flag_);
  const bool down = is_down(name), frozen = is_frozen(name);
  if (verb == Verb::start && !down && !frozen) return fmt::format("{} is already running", name);
  if ((verb == Verb::stop || verb == Verb::kill) && down)
    return fmt::format("{} was not running; it stays down until `pgdba start {}`", name, name);
  if ((verb == Verb::freeze || verb == Verb::thaw) && down) {
    return give_up(Exit::failed, fmt::format("cannot {} {}: it is not running", infinitive(verb), name),
                   fmt::format("pgdba start{} {}", flag_, name));
  }
  if ((verb == Verb::freeze && frozen) || (verb == Verb::thaw && !frozen))
    return fmt::format("{} {}", name, frozen ? "is already frozen" : "is not frozen");
  std::vector<std::string> command;
  switch (verb) {
    case Verb::stop: command = {"stop", "--timeout", fmt::format("{:.0f}", timeout_s_), name}; break;
    case Verb::start: command = {frozen ? "unpause" : "start", name}; break;
    case Verb::kill: command = {"kill", name}; break;
    case Verb::freeze: command = {"pause", name}; break;
    case Verb::thaw: command = {"unpause", name}; break;
  }
  DockerCall call = compose_call(cluster_.compose->folder, cluster_.compose->project, command);
  call.patience = from_seconds(timeout_s_ + 60);
  if (auto done = run_compose(call); !done) return std::unexpected(done.error());
  if (auto seen = look(); !seen) return std::unexpected(seen.error());
  bool as_wanted = verb == Verb::stop || verb == Verb::kill ? is_down(name) : is_frozen(name) == (verb == Verb::freeze) && !is_down(name);
  if (!as_wanted)
    return give_up(Exit::failed, fmt::format("the Docker command succeeded, but {} is not {}", name, past(verb)), "pgdba status" + flag_);
  return fmt::format("{} {}: its container", past(verb), name);
}

}  // namespace

Outcome<std::unique_ptr<ServiceControl>> ComposeDeployment::control(Context& context, Verb, double timeout_s) const {
  auto lock = lock_cluster(context.progress, cluster().root, 120s);
  if (!lock) return std::unexpected(lock.error());
  auto containers = std::make_unique<Containers>(*this, std::move(*lock), timeout_s);
  if (auto seen = containers->look(); !seen) return std::unexpected(seen.error());
  return containers;
}

}  // namespace pgdba::deploy
