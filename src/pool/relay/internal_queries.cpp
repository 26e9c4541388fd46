// Starts the pooler's own queries, and continues when one has ended. internal_responses.cpp reads their responses.
#include "pool/core.h"
#include "pool/relay/relay_text.h"
#include "wire/pg_build.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

void Core::start_chore(Server& server, Chore chore, std::string_view sql) {
  server.naming.own_unnamed = false;  // a Query ends it
  std::string message;
  wire::append_query(message, sql);
  send_chore(server, chore, message);
}

void Core::send_chore(Server& server, Chore chore, std::string_view messages) {
  server.chore = chore;
  if (server.client == nullptr) move(server, ServerState::busy, server.pool->busy);
  send(server, messages);
}

void Core::chore_done(Server& server) {
  const Chore chore = server.chore;
  server.chore = Chore::none;
  if (chore == Chore::parameters) {
    Client& client = *server.client;
    session_settings_.settings_fit(server);
    if (held(*server.pool))
      wait_again(client);
    else
      resume(client);
    return;
  }
  if (chore == Chore::verify)
    return server.arrival.witness_port != 0 ? witness_answered(server) : verify_answered(server);
  if (chore == Chore::identify) return verify(server);
  if (server.reading) return catalog_reader_.answered(server);
  if (chore == Chore::connect_query) return connect_query_done(server);
  if (chore == Chore::session) return tracker_.session_known(server);
  if (chore == Chore::position) return replica_reads_.position_answered(server);
  if (chore == Chore::inquiry) return recoveries_.inquiry_answered(server);
  if (chore == Chore::login) return login_checks_.answered(server);
  if (chore == Chore::check) server.check.used = false;
  if (chore == Chore::reset) server.left.unclean = false;
  if (server.close_when_free) {
    close_server(server, server.close_reason);
    return;
  }
  now_free(server);
}

void Core::chore_failed(Server& server, std::string_view error_body) {
  if (server.chore == Chore::identify) return server_kind_.rejected(server, error_body);
  const auto fields = wire::parse_error_response(error_body);
  const std::string said = fields ? ": " + std::string(fields->message) : std::string();
  const std::string why = "internal query failed" + said;
  if (server.login) {
    login_failed(server, {.text = why, .sqlstate = "08006", .at = now_});
    return;
  }
  const bool timed_out = fields && fields->sqlstate == "57014" && has_short_timeout(server.parameters->own);
  if (server.client != nullptr && (timed_out || is_caused_by_earlier_client(server, said))) {
    server.close_when_free = true;
    server.close_reason = why;
    wait_again(*server.client);
    serve_queue(*server.pool);
  } else if (Client* client = server.client; client != nullptr) {
    // Its own words, not those for a server that is lost; and it goes first, or it would be told twice.
    server.client = nullptr;
    client->server = nullptr;
    const std::string text = "invalid server parameter" + said;
    if (fields) host_.log(LogLevel::warning, &server, "varcache_apply failed: " + std::string(fields->severity) + said);
    close_client(*client, {.sqlstate = fields ? fields->sqlstate : "08P01", .text = text});
  }
  close_server(server, why);
}

}  // namespace pgdba::pool
