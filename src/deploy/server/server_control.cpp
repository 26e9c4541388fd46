// Starts and stops the services of this server, with systemd or pgdba's supervisor.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/common/programs.h"
#include "deploy/server/etcd/etcd_check.h"
#include "deploy/server/server_deployment.h"
#include "deploy/server/setup/setup.h"
#include "deploy/wait.h"
#include "os/clock.h"

namespace pgdba::deploy {

namespace {

// A service with an invalid configuration exits sooner, and is then restarted.
constexpr Duration kStableRun = 1s;
constexpr int kMaxEarlyExits = 2;

class ServerServices : public ServiceControl {
 public:
  ServerServices(Context& context, const ServerDeployment& deployment, const NodeFile& node, os::Identity owner,
                 Verb verb, Duration timeout)
      : context_(context),
        deployment_(deployment),
        node_(node),
        owner_(std::move(owner)),
        verb_(verb),
        timeout_(timeout) {}

  // etcd starts first and stops last, because the agent needs it for the switchover.
  std::vector<std::string> names() const override {
    std::vector<std::string> out = deployment_.service_names();
    if (verb_ == Verb::stop) std::ranges::reverse(out);
    return out;
  }
  Outcome<std::string> resolve(const std::string& name) const override {
    if (name != "etcd-leader") return deployment_.resolve_service(name, infinitive(verb_));
    return give_up(Exit::refused, "only the etcd member of this server can be selected",
                   fmt::format("sudo pgdba {}{} etcd", infinitive(verb_), deployment_.target().flag()));
  }
  bool is_down(const std::string& name) const override { return main_pid(name).value_or(0) == 0; }
  bool is_frozen(const std::string&) const override { return false; }
  double ttl_s() const override { return 10; }

  std::string warning_for_stop(const std::vector<std::string>& names) const override {
    if (std::ranges::count(names, "etcd") == 0 || node_.servers.size() == 1) return {};
    const EtcdQuorum quorum = check_etcd_quorum(context_, node_, 1s);
    const auto self = std::ranges::find(quorum.members, node_.self.name, &EtcdQuorum::Member::name);
    if (quorum.failures_tolerated != 0 || self == quorum.members.end() || !self->voter || !self->healthy()) return {};
    return fmt::format(
        "etcd has no quorum without {}, so the cluster can stop accepting writes; to restore the quorum: sudo pgdba "
        "node start --cluster {}",
        node_.self.name, node_.cluster);
  }

  Outcome<std::string> act(Verb verb, const std::string& name) override {
    const bool start = verb == Verb::start;
    const int64_t earlier_pid = start ? main_pid(name).value_or(0) : 0;  // it may be about to exit
    const std::string logs = fmt::format("sudo pgdba logs{} {}", deployment_.target().flag(), name);
    const Wait wait(os::boot_now() + timeout_ + (start ? kStableRun : Duration()), 50ms);
    if (earlier_pid == 0) {
      if (auto done = request(verb, name); !done) return std::unexpected(as_failure(done.error(), logs));
    }
    int64_t last_pid = 0;
    BootTime changed_at;
    for (int exits = 0;;) {
      const auto pid = main_pid(name);
      if (!pid) return std::unexpected(as_failure(pid.error(), logs));
      if (*pid != last_pid) {
        if (last_pid != 0) ++exits;
        last_pid = *pid;
        changed_at = os::boot_now();
      }
      if (start && exits >= kMaxEarlyExits) return give_up(Exit::failed, name + " exits soon after each start", logs);
      if (start && *pid != 0 && os::boot_now() >= changed_at + kStableRun)
        return *pid == earlier_pid ? name + " is already running" : fmt::format("started {} (process {})", name, *pid);
      if (!start && *pid == 0) return "stopped " + name;
      if (!wait.more()) return give_up(Exit::timed_out, fmt::format("{} has not {} yet", name, past(verb)), logs);
    }
  }

 private:
  // 0: the service is not running.
  Result<int64_t> main_pid(const std::string& name) const {
    if (!has_systemd())
      return Supervised(node_.supervised()).running(deployment_.service_of(name)).value_or(os::ProcessId()).pid;
    const auto output = run_for_output(
        {"systemctl", "show", "--property=MainPID", "--value", deployment_.unit_of(name)}, kQuickProgram);
    if (!output) return std::unexpected(output.error());
    if (const auto pid = parse_int(trim(*output))) return *pid;
    return fail(Errc::invalid, "unexpected output of systemctl: " + *output);
  }

  // A unit stays enabled, so a stopped service starts again at boot.
  Result<void> request(Verb verb, const std::string& name) const {
    if (has_systemd())
      return run_for_output({"systemctl", infinitive(verb), "--no-block", deployment_.unit_of(name)})
          .transform([](const std::string&) {});
    const std::vector<std::string> service = {deployment_.service_of(name)};
    return verb == Verb::start ? start_services(node_, service, owner_)
                               : stop_services(node_, service, owner_, timeout_);
  }

  Context& context_;
  const ServerDeployment& deployment_;
  const NodeFile& node_;
  os::Identity owner_;
  Verb verb_;
  Duration timeout_;
};

}  // namespace

std::vector<std::string> ServerDeployment::service_names() const {
  std::vector<std::string> out;
  for (const Service& service : services(node_))
    out.push_back(service.name == "agent" ? node_.self.name : service.name);
  return out;
}

std::string ServerDeployment::unit_of(const std::string& name) const {
  return unit_name(node_, {service_of(name), {}, {}});
}

Outcome<std::string> ServerDeployment::resolve_service(const std::string& name, const char* command) const {
  if (name == "agent" || name == node_.self.name) return node_.self.name;
  if (std::ranges::count(node_.servers, name, &Server::name) == 0) return name;
  return give_up(Exit::refused,
                 fmt::format("`{}` works only on the services of this server, {}", command, node_.self.name),
                 fmt::format("sudo pgdba {0}{1} {2}   (on {2})", command, target().flag(), name));
}

Outcome<std::unique_ptr<ServiceControl>> ServerDeployment::control(Context& context, Verb verb,
                                                                   double timeout_s) const {
  if (verb != Verb::stop && verb != Verb::start)
    return give_up(
        Exit::refused,
        fmt::format("`{}` is for failure tests and works only on clusters created by `pgdba up`", infinitive(verb)),
        fmt::format("sudo pgdba {}{} {}", verb == Verb::thaw ? "start" : "stop", target().flag(), node_.self.name));
  if (::getuid() != 0)
    return give_up(Exit::refused, "only root can manage the services of this server", "the same command with sudo");
  const auto user = owner();
  if (!user) return std::unexpected(user.error());
  return std::make_unique<ServerServices>(context, *this, node_, *user, verb, from_seconds(timeout_s));
}

}  // namespace pgdba::deploy
