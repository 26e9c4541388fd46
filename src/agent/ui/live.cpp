#include "agent/ui/live.h"

#include <utility>
#include <vector>

#include "agent/ui/picture.h"

namespace pgdba::agent::ui {

namespace {

constexpr Duration kEvery = 1s;
constexpr Duration kMemberTimeout = 900ms;  // with a member that is silent

}  // namespace

struct Live::State {
  State(net::Loop& l, rest::Node& n, HealthMonitor& h, const Film& f, Transactions::Target postgres)
      : loop(l), node(n), health(h), film(f), transactions(l, std::move(postgres)), drawn(l) {}

  net::Loop& loop;
  rest::Node& node;
  HealthMonitor& health;
  const Film& film;
  Transactions transactions;
  net::Event drawn;
  std::string event;  // the newest picture, as it is sent
  uint64_t number = 0;
  BootTime at{};
  bool drawing = false;
  int listeners = 0;
};

namespace {

using Shared = std::shared_ptr<Live::State>;

struct Listener {
  explicit Listener(Shared s) : state(std::move(s)) {
    ++state->listeners;
    // An outdated snapshot is not sent.
    if (state->loop.now() > state->at + 2 * kEvery) seen = state->number;
  }
  ~Listener() { --state->listeners; }
  Listener(const Listener&) = delete;
  Listener& operator=(const Listener&) = delete;
  Shared state;
  uint64_t seen = 0;
};

struct Drawing {
  explicit Drawing(Live::State& s) : state(s) { state.drawing = true; }
  ~Drawing() { state.drawing = false; }
  Drawing(const Drawing&) = delete;
  Drawing& operator=(const Drawing&) = delete;
  Live::State& state;
};

// A server that starts or stops would only log a refusal.
Task<wire::JsonValue> own_count(Shared state) {
  if (state->node.status().state != model::PgState::running) co_return wire::JsonValue();
  co_return co_await state->transactions.read();
}

// Patroni answers something else, which has no count.
Task<void> ask_count(Shared state, const wire::MemberSight& member, wire::JsonValue& into) {
  if (member.name == state->node.settings().name) {
    into = co_await own_count(state);
    co_return;
  }
  net::Request request;
  request.target = "/ui/transactions";
  auto answer = co_await state->node.pass_on(member.endpoint, std::move(request), state->loop.after(kMemberTimeout));
  if (!answer) co_return;
  if (auto told = wire::parse_json_value(answer->body); told && (*told)["count"].as_integer()) into = std::move(*told);
}

Task<void> draw(Shared state) {
  Drawing drawing(*state);
  co_await state->loop.sleep_until(state->at + kEvery);
  rest::Node& node = state->node;
  const wire::Sight status = co_await state->health.poll();
  PictureInput in;
  std::vector<Task<void>> requests;
  for (const wire::MemberSight& member : status.members) {
    if (member.status) requests.push_back(ask_count(state, member, in.transactions[member.name]));
  }
  co_await state->loop.all(std::move(requests));
  in.status = &status;
  in.cluster = node.cluster();
  in.stale = status.outdated;
  in.etcd = state->health.etcd();
  in.member = node.settings().name;
  in.login = !node.settings().restapi.username.empty();
  in.films = state->film.edition();
  in.now = node.wall();
  state->event = "data: " + picture(in) + "\n\n";
  ++state->number;
  state->at = state->loop.now();
  state->drawn.notify();
}

Task<std::string> next_event(std::shared_ptr<Listener> listener) {
  Shared state = listener->state;
  while (listener->seen == state->number) {
    if (!state->drawing) {
      co_await draw(state);
    } else {
      co_await state->drawn.wait_for(kEvery);
    }
  }
  listener->seen = state->number;
  co_return state->event;
}

}  // namespace

Live::Live(net::Loop& loop, rest::Node& node, HealthMonitor& health, const Film& film, Transactions::Target postgres)
    : state_(std::make_shared<State>(loop, node, health, film, std::move(postgres))) {}

Task<wire::JsonValue> Live::transactions() {
  return own_count(state_);
}

std::optional<net::HttpStream> Live::listen() {
  if (state_->listeners >= kMostListeners) return std::nullopt;
  net::HttpStream stream;
  stream.headers = {{"Content-Type", "text/event-stream"}, {"Cache-Control", "no-store"}, {"X-Accel-Buffering", "no"}};
  stream.next = [listener = std::make_shared<Listener>(state_)] { return next_event(listener); };
  return stream;
}

void Live::close_unused_connection() {
  state_->transactions.close_if_unused();
}

}  // namespace pgdba::agent::ui
