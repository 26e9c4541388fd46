#include "agent/ui/live.h"

#include <utility>
#include <vector>

#include "agent/ui/picture.h"
#include "wire/rest_cluster.h"

namespace pgdba::agent::ui {

namespace {

constexpr Duration kEvery = 1s;
constexpr Duration kEtcdEvery = 4s;         // asking it costs each of its members a request
constexpr Duration kMemberTimeout = 900ms;  // with a member that is silent
constexpr Duration kLate = 50ms;            // then the loop has better things to do
constexpr Duration kRemembered = 1h;        // a member that is absent for longer is dropped

}  // namespace

struct Live::State {
  State(net::Loop& l, rest::Node& n, const Film& f, Transactions::Target postgres)
      : loop(l), node(n), film(f), transactions(l, std::move(postgres)), drawn(l) {}

  struct Known {
    std::string api_url;
    BootTime last{};
  };

  net::Loop& loop;
  rest::Node& node;
  const Film& film;
  Transactions transactions;
  net::Event drawn;
  std::map<std::string, Known> known;
  std::vector<dcs::MemberHealth> etcd;
  BootTime etcd_at{};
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

Task<void> ask_member(Shared state, std::string api_url, std::optional<wire::NodeStatus>& into) {
  auto answer = co_await state->node.ask(std::move(api_url), state->loop.after(kMemberTimeout));
  if (answer) into = std::move(*answer);
}

// A server that starts or stops would only log a refusal.
Task<wire::JsonValue> own_count(Shared state) {
  if (state->node.status().state != model::PgState::running) co_return wire::JsonValue();
  co_return co_await state->transactions.read();
}

// Patroni answers something else, which has no count.
Task<void> ask_count(Shared state, const wire::AskedMember& member, wire::JsonValue& into) {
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

Task<void> ask_etcd(Shared state) {
  state->etcd_at = state->loop.now();
  state->etcd = co_await state->node.look_at_etcd();
}

std::vector<wire::MemberAnswers> questions_of(const Live::State& state) {
  std::vector<wire::MemberAnswers> out;
  for (const auto& [name, known] : state.known) {
    wire::MemberAnswers answer;
    answer.asked = {name, known.api_url};
    out.push_back(std::move(answer));
  }
  return out;
}

Task<void> draw(Shared state) {
  Drawing drawing(*state);
  co_await state->loop.sleep_until(state->at + kEvery);
  while (state->node.late() > kLate) co_await state->loop.sleep_for(kLate);
  rest::Node& node = state->node;
  std::vector<wire::MemberAnswers> answers = questions_of(*state);
  std::vector<Task<void>> questions;
  PictureInput in;
  for (wire::MemberAnswers& answer : answers) {
    questions.push_back(ask_count(state, answer.asked, in.transactions[answer.asked.name]));
    if (answer.asked.name == node.settings().name) {
      answer.status = node.status();
    } else if (!answer.asked.endpoint.empty()) {
      questions.push_back(ask_member(state, answer.asked.endpoint, answer.status));
    }
  }
  if (state->loop.now() > state->etcd_at + kEtcdEvery) questions.push_back(ask_etcd(state));
  co_await state->loop.all(std::move(questions));

  const model::ClusterView* cluster = node.cluster();
  std::vector<wire::AskedMember> expected;
  for (wire::MemberAnswers& answer : answers) {
    expected.push_back(answer.asked);
    if (cluster == nullptr || answer.asked.name != node.settings().name) continue;
    answer.report = wire::make_cluster_report(*cluster, node.settings().scope);
    if (cluster->history) answer.history = cluster->history->value;
  }
  const wire::Sight status = wire::compose_sight(expected, answers, node.wall());
  in.status = &status;
  in.cluster = cluster;
  in.stale = !node.cluster_fresh();
  in.etcd = state->etcd;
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

Live::Live(net::Loop& loop, rest::Node& node, const Film& film, Transactions::Target postgres)
    : state_(std::make_shared<State>(loop, node, film, std::move(postgres))) {}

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

void Live::note_members(const model::ClusterView& view) {
  const BootTime now = state_->loop.now();
  state_->transactions.close_if_unused();  // the leader's beat changes the view all the time
  for (const auto& [name, member] : view.members) state_->known[name] = {member.value.api_url, now};
  std::erase_if(state_->known, [&](const auto& entry) { return now > entry.second.last + kRemembered; });
}

}  // namespace pgdba::agent::ui
