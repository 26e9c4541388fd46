#include "pool/relay/internal_queries.h"

#include <algorithm>
#include <utility>

#include "pool/pools/pins.h"
#include "pool/pools/routed_reads.h"
#include "wire/pg_build.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// An idle server may send these. Any other message means that the protocol is out of step.
bool unasked(char type) {
  return type == wire::backend::parameter_status || type == wire::backend::notice_response ||
         type == wire::backend::notification_response;
}

void read_result(Server& server, char type, std::string_view body) {
  if (server.catalog.reads()) return server.catalog.read({type, body});
  if (server.confirmation) return CommitConfirmer::read(server, {type, body});
  if (type != wire::backend::data_row) return;
  if (server.internal_query == InternalQuery::session) server.session.tracker.query().read_row(body);
  if (server.internal_query == InternalQuery::login) server.login_query->read_row(body);
  if (server.internal_query != InternalQuery::verify && server.internal_query != InternalQuery::position) return;
  server.arrival.row.clear();
  if (auto values = wire::parse_data_row(body)) {
    for (const auto& value : *values)
      server.arrival.row.emplace_back(value ? std::optional<std::string>(*value) : std::nullopt);
  }
}

}  // namespace

void InternalQueries::finished(Server& server) {
  Assignment& assignment = use<Assignment>();
  Client* client = server.client;
  const InternalQuery kind = std::exchange(server.internal_query, InternalQuery::none);
  switch (kind) {
    case InternalQuery::parameters:
      return server.session.settings.query_answered() && !held(*server.pool) ? client->resume()
                                                                             : assignment.requeue(*client);
    case InternalQuery::handover: return assignment.reset_answered(server);
    case InternalQuery::verify: return use<ServerVerifier>().verify_answered(server);
    case InternalQuery::identify: return use<ServerVerifier>().verify(server);
    case InternalQuery::connect_query: return use<ServerVerifier>().connect_query_done(server);
    case InternalQuery::inquiry: return use<RecoveryDriver>().inquiry_answered(server);
    case InternalQuery::login: return login_checked(server);
    case InternalQuery::session: return session_checked(server);
    case InternalQuery::catalog:
      if (server.catalog.continues()) return server.query_started();
      return client != nullptr ? assignment.requeue(*client) : assignment.poll_ended(server);
    case InternalQuery::position:
      if (use<ReplicaReads>().position_answered(server)) assignment.requeue(*client);
      return;
    case InternalQuery::confirmation:
      if (use<CommitConfirmer>().answered(server)) assignment.query_ended(server);
      return;
    case InternalQuery::reset: server.session.tracker.discarded(); [[fallthrough]];
    default: return assignment.query_ended(server);
  }
}

void InternalQueries::login_checked(Server& server) {
  switch (use<LoginChecks>().answered(server)) {
    case LoginChecks::Next::wait: return;
    case LoginChecks::Next::accept: return use<ServerVerifier>().probe_done(server);
    case LoginChecks::Next::fail:
      return use<ConnectFailures>().login_failed(server,
                                                 {.text = server.close_reason, .sqlstate = "08006", .at = now()});
    case LoginChecks::Next::resume: return server.client->resume();
    case LoginChecks::Next::requeue: return use<Assignment>().requeue(*server.client);
    case LoginChecks::Next::idle: return use<Assignment>().query_ended(server);
  }
}

void InternalQueries::session_checked(Server& server) {
  SessionTracker& tracker = server.session.tracker;
  if (server.catalog.reads()) {
    if (!server.catalog.continues()) tracker.send_check();
    return server.query_started();
  }
  const std::optional<uint32_t> pins = tracker.answered();
  if (!pins) return server.query_started();
  Client* client = server.client;
  if (client == nullptr) {
    if (server.login) return use<ServerVerifier>().add_to_pool(server);
    tracker.leave_behind(*pins);
    if (server.being_canceled) return;  // CancelRequests::cancel_sent() recycles it
    return use<Assignment>().recycle(server);
  }
  if ((*pins & trace::prepared) == 0 && client->rewrite) client->statements.forget_server_names();
  if ((*pins & trace::signaled) != 0 && !client->session.may_be_signaled()) {  // released while the query was running
    count_pins(*client, *pins);
    return tracker.check(trace::signaled, server.guard.active());
  }
  if (*pins != 0 && client->visits_replica) {
    return client->close(
        {.sqlstate = "08006",
         .text = "a function that has just been changed left session state on a replica: connect again"});
  }
  if (*pins != 0) return pin(*client, *pins);
  count_pins(*client, 0);
  use<Assignment>().release(server);
  if (!client->held.empty()) client->resume();
}

void InternalQueries::failed(Server& server, std::string_view error_body) {
  if (server.internal_query == InternalQuery::identify) {
    if (const auto failure = use<ServerKind>().rejected(server, error_body))
      use<ConnectFailures>().login_failed(server, *failure);
    return;
  }
  if (server.internal_query == InternalQuery::handover) return server.session.reset.query_failed(error_body);
  const auto fields = wire::parse_error_response(error_body);
  const std::string said = fields ? ": " + std::string(fields->message) : std::string();
  const std::string why = "internal query failed" + said;
  if (server.login) {
    use<ConnectFailures>().login_failed(server, {.text = why, .sqlstate = "08006", .at = now()});
    return;
  }
  const bool timed_out = fields && fields->sqlstate == "57014" &&
                         (has_short_timeout(server.parameters->own) || (server.start && server.start->short_timeout));
  if (server.client != nullptr && (timed_out || server.is_caused_by_earlier_client(said))) {
    server.close_later(why);
    use<Assignment>().requeue(*server.client);
  } else if (Client* visitor = server.client; visitor != nullptr && visitor->visits_replica) {
    server.detach();
    retry_on_primary(*visitor, NotRouted::replica_failed);
  } else if (Client* client = server.client; client != nullptr) {
    server.detach();
    const std::string text = "invalid server parameter" + said;
    if (fields) host_.log(LogLevel::warning, &server, "varcache_apply failed: " + std::string(fields->severity) + said);
    client->close({.sqlstate = fields ? fields->sqlstate : "08P01", .text = text});
  }
  server.close(why);
}

size_t InternalQueries::idle_responses(Server& server, std::string_view in) {
  size_t done = 0;
  while (in.size() - done >= wire::kHeadSize) {
    const char type = in[done];
    const uint32_t length = wire::load_u32(in.data() + done + 1);
    const size_t size = size_t{length} + 1;
    const bool whole = length >= wire::kMinLength && in.size() - done >= size;
    if (whole &&
        use<RecoveryDriver>().ends_server(server, {type, in.substr(done + wire::kHeadSize, size - wire::kHeadSize)}))
      return in.size();
    if (length < wire::kMinLength || size > kMaxSeen || !unasked(type)) {
      std::string why = "idle server got dirty";
      if (type == wire::backend::error_response && in.size() - done >= size) {
        if (auto fields = wire::parse_error_response(in.substr(done + wire::kHeadSize, size - wire::kHeadSize))) {
          // For example, an administrator has terminated it.
          const bool planned = fields->sqlstate == "57P01" && server.pool->database->route != Route::fixed &&
                               !route(Route::primary).open;
          if (!planned)
            host_.log(LogLevel::warning, &server, std::string(fields->severity) + ": " + std::string(fields->message));
          why = planned ? "the server was shut down for a change of primary" : "server conn crashed?";
          note_loss(*server.pool);
        }
      }
      server.close(why);
      return in.size();
    }
    if (in.size() - done < size) return done;
    if (type == wire::backend::parameter_status)
      use<SessionReports>().parameter_status(server, in.substr(done + wire::kHeadSize, size - wire::kHeadSize));
    if (type == wire::backend::notification_response && server.internal_query == InternalQuery::session &&
        server.client != nullptr)
      SessionReports::send_notification(server, in.substr(done, size));
    done += size;
  }
  return done;
}

// False: the error has closed the server.
bool InternalQueries::survives_error(Server& server, std::string_view message) {
  const std::string_view body = message.substr(wire::kHeadSize);
  const wire::ErrorFields fields = wire::parse_error_response(body).value_or(wire::ErrorFields{});
  if (server.internal_query == InternalQuery::parameters && server.session.settings.drops_parameter(fields))
    return true;
  if (server.internal_query == InternalQuery::session) {
    if (!server.catalog.reads()) server.session.tracker.query().read_error(fields.sqlstate);
    if (fields.severity != "FATAL" || server.client == nullptr) return true;
    server.client->send(message);
    server.parting.said_goodbye = true;
  } else if (server.internal_query == InternalQuery::login) {
    server.login_query->read_error(body);
  } else if (server.internal_query != InternalQuery::position && server.internal_query != InternalQuery::inquiry &&
             server.internal_query != InternalQuery::catalog) {
    failed(server, body);
    return false;
  }
  return true;
}

size_t InternalQueries::responses(Server& server, std::string_view in) {
  size_t done = 0;
  while (in.size() - done >= wire::kHeadSize) {
    if (server.pass != 0) {
      const size_t more = std::min<size_t>(server.pass, in.size() - done);
      server.pass -= static_cast<uint32_t>(more);
      done += more;
      continue;
    }
    const char type = in[done];
    const uint32_t length = wire::load_u32(in.data() + done + 1);
    const size_t size = size_t{length} + 1;
    if (length < wire::kMinLength) {
      server.close("server sent an invalid message");
      return in.size();
    }
    if (in.size() - done < size) {
      const bool reads_catalog = server.catalog.reads() || server.internal_query == InternalQuery::inquiry;
      if (size <= (reads_catalog ? kLargestCatalogRow : kMaxSeen)) return done;
      if (reads_catalog) {
        server.close("a definition in the catalog is too large");
        return in.size();
      }
      if (server.internal_query == InternalQuery::session)
        server.session.tracker.query().failed = true;  // a value that cannot be read still exists
      server.pass = static_cast<uint32_t>(size - (in.size() - done));
      return in.size();
    }
    const std::string_view body = in.substr(done + wire::kHeadSize, size - wire::kHeadSize);
    done += size;
    if (use<RecoveryDriver>().ends_server(server, {type, body})) return in.size();
    if (server.internal_query == InternalQuery::inquiry) server.client->recovery->inquiry_message({type, body});
    if (type == wire::backend::parameter_status) use<SessionReports>().parameter_status(server, body);
    if (type == wire::backend::command_complete) use<SessionReports>().command_completed(server, body);
    // The client may have just run LISTEN.
    if (type == wire::backend::notification_response && server.internal_query == InternalQuery::session &&
        server.client != nullptr)
      SessionReports::send_notification(server, in.substr(done - size, size));
    read_result(server, type, body);
    if (type == wire::backend::error_response && !survives_error(server, in.substr(done - size, size)))
      return in.size();
    if (type == wire::backend::ready_for_query) {
      server.transaction.ready(size == 6 ? body[0] : 'E');
      if (server.transaction.status() != 'I' && server.internal_query == InternalQuery::inquiry) {
        server.close_when_free = true;
      } else if (server.transaction.status() != 'I') {
        server.close("an internal query left a transaction open");
        return in.size();
      }
      // No other response may follow, because it would be attributed to the next request.
      if (done < in.size() && (done + idle_responses(server, in.substr(done)) < in.size() || server.closing())) {
        server.close("server sent an unexpected message");
        return in.size();
      }
      finished(server);
      return in.size();
    }
  }
  return done;
}

}  // namespace pgdba::pool
