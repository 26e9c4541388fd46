#include "pool/relay/internal_queries.h"

#include <algorithm>
#include <utility>

#include "pool/catalog/catalog_reader.h"
#include "pool/closer.h"
#include "pool/login/connect_failures.h"
#include "pool/login/login_checks.h"
#include "pool/login/server_kind.h"
#include "pool/login/server_verifier.h"
#include "pool/login/unix_socket.h"
#include "pool/recovery/commit_confirmer.h"
#include "pool/recovery/recovery.h"
#include "pool/recovery/recovery_driver.h"
#include "pool/relay/output.h"
#include "pool/relay/relay_text.h"
#include "pool/relay/response_relay.h"
#include "pool/servers/assignment.h"
#include "pool/servers/replica_reads.h"
#include "pool/session/placeholders.h"
#include "pool/session/session_reset.h"
#include "pool/session/session_settings.h"
#include "pool/session/session_tracker.h"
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
  if (server.reading) return server.reading->query.read({type, body});
  if (server.confirmation) return CommitConfirmer::read(server, {type, body});
  if (type != wire::backend::data_row) return;
  if (server.internal_query == InternalQuery::session) server.left.query->read_row(body);
  if (server.internal_query == InternalQuery::login) server.login_query->read_row(body);
  if (server.internal_query != InternalQuery::verify && server.internal_query != InternalQuery::position) return;
  server.arrival.row.clear();
  if (auto values = wire::parse_data_row(body)) {
    for (const auto& value : *values)
      server.arrival.row.emplace_back(value ? std::optional<std::string>(*value) : std::nullopt);
  }
}

}  // namespace

void InternalQueries::start(Server& server, InternalQuery kind, std::string_view sql) {
  server.naming.own_unnamed = false;  // a Query ends it
  std::string message;
  wire::append_query(message, sql);
  start_messages(server, kind, message);
}

void InternalQueries::start_messages(Server& server, InternalQuery kind, std::string_view messages) {
  server.internal_query = kind;
  if (server.client == nullptr) move_to(server, ServerState::busy, server.pool->busy);
  send(server, messages);
}

void InternalQueries::finished(Server& server) {
  const InternalQuery kind = server.internal_query;
  server.internal_query = InternalQuery::none;
  if (kind == InternalQuery::parameters) {
    Client& client = *server.client;
    if (!std::exchange(server.ours.refusal, {}).empty())
      return use<Assignment>().requeue(client);  // with one setting fewer
    use<SessionSettings>().settings_fit(server);
    if (held(*server.pool))
      use<Assignment>().requeue(client);
    else
      client.resume();
    return;
  }
  if (kind == InternalQuery::handover) return use<SessionReset>().query_answered(server);
  if (kind == InternalQuery::verify)
    return server.arrival.witness_port != 0 ? use<UnixSocketSwitch>().witness_answered(server)
                                            : use<ServerVerifier>().verify_answered(server);
  if (kind == InternalQuery::identify) return use<ServerVerifier>().verify(server);
  if (server.reading) return use<CatalogReader>().answered(server);
  if (kind == InternalQuery::connect_query) return use<ServerVerifier>().connect_query_done(server);
  if (kind == InternalQuery::session) return use<SessionTracker>().session_known(server);
  if (kind == InternalQuery::position) return use<ReplicaReads>().position_answered(server);
  if (kind == InternalQuery::inquiry) return use<RecoveryDriver>().inquiry_answered(server);
  if (kind == InternalQuery::confirmation) return use<CommitConfirmer>().answered(server);
  if (kind == InternalQuery::login) return use<LoginChecks>().answered(server);
  if (kind == InternalQuery::check) server.check.used = false;
  if (kind == InternalQuery::reset) server.left.unclean = false;
  if (server.close_when_free) {
    server.close(server.close_reason);
    return;
  }
  use<Assignment>().make_idle(server);
}

void InternalQueries::failed(Server& server, std::string_view error_body) {
  if (server.internal_query == InternalQuery::identify) return use<ServerKind>().rejected(server, error_body);
  if (server.internal_query == InternalQuery::handover) return use<SessionReset>().query_failed(server, error_body);
  const auto fields = wire::parse_error_response(error_body);
  const std::string said = fields ? ": " + std::string(fields->message) : std::string();
  const std::string why = "internal query failed" + said;
  if (server.login) {
    use<ConnectFailures>().login_failed(server, {.text = why, .sqlstate = "08006", .at = now()});
    return;
  }
  const bool timed_out = fields && fields->sqlstate == "57014" &&
                         (has_short_timeout(server.parameters->own) || (server.start && server.start->short_timeout));
  if (server.client != nullptr && (timed_out || is_caused_by_earlier_client(server, said))) {
    server.close_when_free = true;
    server.close_reason = why;
    use<Assignment>().requeue(*server.client);
  } else if (Client* client = server.client; client != nullptr) {
    // The client is closed first, so that it does not also receive the error for a lost server.
    server.client = nullptr;
    client->server = nullptr;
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
      use<ResponseRelay>().on_parameter(server, in.substr(done + wire::kHeadSize, size - wire::kHeadSize));
    if (type == wire::backend::notification_response && server.internal_query == InternalQuery::session &&
        server.client != nullptr)
      use<RelayOutput>().send_notification(server, in.substr(done, size));
    done += size;
  }
  return done;
}

// False: the error has closed the server.
bool InternalQueries::survives_error(Server& server, std::string_view message) {
  const std::string_view body = message.substr(wire::kHeadSize);
  const wire::ErrorFields fields = wire::parse_error_response(body).value_or(wire::ErrorFields{});
  if (server.internal_query == InternalQuery::parameters) {
    const std::string notice =
        drop_rejected_placeholder(parameters_, server.client->session, fields.sqlstate, fields.message);
    if (!notice.empty()) {
      send(*server.client, notice);
      server.ours.refusal = fields.message;
      return true;
    }
  }
  if (server.internal_query == InternalQuery::session) {
    if (!server.reading) server.left.query->read_error(fields.sqlstate);
    if (fields.severity != "FATAL" || server.client == nullptr) return true;
    send(*server.client, message);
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
      const bool reads_catalog = server.reading || server.internal_query == InternalQuery::inquiry;
      if (size <= (reads_catalog ? kLargestCatalogRow : kMaxSeen)) return done;
      if (reads_catalog) {
        server.close("a definition in the catalog is too large");
        return in.size();
      }
      if (server.internal_query == InternalQuery::session)
        server.left.query->failed = true;  // a value that cannot be read still exists
      server.pass = static_cast<uint32_t>(size - (in.size() - done));
      return in.size();
    }
    const std::string_view body = in.substr(done + wire::kHeadSize, size - wire::kHeadSize);
    done += size;
    if (use<RecoveryDriver>().ends_server(server, {type, body})) return in.size();
    if (server.internal_query == InternalQuery::inquiry) server.client->recovery->inquiry_message({type, body});
    if (type == wire::backend::parameter_status) use<ResponseRelay>().on_parameter(server, body);
    if (type == wire::backend::command_complete) use<ResponseRelay>().on_complete_tag(server, body);
    // The client may have just run LISTEN.
    if (type == wire::backend::notification_response && server.internal_query == InternalQuery::session &&
        server.client != nullptr)
      use<RelayOutput>().send_notification(server, in.substr(done - size, size));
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
      if (done < in.size()) {
        done += idle_responses(server, in.substr(done));
        if (server.dead || done < in.size()) {
          server.close("server sent an unexpected message");
          return in.size();
        }
      }
      finished(server);
      return in.size();
    }
  }
  return done;
}

}  // namespace pgdba::pool
