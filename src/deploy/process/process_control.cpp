// Starts, stops and signals the processes of `pgdba up`.
#include <fmt/format.h>

#include "deploy/process/machine.h"
#include "deploy/process/process_deployment.h"

namespace pgdba::deploy {

namespace {

// Processes of this machine.
class Processes : public ServiceControl {
 public:
  Processes(Context& context, const ProcessDeployment& deployment, os::FileLock lock, double timeout_s)
      : context_(context),
        deployment_(deployment),
        machine_(deployment.cluster()),
        lock_(std::move(lock)),
        timeout_s_(timeout_s),
        flag_(deployment.target().flag()) {}

  [[nodiscard]] std::vector<std::string> names() const override { return machine_.names(); }
  [[nodiscard]] bool is_down(const std::string& name) const override { return !machine_.report(name).id; }
  [[nodiscard]] bool is_frozen(const std::string& name) const override { return machine_.report(name).frozen; }
  [[nodiscard]] Outcome<std::string> resolve(const std::string& name) const override {
    if (name != "etcd-leader") return name;
    Rest rest(context_.loop, deployment_.target().credentials, deployment_.target().tls);
    for (const auto timeout : {400ms, 5000ms}) {  // a slow response is not a missing leader
      const FullSight full = deployment_.status(rest, timeout);
      for (const EtcdSight& member : full.machine->etcd) {
        if (member.leader) return member.name;
      }
    }
    return give_up(Exit::failed, "etcd has no leader now", "pgdba status" + flag_);
  }
  [[nodiscard]] bool needs_start(const std::string& name) const override {
    return is_down(name) || machine_.report(name).want != Want::up;
  }
  [[nodiscard]] double ttl_s() const override { return machine_.cluster().profile == Profile::fast ? 3 : 10; }
  Outcome<std::string> act(Verb verb, const std::string& name) override;

 private:
  Outcome<std::string> start(const std::string& name);

  Context& context_;
  const ProcessDeployment& deployment_;
  Machine machine_;
  os::FileLock lock_;
  double timeout_s_;
  std::string flag_;
};

Outcome<std::string> Processes::start(const std::string& name) {
  auto report = machine_.report(name);
  if (report.id && report.want == Want::up) return fmt::format("{} is already running", name);
  machine_.supervised().forget_exits(name);
  if (auto done = machine_.want(name, Want::up); !done) return std::unexpected(as_failure(done.error()));
  if (auto supervisor = machine_.ensure_supervisor(deployment_.identity()); !supervisor)
    return std::unexpected(as_failure(supervisor.error()));
  auto id = machine_.wait_started(name, 15s);
  if (!id) return std::unexpected(as_failure(id.error(), "pgdba logs" + flag_ + " supervisor"));
  return fmt::format("started {} (process {})", name, id->pid);
}

Outcome<std::string> Processes::act(Verb verb, const std::string& name) {
  if (verb == Verb::start) return start(name);
  const bool wakes_or_freezes = verb == Verb::freeze || verb == Verb::thaw;
  if (wakes_or_freezes && is_down(name) && machine_.processes(name).empty()) {
    return give_up(Exit::failed, fmt::format("cannot {} {}: it is not running", infinitive(verb), name),
                   fmt::format("pgdba start{} {}", flag_, name));
  }
  Result<Reached> reached = fail(Errc::bug, "");
  switch (verb) {
    case Verb::stop: reached = machine_.stop(name, from_seconds(timeout_s_)); break;
    case Verb::kill: reached = machine_.kill(name); break;
    case Verb::freeze: reached = machine_.freeze(name); break;
    case Verb::thaw: reached = machine_.thaw(name); break;
    case Verb::start: break;
  }
  if (!reached) return std::unexpected(as_failure(reached.error()));
  if (reached->pids.empty()) return fmt::format("{} was not running; it stays down until `pgdba start {}`", name, name);
  std::string line = fmt::format("{} {}: {}", past(verb), name, describe(*reached));
  if (reached->killed) line += fmt::format(" (killed, because it did not stop within {:.0f} s)", timeout_s_);
  return line;
}

}  // namespace

Outcome<std::unique_ptr<ServiceControl>> ProcessDeployment::control(Context& context, Verb, double timeout_s) const {
  auto lock = lock_cluster(context.progress, cluster().root, 120s);
  if (!lock) return std::unexpected(lock.error());
  return std::make_unique<Processes>(context, *this, std::move(*lock), timeout_s);
}

}  // namespace pgdba::deploy
