#include "pool/servers/observers.h"

#include <utility>

#include "wire/pg_build.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

void read_observer_response(Server& observer, const wire::Message& message) {
  constexpr size_t kValueLength = 4;
  Observer& state = *observer.observer;
  if (message.type == wire::backend::error_response) {
    observer.close(wire::parse_error_response(message.body).value_or(wire::ErrorFields{}).message);
  } else if (message.type == wire::backend::function_call_response && message.body.size() >= kValueLength) {
    state.rows.push_back({std::string(message.body.substr(kValueLength))});
  } else if (message.type == wire::backend::data_row) {
    std::vector<std::string>& row = state.rows.emplace_back();
    for (const wire::Value& value : wire::parse_data_row(message.body).value_or(std::vector<wire::Value>{}))
      row.emplace_back(value.value_or(""));
  } else if (message.type == wire::backend::ready_for_query) {
    if (!std::exchange(state.running, false)) return observer.close("server sent an unexpected message");
    state.answered_at = observer.context->now;
    state.owner->answered(observer);
  }
}

}  // namespace

Observers::~Observers() {
  servers_.clear_and_dispose([](Server* observer) { delete observer; });
}

Server& Observers::open(Pool& pool, const std::string& member, ObserverOwner& owner, bool of_leader) {
  Server& observer = use<Connector>().add_server(pool);
  observer.beyond_limits = true;
  observer.observer = std::make_unique<Observer>();
  observer.observer->owner = &owner;
  observer.observer->of_leader = of_leader;
  observer.member = member;
  host_.connect(observer);
  return observer;
}

void Observers::ask(Server& observer, std::string_view request) {
  Observer& state = *observer.observer;
  state.running = true;
  state.asked_at = observer.context->now;
  state.rows.clear();
  observer.send(request);
}

bool Observers::obstructs(const Server& observer) {
  const Pool& pool = *observer.pool;
  return pool.paused || pool.context->paused || pool.context->now < pool.times.makes_way_until ||
         observer.connected_at < pool.times.reconnected_at;
}

void Observers::logged_in(Server& observer) {
  observer.login.reset();
  observer.unlink();
  servers_.push_back(observer);
  observer.observer->ready = true;
  observer.observer->answered_at = now();
  --observer.pool->servers;
  ++observer.pool->observers;
  observer.pool->wake();
}

size_t Observers::responses(Server& observer, std::string_view in) {
  wire::Message message;
  for (size_t done = 0; !observer.closing(); done += message.size()) {
    const wire::Scan scan = wire::read_message(in.substr(done), message, kMaxSeen);
    if (scan == wire::Scan::incomplete) return done;
    if (scan == wire::Scan::invalid)
      observer.close("server sent an invalid message");
    else
      read_observer_response(observer, message);
  }
  return in.size();
}

void Observers::close(Server& observer, std::string_view why) {
  host_.log(LogLevel::info, &observer, "closing because: " + std::string(why));
  std::string terminate;
  wire::append_terminate(terminate);
  const Slice slice{terminate.data(), terminate.size()};
  host_.send(observer, {&slice, 1});
  host_.close(observer);
  --observer.pool->observers;
  use<Registry>().free_later(observer);
  use<Registry>().notify_server_closed();
}

void Observers::tick() {
  for (auto next = servers_.begin(); next != servers_.end();) {
    Server& observer = *next++;
    if (observer.observer->running && over(observer.observer->asked_at, now(), settings_.server_connect_timeout))
      observer.close("server does not answer");
  }
}

}  // namespace pgdba::pool
