#include "pool/relay/backend_signals.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/sql_lexer.h"
#include "base/text.h"
#include "pool/pools/pins.h"
#include "pool/relay/canceled_commits.h"

namespace pgdba::pool {

namespace {

constexpr uint64_t kFirstLoginPid = 1 << 24, kLastLoginPid = 0x7fffffff;
constexpr Micros kLongestSignalWait = 3s;
// A statement that has just left for its server must have started there, or the signal would miss it.
constexpr Micros kStatementStarts = 20ms;

uint32_t login_pid(const Client& client) {
  return client.owns_pid ? static_cast<uint32_t>(client.cancel_key >> 32) : 0;
}

}  // namespace

BackendSignals::Call& BackendSignals::call_of(Client& caller) {
  const auto found = std::ranges::find(calls_, &caller, &Call::caller);
  return found != calls_.end() ? *found : calls_.emplace_back(Call{ledger_.new_id(), &caller, {}, false});
}

// 0: the number stays as it is.
uint32_t BackendSignals::backend_of(Client& caller, uint64_t number) {
  if (number < kFirstLoginPid || number > kLastLoginPid) return 0;
  const auto pid = static_cast<uint32_t>(number);
  if (pid == login_pid(caller)) return caller.server->key.pid;
  const std::optional<size_t> worker = ledger_.worker_of(pid);
  if (!worker) return 0;
  Call& call = call_of(caller);
  const auto [target, is_new] = call.targets.try_emplace(pid, Target{*worker, std::nullopt});
  if (is_new) {
    const Hold request{call.id, context_.worker, pid, caller.server->address};
    host_.post_to_worker(*worker, [request](WorkerTargets there) { there.signals.hold(request); });
  }
  if (!target->second.backend) incomplete_ = call.waits = true;
  return target->second.backend.value_or(0);
}

// Leading zeros keep the length, and with it the positions in error messages.
void BackendSignals::replace_in_text(Client& caller, std::string& text, size_t begin, size_t end) {
  for (size_t at = begin; at < end; ++at) {
    const size_t first = at;
    while (at < end && sql::is_word(text[at])) ++at;
    const std::optional<int64_t> number = parse_int(std::string_view(text).substr(first, at - first));
    const uint32_t backend = number ? backend_of(caller, static_cast<uint64_t>(*number)) : 0;
    const std::string digits = fmt::format("{:0{}}", backend, std::max<size_t>(1, at - first));
    if (backend != 0 && digits.size() == at - first) text.replace(first, digits.size(), digits);
  }
}

void BackendSignals::replace_in_values(Client& caller, std::string& values) {
  const wire::BindValues bound = wire::parse_bind_values(values).value_or(wire::BindValues{});
  for (size_t i = 0; i < bound.values.size(); ++i) {
    const wire::Value& value = bound.values[i];
    if (!value || value->empty()) continue;
    const auto at = static_cast<size_t>(value->data() - values.data());
    if (bound.formats.empty() || bound.formats[std::min(i, bound.formats.size() - 1)] == 0) {
      replace_in_text(caller, values, at, at + value->size());
    } else if (value->size() == 4 || (value->size() == 8 && wire::load_u32(value->data()) == 0)) {
      char* low = values.data() + at + value->size() - 4;
      if (const uint32_t backend = backend_of(caller, wire::load_u32(low))) wire::store_u32(low, backend);
    }
  }
}

std::optional<BackendSignals::Translated> BackendSignals::translate(Client& caller, std::string_view text,
                                                                    std::string_view values) {
  Translated result{std::string(text), std::string(values)};
  incomplete_ = false;
  replace_in_text(caller, result.text, 0, text.size());
  replace_in_values(caller, result.values);
  if (!incomplete_) return result;
  caller.want_input(false);
  return std::nullopt;
}

void BackendSignals::answered(uint64_t call_id, uint32_t pid, uint32_t backend) {
  const auto call = std::ranges::find(calls_, call_id, &Call::id);
  if (call == calls_.end()) return;
  call->targets.at(pid).backend = backend;
  if (!std::ranges::all_of(call->targets, [](const auto& target) { return target.second.backend.has_value(); })) return;
  call->waits = false;
  Client& caller = *call->caller;
  if (caller.server != nullptr || caller.state == ClientState::idle) caller.resume();
}

void BackendSignals::end_call(const Call& call, bool abandoned) {
  for (const auto& [pid, target] : call.targets)
    host_.post_to_worker(target.worker,
                         [id = call.id, abandoned](WorkerTargets there) { there.signals.release(id, abandoned); });
}

void BackendSignals::hold(Hold request) {
  const auto target = std::ranges::find(use<Registry>().clients(), request.pid, login_pid);
  if (target == use<Registry>().clients().end() || target->pool == nullptr || target->recovery)
    return answer(request, 0);
  request.target = &*target;
  request.since = now();
  holds_.push_back(std::move(request));
  target->session.count_signals(1);
  count_pins(*target, target->session.pins() | trace::signaled);
  if (target->server != nullptr) return;
  // Its pin gives the pool room for one more server, which is for this client.
  Pool& pool = *target->pool;
  if (target->state == ClientState::idle) target->request_at = now();
  target->unlink();
  target->state = ClientState::waiting;
  target->want_input(false);
  pool.waiting.push_front(*target);
  pool.wake();
}

void BackendSignals::answer(Hold& hold, uint32_t backend) {
  hold.answered = true;
  if (backend != 0) signal_begins(*hold.target->server);
  host_.post_to_worker(hold.caller_worker, [call = hold.call, pid = hold.pid, backend](WorkerTargets there) {
    there.signals.answered(call, pid, backend);
  });
}

void BackendSignals::progress() {
  for (Hold& hold : holds_) {
    if (hold.answered) continue;
    const Server* server = hold.target->server;
    const bool ready = server != nullptr && server->internal_query == InternalQuery::none &&
                       !runs_hidden_query(*server) &&
                       (server->requests.empty() || over(server->since, now(), kStatementStarts));
    if (ready)
      answer(hold, server->address == hold.address ? server->key.pid : 0);
    else if (over(hold.since, now(), kLongestSignalWait))
      answer(hold, 0);
  }
  calls_.remove_if([&](const Call& call) {
    const Server* server = call.caller->server;
    const bool ended = server == nullptr || (server->requests.clean() && server->transaction.status() == 'I');
    if (call.waits || !ended) return false;
    end_call(call, false);
    return true;
  });
}

void BackendSignals::release(uint64_t call, bool abandoned) {
  for (auto hold = std::ranges::find(holds_, call, &Hold::call); hold != holds_.end();
       hold = std::ranges::find(holds_, call, &Hold::call)) {
    Client& target = *hold->target;
    holds_.erase(hold);
    target.session.count_signals(-1);
    let_go(target, abandoned);
  }
}

// `abandoned`: the caller has disconnected, and its statement may still send the signal.
void BackendSignals::let_go(Client& target, bool abandoned) {
  Server* server = target.server;
  if (server != nullptr && abandoned) server->close_later("a signal may still reach it");
  if (server != nullptr) signal_ended(*server, !abandoned);
  if (target.session.may_be_signaled()) return;
  if (server == nullptr || target.session_mode || target.replication) {
    count_pins(target, target.session.pins() & ~trace::signaled);
    if (server != nullptr || !target.held.empty()) return;
    target.unlink();
    target.state = ClientState::idle;
    target.want_input(true);
    return publish(*target.pool);
  }
  // Otherwise the query follows the end of its transaction.
  const bool rests = server->internal_query == InternalQuery::none && server->requests.clean() &&
                     server->transaction.status() == 'I' && server->hidden_queries == 0 && target.pass == 0;
  if (rests) server->session.tracker.check_if_needed(server->guard.active());
}

void BackendSignals::client_closed(const Client& client) {
  calls_.remove_if([&](const Call& call) {
    if (call.caller == &client) end_call(call, true);
    return call.caller == &client;
  });
  holds_.remove_if([&](Hold& hold) {
    if (hold.target == &client && !hold.answered) answer(hold, 0);
    return hold.target == &client;
  });
}

}  // namespace pgdba::pool
