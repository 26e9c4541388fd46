#include "deploy/common/up_wait.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "client/write_probe.h"
#include "deploy/common/etcd_tls.h"
#include "deploy/common/pooler_login.h"
#include "deploy/wait.h"
#include "wire/config_json.h"
#include "wire/strict_default.h"

namespace pgdba::deploy {

namespace {

constexpr Duration kPoll = 20ms;

// If a node refuses the stored password, the write goes through its socket.
Result<void> write_at_port(net::Loop& loop, const ClusterFile& cluster, uint16_t port, Duration patience) {
  net::PgTarget target = superuser_at(cluster, port);
  auto written = client::write_once(loop, target, patience);
  if (written || written.error().code != Errc::denied || cluster.compose) return written;
  for (const auto& node : cluster.nodes) {
    if (node.pg_port != port) continue;
    target.host = cluster.socket_dir(node.name);
    if (client::write_once(loop, target, patience)) return {};
  }
  return written;
}

}  // namespace

Waiting::Waiting(Context& context, const LocalDeployment& deployment, std::function<std::optional<Failure>()> hopeless, BootTime deadline)
    : context_(context),
      deployment_(deployment),
      hopeless_(std::move(hopeless)),
      rest_(context.loop, deployment.target().credentials, deployment.target().tls),
      deadline_(deadline) {}

Outcome<void> Waiting::peer(const ClusterFile::Etcd& member) {
  Rest plain(context_.loop, {}, etcd_tls_context(cluster()));  // no business of etcd's who we are to the agents
  std::string url = member.peer_url() + "/members";
  return until(member.name + " to respond to its peers", [&] {
    auto answer = plain.call({.url = url}, 300ms);
    return answer && answer->status == 200;
  });
}

Outcome<void> Waiting::etcd() {
  return until("three etcd members to elect a leader", [&] {
    look_closely();
    return full_.machine && std::ranges::all_of(full_.machine->etcd, &EtcdSight::healthy);
  });
}

Outcome<void> Waiting::first_node(const std::string& name) {
  return until(name + " to start", [&] {
    look_now();
    const MemberSight* member = full_.sight.find(name);
    if (member == nullptr || !member->status) return false;
    // During a major upgrade, it may need the other members before it can start.
    const bool upgrading = member->kept_back() || (member->status->pgdba && member->status->pgdba->situation_name == wire::kUpgrading);
    return upgrading || (member->status->state && *member->status->state != model::PgState::stopped);
  });
}

Outcome<void> Waiting::leader() {
  // The passwords of containers come from people. One that the database does not take keeps its own agent out, too, and time
  // does not mend it.
  std::string denied;
  BootTime next = context_.loop.after(2s);
  auto done = until("a leader", [&] {
    look_now();
    if ((full_.sight.leader && full_.sight.leader_answers) || !check_pause()) return true;
    if (!cluster().compose || context_.loop.now() < next) return false;
    next = context_.loop.after(1s);
    for (const auto& node : cluster().nodes) {
      auto written = write_at_port(context_.loop, cluster(), node.pg_port, 500ms);
      if (!written && written.error().code == Errc::denied) denied = written.error().text;
    }
    return !denied.empty();
  });
  if (!denied.empty()) return std::unexpected(wrong_password(denied));
  return done && !full_.sight.leader_answers ? check_pause() : done;
}

Outcome<void> Waiting::check_pause() const {
  std::vector<std::string> stopped;
  for (const MemberSight& member : full_.sight.members) {
    if (member.stays_stopped_in_pause()) stopped.push_back(member.name);
  }
  if (stopped.empty()) return {};
  return give_up(Exit::partly, "the cluster is paused, so the agent does not start PostgreSQL on " + join(stopped, ", "),
                 "pgdba cluster resume" + deployment_.target().flag());
}

Outcome<void> Waiting::write() {
  std::string why;
  bool denied = false;
  auto done = until("the leader to acknowledge a write", [&] {
    if (full_.sight.standby_cluster()) return true;
    const auto* node = full_.sight.leader ? cluster().find_node(*full_.sight.leader) : nullptr;
    auto patience = std::min<Duration>(deadline_ - context_.loop.now(), 5s);
    auto written = node ? write_at_port(context_.loop, cluster(), node->pg_port, patience)
                        : fail(Errc::unavailable, "no leader");
    if (!written) {
      why = written.error().text;
      look_now();
    }
    denied = !written && written.error().code == Errc::denied && cluster().compose;
    return written.has_value() || denied;
  });
  if (denied) return std::unexpected(wrong_password(why));
  if (!done) done.error().text += ": " + why;
  return done;
}

Outcome<void> Waiting::pooler() {
  const ClusterFile& cluster = deployment_.cluster();
  if (cluster.pooler_port == 0) return {};
  std::string why;
  bool outdated = false;  // a stored password; waiting does not help, and the status that follows has the command
  bool may_ask = cluster.compose.has_value();  // there the role got its password when the database was made
  auto done = until(full_.sight.standby_cluster() ? "the pooler to forward a read" : "the pooler to forward a write", [&] {
    const auto* node = full_.sight.leader ? cluster.find_node(*full_.sight.leader) : nullptr;
    auto patience = std::min<Duration>(deadline_ - context_.loop.now(), 5s);
    Result<void> step = fail(Errc::unavailable, "no leader");
    if (node && !may_ask) {
      step = read_pooler_secret(cluster).and_then(
          [&](const Secret& password) { return ensure_pooler_login(context_.loop, superuser_at(cluster, node->pg_port), password, patience); });
    }
    may_ask = may_ask || step.has_value();
    if (may_ask) {
      step = full_.sight.standby_cluster() ? client::read_once(context_.loop, superuser_at(cluster, cluster.pooler_port), patience)
                                           : write_at_port(context_.loop, cluster, cluster.pooler_port, patience);
    }
    if (!step) {
      why = step.error().text;
      look_now();
    }
    outdated = !step && !may_ask && why.find("password") != std::string::npos;
    return step.has_value() || outdated;
  });
  pooler_checked_ = !outdated;
  if (outdated) context_.progress.warn("the pooler could not be checked: " + why);
  if (!done) done.error().text += ": " + why;
  return done;
}

Outcome<void> Waiting::replicas() {
  const auto done = until("every other node to stream", [&] {
    look_now();
    if (!check_pause()) return true;
    const Sight& sight = full_.sight;
    return sight.leader_answers && sight.members.size() >= cluster().nodes.size() &&
           std::ranges::all_of(sight.members, [&](const MemberSight& member) {
             return sight.leader == member.name || member.replicates() || member.kept_back();
           });
  });
  return done ? check_pause() : done;
}

Outcome<void> Waiting::synchronous() {
  return until("the replicas to become synchronous", [&] {
    look_now();
    const Sight& sight = full_.sight;
    if (sight.standby_cluster()) return true;
    auto answer = rest_.call({.url = client::best_endpoint(sight) + "/config", .login = true}, 1s);
    auto config = answer && answer->status == 200 ? wire::parse_dynamic_config(answer->body) : fail(Errc::unavailable, "");
    if (!config) return false;
    const model::SyncMode mode = config->config.synchronous_mode;
    auto in_set = std::ranges::count_if(sight.members, [](const MemberSight& member) {
      return member.sync_state == "quorum" || member.sync_state == "sync";
    });
    const auto is_exempt = [&](const MemberSight& member) {
      return member.kept_back() || (sight.leader != member.name && member.status && !sight.may_be_synchronous(member));
    };
    auto others = static_cast<std::ptrdiff_t>(sight.members.size()) - 1 - std::ranges::count_if(sight.members, is_exempt);
    if (others <= 0 || mode == model::SyncMode::off) return true;
    const MemberSight* leader = sight.leader_sight();
    const bool becomes_strict = others >= 2 && leader != nullptr && leader->status && leader->status->pgdba && !sight.pause;
    if (becomes_strict && wire::parse_strict_default(answer->body).pending) return false;
    return mode == model::SyncMode::quorum ? in_set == others : in_set > 0;
  });
}

void Waiting::settle() {
  // An engine from version 25 on asks a container that is starting each five seconds, whatever its interval.
  const Wait wait(context_.loop.after(cluster().compose ? 7s : 1s), kPoll);
  do look_closely();
  while (!full_.sight.healthy() && wait.more());
}

Failure Waiting::wrong_password(const std::string& why) const {
  return {Exit::failed, "PostgreSQL rejected POSTGRES_PASSWORD from .env: " + why,
          fmt::format("set the current database password in {}/.env, then: pgdba up{}", cluster().compose->folder, deployment_.target().flag())};
}

Outcome<void> Waiting::until(const std::string& what, const std::function<bool()>& holds) {
  const Wait wait(deadline_, kPoll, 250ms);
  while (!holds()) {
    if (auto broken = hopeless_(); broken) return std::unexpected(*broken);
    if (!wait.more()) {
      std::string seen = full_.sight.problems().empty() ? "" : " Last status: " + join(full_.sight.problems(), "; ") + ".";
      return give_up(Exit::timed_out,
                     fmt::format("timed out waiting for {}.{} The started processes keep running", what, seen),
                     fmt::format("pgdba status{0}   pgdba logs{0}", deployment_.target().flag()));
    }
  }
  return {};
}

Outcome<void> wait_serving(Progress& progress, Waiting& waiting, const ClusterFile& cluster) {
  if (auto done = waiting.leader(); !done) return done;
  const bool standby = waiting.full().sight.standby_cluster();
  progress.phase(fmt::format("{} is the {}leader", *waiting.full().sight.leader, standby ? "standby " : ""));
  if (auto done = waiting.replicas(); !done) return done;
  size_t others = cluster.nodes.size() - 1;
  if (others > 0) progress.phase(fmt::format("{} replica{} streaming", others, others == 1 ? " is" : "s are"));
  if (auto done = waiting.synchronous(); !done) return done;
  // Docker asks its members only each two seconds.
  if (cluster.compose) {
    if (auto done = waiting.etcd(); !done) return done;
  }
  if (auto done = waiting.write(); !done) return done;
  if (auto done = waiting.pooler(); !done) return done;
  if (waiting.pooler_checked()) progress.phase(standby ? "a read through the pooler succeeded: ready" : "a write through the pooler was acknowledged: ready");
  waiting.settle();
  return {};
}

}  // namespace pgdba::deploy
