#include "message_faults.h"

#include "world.h"

namespace pgdba::sim {

void MessageFaults::crash(int member) {
  Node& node = world_.node(member);
  if (!node.pg.postmaster()) return;
  switch (world_.pooled_random.below(3)) {
    case 0: return node.pg.crash_backend();
    case 1: return node.pg.kill_postmaster();
    default:
      node.power_off();
      world_.events.after(draw_skewed(world_.pooled_random, 200ms, 8s), [&node] { node.power_on(); });
  }
}

void MessageFaults::delay_standbys(int primary) {
  for (int i = 0; i < world_.plan.members; ++i) {
    Process& server = world_.node(i).pg.server;
    if (i == primary || !server.runs()) continue;
    server.freeze();
    world_.events.after(1500ms, [this, &server] { server.thaw(world_.events, 1ms); });
  }
}

MessageFault MessageFaults::at(int member, Boundary boundary) {
  const Time now = world_.events.now();
  if (world_.plan.recovery == pool::RecoveryMode::off || now < next_ || now > world_.plan.length - 2s)
    return MessageFault::none;
  Random& random = world_.pooled_random;
  const bool commits = boundary.before == Boundary::Before::replication;
  if (!random.chance(commits ? 0.1 : 0.015)) return MessageFault::none;
  // Without a pause, the next fault hits the recovery from this one.
  next_ = now + (random.chance(0.3) ? Duration(50ms) : draw(random, 1s, 6s));
  const MessageFault fault = random.chance(0.6)   ? MessageFault::crash
                             : random.chance(0.5) ? MessageFault::lost_backend
                                                  : MessageFault::lingering_backend;
  world_.note("fault: {} of {} at message {}", fault == MessageFault::crash ? "crash" : "broken connection",
              world_.name(member), boundary.type);
  if (commits && random.chance(0.5)) delay_standbys(member);
  if (fault != MessageFault::crash) return fault;
  crashed_at_.insert(boundary);
  world_.events.after(Duration{}, [this, member] { crash(member); });
  return fault;
}

}  // namespace pgdba::sim
