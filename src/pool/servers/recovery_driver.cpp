#include "pool/servers/recovery_driver.h"

#include <algorithm>
#include <array>
#include <utility>

#include "pool/pools/pins.h"
#include "pool/pools/routed_reads.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

using Phase = Recovery::Phase;

// After a crash, the server's other backends exit and its agent reports the cause within this time.
constexpr Micros kAfterCrash = 500ms;
constexpr Micros kBetweenInquiries = 100ms;

constexpr CloseReason kSuspected{.sqlstate = "08006",
                                 .text =
                                     "server connection lost: the transaction was rolled back, and is not repeated "
                                     "because it may have caused the crash"};
constexpr CloseReason kScriptStopped{.sqlstate = "08006",
                                     .text = "server connection lost: the transaction was rolled back"};
constexpr CloseReason kSessionLost{.sqlstate = "08006",
                                   .text = "server connection lost: the state of this session cannot be restored"};

// A conflict with recovery, a shutdown, or a definition that has changed since the catalog was read.
bool is_refusal_of_replica(const wire::ErrorFields& fields) {
  constexpr auto kCodes =
      std::to_array<std::string_view>({"40001", "40P01", "57P01", "57P04", "25006", "55000", "0A000"});
  return (fields.severity == "ERROR" || fields.severity == "FATAL") && std::ranges::contains(kCodes, fields.sqlstate);
}

bool run_has_ended(const Client& client) {
  const Server* server = client.server;
  if (!client.held.empty() || client.state == ClientState::waiting) return false;
  return server == nullptr || (server->internal_query == InternalQuery::none && server->requests.empty());
}

bool continues_normally(const Recovery& recovery) {
  return recovery.progress.phase == Phase::repetition && recovery.verified();
}

}  // namespace

// pg_terminate_backend() and a fast shutdown produce the same message, which counts as a loss only while the primary is
// being changed.
std::optional<LossCause> RecoveryDriver::announced_loss(Server& server, std::string_view body) const {
  const auto fields = wire::parse_error_response(body);
  if (!fields || server.client == nullptr || server.guard.client_mode() == RecoveryMode::off) return {};
  // After the first results, the replica's own error says more than that of a lost transaction.
  if (server.client->visits_replica && is_refusal_of_replica(*fields) &&
      (fields->severity == "FATAL" || server.guard.is_repeatable()))
    return LossCause::superseded;
  if (fields->severity == "PANIC") server.parting.terminated = true;
  if (fields->sqlstate != "57P01" && fields->sqlstate != "57P02") return {};
  if (raised_in(body, "quickdie")) return LossCause::crash;
  const bool fatal = fields->severity == "FATAL";
  if (fatal && !raised_in(body, "ProcessInterrupts")) return LossCause::crash;  // the postmaster has exited
  if (!fatal && !raised_in(body, kStandbyWait)) return {};
  if (held(*server.pool)) return LossCause::shutdown;
  server.parting.terminated = true;
  return {};
}

bool RecoveryDriver::take_over(Server& server, LossCause cause, std::string_view why) {
  if (server.client == nullptr || server.client->state != ClientState::active) return false;
  Client& client = *server.client;
  if (server.parting.said_goodbye || server.parting.terminated) return false;
  if (!server.guard.active() && server.guard.client_mode() == RecoveryMode::off) return false;
  if (cause != LossCause::superseded) note_loss(*server.pool);
  if (server.internal_query != InternalQuery::none &&
      server.internal_query != InternalQuery::session) {  // none of its requests has been sent
    server.close_later(why);
    use<Assignment>().requeue(client);
    return true;
  }
  if (client.recovery && continues_normally(*client.recovery)) accept_repetition(client);
  if (client.recovery) {
    Recovery& recovery = *client.recovery;
    // A repetition that has crashed a second server must not be followed by the application's own.
    if (recovery.verified() || (recovery.progress.phase == Phase::repetition && cause == LossCause::closed))
      return false;
    recovery.end_repetition();
    recovery.progress.phase = recovery.progress.failure ? Phase::failure : Phase::decide;
    leave_server(client, why);
    return true;
  }
  if (!server.guard.active()) return false;
  std::optional<LostTransaction> lost = server.guard.describe_loss();
  if (!lost) return false;
  lost->cause = cause;
  lost->term = server.term;
  lost->member = server.member;
  lost->interrupted = lost->interrupted || cause == LossCause::shutdown;
  begin(client, std::move(*lost), why);
  return true;
}

void RecoveryDriver::server_lost(Server& server, LossCause cause, std::string_view why) {
  if (take_over(server, cause, why)) return;
  if (server.client != nullptr && server.guard.active() && !server.client->recovery) {
    RecoveryCounters& counters = server.pool->recoveries;
    ++(close_reason_of(server).sqlstate == "08007" ? counters.unknown : counters.disconnected);
  }
  server.close(why);
}

void RecoveryDriver::begin(Client& client, LostTransaction lost, std::string_view why) {
  Server& server = *client.server;
  server.statements.undo_pending();
  lost.names_if_failed = client.statements.copy();
  lost.journal = server.guard.take_journal();
  const bool pauses = lost.cause == LossCause::closed || lost.cause == LossCause::crash;
  client.recovery.begin(std::move(lost), settings_.rules);
  if (server.guard.progress().canceled || server.being_canceled || server.cancel_again) client.recovery->cancel();
  Recovery::Progress& progress = client.recovery->progress;
  progress.since = now();
  progress.pause_until = pauses ? now() + kAfterCrash.count() : 0;
  progress.input.swap(client.held);
  clients_.push_back(&client);
  leave_server(client, why);
}

// Closing the server rolls back whatever it was running.
void RecoveryDriver::leave_server(Client& client, std::string_view why) {
  Server* server = client.server;
  if (server != nullptr) {
    server->parting.cut_off = client.pass != 0;
    server->detach();
  }
  client.state = ClientState::idle;
  client.unlink();
  client.held.clear();
  client.pass = 0;
  client.parameters = client.recovery->lost().parameters;
  client.recovery->progress.restored = false;
  client.recovery.set_repetition(false, 0);
  count_pins(client, 0);
  publish(*client.pool);
  if (client.visits_replica) leave_replica(client, NotRouted::replica_failed);
  client.read.load.reset();
  if (server != nullptr) server->close(why);
}

void RecoveryDriver::input(Client& client, std::string_view bytes) {
  client.pool->stats.received += bytes.size();
  client.recovery->progress.input.append(bytes);
  client.want_input(false);
}

void RecoveryDriver::inquiry_answered(Server& server) {
  Recovery& recovery = *server.client->recovery;
  const bool answered = recovery.inquiry_answered();
  const bool usable = !server.close_when_free && may_assign(*server.pool);
  if (answered && usable && recovery.next_action() == Recovery::Action::inquire)
    return server.start_query(InternalQuery::inquiry, recovery.inquiry(server.starts));
  recovery.progress.phase = answered ? Phase::decide : Phase::pause;
  recovery.progress.pause_until = now() + kBetweenInquiries.count();
  recovery.progress.awaits_leader = false;
  use<Assignment>().release(server);
}

bool RecoveryDriver::cancel(Client& client) {
  Recovery& recovery = *client.recovery;
  if (continues_normally(recovery)) {
    accept_repetition(client);
    resume(client);
    return false;
  }
  if (recovery.verified() && client.server != nullptr) return false;
  if (!recovery.lost().outstanding.empty() || !recovery.progress.input.empty()) recovery.cancel();
  return true;
}

CloseReason RecoveryDriver::close(Client& client, const CloseReason& reason, std::string& responses) {
  const Recovery& recovery = *client.recovery;
  if (continues_normally(recovery)) {
    accept_repetition(client);
    return reason;
  }
  const bool in_doubt = recovery.in_doubt();
  if (recovery.completed()) responses = recovery.lost().withheld + recovery.lost().completion;
  // Without a text, the client has left or has half a message.
  const bool silent = reason.text.empty() && (!reason.log_text.empty() || recovery.verified());
  const bool lost_again = reason.text.empty() || reason.sqlstate == "08007";
  count(client, in_doubt ? &RecoveryCounters::unknown : &RecoveryCounters::disconnected, "disconnected");
  if (!recovery.verified()) leave_server(client, "its client's transaction was not recovered");
  finish(client);
  return silent ? reason : in_doubt ? kCommitUnknown : lost_again ? kSessionLost : reason;
}

// The primary is available, and other clients have the servers.
bool RecoveryDriver::waits_behind_others(const Client& client) const {
  const Pool& pool = *client.pool;
  const bool reachable = pool.failure ? pool.failure->sqlstate == "53300" : pool.connecting == 0;
  return client.state == ClientState::waiting && may_assign(pool) && reachable;
}

void RecoveryDriver::progress() {
  for (Client* client : clients_) {
    if (waits_behind_others(*client))
      client->recovery->progress.since += now() - std::max(progressed_at_, client->request_at);
  }
  progressed_at_ = now();
  for (bool changed = true; changed;) {
    changed = false;
    // Closed clients are freed only afterwards.
    for (Client* client : std::vector(clients_)) {
      while (client->recovery && !client->closing() && advance(*client)) changed = true;
    }
  }
}

// False: it waits for an event.
bool RecoveryDriver::advance(Client& client) {
  Recovery& recovery = *client.recovery;
  Recovery::Progress& progress = recovery.progress;
  const Micros hold = settings_.failover_hold_timeout;
  switch (progress.phase) {
    case Phase::pause: {
      const bool new_leader = route(client.pool->database->route).term > recovery.lost().term;
      if (now() < progress.pause_until && !(new_leader && progress.awaits_leader)) return false;
      progress.phase = Phase::decide;
      return true;
    }
    case Phase::decide: decide(client); return true;
    case Phase::inquiry:
      if (!over(progress.since, now(), inquiry_limit(settings_))) return false;
      if (hold.count() == 0 && client.server == nullptr) return false;
      client.close(kSessionLost);
      return true;
    case Phase::restore:
      if (!run_has_ended(client) && !recovery.run_failed()) return false;
      progress.phase = progress.failure ? Phase::failure : Phase::decide;
      if (recovery.run_failed()) client.close(kSessionLost);
      return true;
    case Phase::repetition: return advance_repetition(client);
    case Phase::failure: return restores(client) || advance_failure(client);
    case Phase::failed_block: break;
  }
  if (!run_has_ended(client)) return false;
  if (client.server == nullptr || !client.server->transaction.failed()) {
    client.close(kSessionLost);
    return true;
  }
  client.server->guard.replaces_failed_block();
  finish(client);
  resume(client);
  return true;
}

void RecoveryDriver::decide(Client& client) {
  Recovery& recovery = *client.recovery;
  const LostTransaction& lost = recovery.lost();
  recovery.note_crash_report(directory_.crash_report(lost.member, lost.backend_pid));
  const Recovery::Action action = recovery.next_action();
  if (action == Recovery::Action::inquire) {
    recovery.progress.phase = Phase::inquiry;
    client.read.bounded = false;
    return use<Assignment>().request_server(client, {});
  }
  if (action == Recovery::Action::disconnect) {
    const bool stops_script = lost.ignores_errors && recovery.rolled_back();
    return client.close(recovery.suspected() && !recovery.completed() ? kSuspected
                        : stops_script                                ? kScriptStopped
                                                                      : kSessionLost);
  }
  client.statements.assign(lost.names_before);
  if (restores(client)) return;
  if (action == Recovery::Action::complete) {
    client.statements.assign(lost.names_if_completed);
    client.send(lost.withheld + lost.completion);
    if (lost.outstanding.empty() || lost.ending == Control::rollback)
      count(client, &RecoveryCounters::restored, "the session continues");
    else
      count(client, &RecoveryCounters::committed, "committed");
    finish(client);
    return resume(client);
  }
  if (action != Recovery::Action::abort) return repeat(client);
  client.statements.assign(lost.names_if_failed);
  std::string responses = lost.withheld;
  recovery.progress.failure.emplace(lost.failure).answer_outstanding(lost.outstanding, recovery.canceled(), responses);
  client.send(responses);
  count(client, &RecoveryCounters::aborted, "rolled back");
  recovery.progress.phase = Phase::failure;
}

void RecoveryDriver::run(Client& client, std::string_view requests) {
  if (client.server != nullptr) client.server->guard.runs_for_recovery();
  client.held.append(requests);
  client.resume();
}

// True: the session's objects are being created.
bool RecoveryDriver::restores(Client& client) {
  Recovery& recovery = *client.recovery;
  if (std::exchange(recovery.progress.restored, true) || recovery.lost().restore_requests.empty()) return false;
  recovery.progress.phase = Phase::restore;
  recovery.begin_hidden_run();
  run(client, recovery.lost().restore_requests);
  return true;
}

void RecoveryDriver::repeat(Client& client) {
  Recovery& recovery = *client.recovery;
  recovery.progress.phase = Phase::repetition;
  client.recovery.set_repetition(true, recovery.presumed_reads());
  const std::string requests = recovery.begin_repetition(recovery.progress.rest);
  if (!continues_normally(recovery)) return run(client, requests);
  client.held = requests;
  accept_repetition(client);
  resume(client);
}

bool RecoveryDriver::advance_repetition(Client& client) {
  Recovery& recovery = *client.recovery;
  const bool ended = run_has_ended(client);
  if (continues_normally(recovery)) {
    accept_repetition(client);
    resume(client);
    return true;
  }
  if (!ended && !recovery.run_failed() && !recovery.canceled()) return false;
  recovery.end_repetition();
  recovery.progress.phase = Phase::decide;
  leave_server(client, "a repeated transaction cannot continue");
  return true;
}

bool RecoveryDriver::advance_failure(Client& client) {
  Recovery::Progress& progress = client.recovery->progress;
  std::string responses;
  std::string_view input = progress.input;
  const FailedTransaction::Next next = progress.failure->answer(input, client.statements.named(), responses);
  progress.input.erase(0, progress.input.size() - input.size());
  if (!responses.empty()) client.send(responses);
  if (next == FailedTransaction::Next::input) {
    client.want_input(!client.backlog);
    return false;
  }
  if (next == FailedTransaction::Next::disconnect) {
    client.close(kCommitAfterLoss);
    return true;
  }
  if (next == FailedTransaction::Next::idle) {
    finish(client);
    resume(client);
    return true;
  }
  std::string request;
  wire::append_query(request, kFailedBlock);
  progress.phase = Phase::failed_block;
  client.recovery->begin_hidden_run();
  run(client, request);
  return true;
}

void RecoveryDriver::count(Client& client, uint64_t RecoveryCounters::* counter, std::string_view result) {
  if (std::exchange(client.recovery->progress.counted, true)) return;
  ++(client.pool->recoveries.*counter);
  host_.log(LogLevel::info, &client, "transaction recovery: " + std::string(result));
}

void RecoveryDriver::accept_repetition(Client& client) {
  if (client.recovery->lost().saw_results)
    count(client, &RecoveryCounters::replayed, "replayed");
  else
    count(client, &RecoveryCounters::retried, "retried");
  client.held += client.recovery->progress.rest;
  finish(client);
}

void RecoveryDriver::finish(Client& client) {
  client.held += client.recovery->progress.input;
  client.recovery.end();
  std::erase(clients_, &client);
}

void RecoveryDriver::resume(Client& client) {
  const Server* server = client.server;
  if (client.state == ClientState::waiting || (server != nullptr && server->internal_query != InternalQuery::none))
    return;
  client.want_input(server == nullptr || !server->backlog);
  if (!client.held.empty()) client.resume();
}

bool RecoveryDriver::ends_server(Server& server, const wire::Message& message) {
  if (message.type != wire::backend::error_response && message.type != wire::backend::notice_response) return false;
  const std::optional<LossCause> cause = announced_loss(server, message.body);
  return cause && take_over(server, *cause, "the server is shutting down");
}

CloseReason RecoveryDriver::close_reason_of(const Server& server) const {
  if (server.parting.said_goodbye) return {};  // the server's own error has been forwarded
  // A pinned client has a server before it has sent any request.
  if (server.transaction.may_commit() && !server.requests.clean() && settings_.rules.doubt_is_said)
    return kCommitUnknown;
  if (server.transaction.status() != 'I' || !server.requests.empty()) {
    return {.sqlstate = "08006", .text = "server connection lost: the transaction was rolled back"};
  }
  if (server.term < route(server.pool->database->route).term) {
    return {.sqlstate = "57P01", .text = "the primary has moved, and this session cannot follow it: connect again"};
  }
  if (server.recall.is_linked()) {
    return {.sqlstate = "57P01",
            .text =
                "the pooler was paused or reconfigured, and this session cannot move to another server connection: "
                "connect again"};
  }
  return {.sqlstate = "08006", .text = "server conn crashed?"};
}

}  // namespace pgdba::pool
