// The messages of the replica lease. Each crosses the network on its own, so it can be delayed or overtaken.
#include "shell.h"
#include "world.h"

namespace pgdba::sim {

std::function<void(bool)> Shell::report_once(const ha::Action& action, Duration timeout) {
  auto end = [this, action, reported = std::make_shared<bool>(false), sent_at = node_.now()](bool succeeded) {
    if (std::exchange(*reported, true)) return;
    report(action, ha::Completion::Outcome::done, [&](ha::Completion& completion) {
      completion.succeeded = succeeded;
      completion.sent_at = sent_at;
    });
  };
  run(timeout, [end] { end(false); });
  return end;
}

void Shell::call(Node& other, Process& process, std::function<bool()> handle, std::function<void(bool)> then) {
  if (world_.events.now() < std::max(node_.ignores_leader_until, other.ignores_leader_until)) return;
  const int from = world_.events.now() < node_.heartbeats_bypass_cuts_until ? world_.network.etcd() : node_.index;
  auto serve = [this, &other, from, handle = std::move(handle), then = std::move(then)] {
    world_.network.send(other.index, from,
                        [this, then, result = handle()] { node_.agent.run(life_, [then, result] { then(result); }); });
  };
  // A connection does not outlive the process that accepted it.
  world_.network.send(from, other.index, [&process, life = process.life(), serve = std::move(serve)] {
    if (process.alive()) process.run(life, serve);
  });
}

void Shell::send_heartbeat(const ha::Action& action, const model::Heartbeat& heartbeat) {
  Node& other = world_.node(world_.find(heartbeat.to));
  const auto handle = [&other, heartbeat] {
    if (!other.shell) return false;
    const bool granted = other.shell->core_->grant(heartbeat, other.now());
    if (granted) other.world.checkers.on_grant(other.world.find(heartbeat.leader));
    if (heartbeat.timeout == Duration{}) other.shell->poke();
    return granted;
  };
  call(other, other.agent, handle, report_once(action, std::max(heartbeat.timeout, model::kMinFailureTimeout)));
}

void Shell::ping(const ha::Action& action, const ha::PingLeader& ping) {
  Node& other = world_.node(world_.find(ping.name));
  const auto end = report_once(action, ping.timeout);
  const auto respond = [] { return true; };
  call(other, other.agent, respond, end);
  if (other.pg.postmaster()) call(other, other.pg.server, respond, end);
}

void Shell::probe_link(const ha::Action& action, const ha::ProbeLink& link) {
  const Node& other = world_.node(world_.find(link.name));
  const auto end = report_once(action, link.timeout);
  if (!world_.network.both_ways(node_.index, other.index)) return;
  const bool open = other.pg.postmaster() && !world_.network.rejected(node_.index, other.index);
  run(world_.network.latency() * 2, [end, open] { end(open); });
}

ha::Core::Status Shell::status() const {
  return core_->status(node_.now());
}

}  // namespace pgdba::sim
