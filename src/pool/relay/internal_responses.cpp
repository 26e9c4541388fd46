// Responses that no client waits for: those to the pooler's own queries, and the messages of idle servers.
#include <algorithm>

#include "pool/core.h"
#include "pool/recovery/recovery.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// A server that is nobody's may say these; anything else means that we have lost count.
bool unasked(char type) {
  return type == wire::backend::parameter_status || type == wire::backend::notice_response ||
         type == wire::backend::notification_response;
}

void read_result(Server& server, char type, std::string_view body) {
  if (server.reading) return server.reading->query.read({type, body});
  if (type != wire::backend::data_row) return;
  if (server.chore == Chore::session) server.left.query->read_row(body);
  if (server.chore == Chore::login) server.login_query->read_row(body);
  if (server.chore != Chore::verify && server.chore != Chore::position) return;
  server.arrival.row.clear();
  if (auto values = wire::parse_data_row(body)) {
    for (const auto& value : *values)
      server.arrival.row.emplace_back(value ? std::optional<std::string>(*value) : std::nullopt);
  }
}

}  // namespace

// True: the message announces the loss of the server, which has been closed so that its client can be recovered.
bool Core::ends_server(Server& server, const wire::Message& message) {
  if (message.type != wire::backend::error_response && message.type != wire::backend::notice_response) return false;
  const std::optional<LossCause> cause = recoveries_.announced_loss(server, message.body);
  return cause && recoveries_.take_over(server, *cause, "the server is shutting down");
}

// A server that owes nothing: what it says of itself is noted, anything else makes it useless.
size_t Core::idle_responses(Server& server, std::string_view in) {
  size_t done = 0;
  while (in.size() - done >= wire::kHeadSize) {
    const char type = in[done];
    const uint32_t length = wire::load_u32(in.data() + done + 1);
    const size_t size = size_t{length} + 1;
    const bool whole = length >= wire::kMinLength && in.size() - done >= size;
    if (whole && ends_server(server, {type, in.substr(done + wire::kHeadSize, size - wire::kHeadSize)}))
      return in.size();
    if (length < wire::kMinLength || size > kMaxSeen || !unasked(type)) {
      std::string why = "idle server got dirty";
      if (type == wire::backend::error_response && in.size() - done >= size) {
        if (auto fields = wire::parse_error_response(in.substr(done + wire::kHeadSize, size - wire::kHeadSize))) {
          // Ended by an administrator, say: its last words.
          const bool planned = fields->sqlstate == "57P01" && server.pool->database->route != Route::fixed &&
                               !route(Route::primary).open;
          if (!planned)
            host_.log(LogLevel::warning, &server, std::string(fields->severity) + ": " + std::string(fields->message));
          why = planned ? "the server was shut down for a change of primary" : "server conn crashed?";
          note_loss(*server.pool);
        }
      }
      close_server(server, why);
      return in.size();
    }
    if (in.size() - done < size) return done;
    if (type == wire::backend::parameter_status)
      on_parameter(server, in.substr(done + wire::kHeadSize, size - wire::kHeadSize));
    if (type == wire::backend::notification_response && server.client != nullptr)
      send_notification(server, in.substr(done, size));
    done += size;
  }
  return done;
}

// False: the error has closed the server.
bool Core::chore_survives(Server& server, std::string_view message) {
  const std::string_view body = message.substr(wire::kHeadSize);
  const wire::ErrorFields fields = wire::parse_error_response(body).value_or(wire::ErrorFields{});
  if (server.chore == Chore::session) {
    if (!server.reading) server.left.query->read_error(fields.sqlstate);
    if (fields.severity != "FATAL" || server.client == nullptr) return true;
    send(*server.client, message);
    server.parting.said_goodbye = true;
  } else if (server.chore == Chore::login) {
    server.login_query->read_error(body);
  } else if (server.chore != Chore::position && server.chore != Chore::inquiry && server.chore != Chore::catalog) {
    chore_failed(server, body);
    return false;
  }
  return true;
}

// Answers to our own housekeeping. They are for nobody; an error means that this server is not fit.
size_t Core::chore_responses(Server& server, std::string_view in) {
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
      close_server(server, "server sent an invalid message");
      return in.size();
    }
    if (in.size() - done < size) {
      const bool reads_catalog = server.reading || server.chore == Chore::inquiry;
      if (size <= (reads_catalog ? kLargestCatalogRow : kMaxSeen)) return done;
      if (reads_catalog) {
        close_server(server, "a definition in the catalog is too large");
        return in.size();
      }
      if (server.chore == Chore::session) server.left.query->failed = true;  // a value that is not seen is still there
      server.pass = static_cast<uint32_t>(size - (in.size() - done));
      return in.size();
    }
    const std::string_view body = in.substr(done + wire::kHeadSize, size - wire::kHeadSize);
    done += size;
    if (ends_server(server, {type, body})) return in.size();
    if (server.chore == Chore::inquiry) server.client->recovery->inquiry_message({type, body});
    if (type == wire::backend::parameter_status) on_parameter(server, body);
    if (type == wire::backend::command_complete) on_complete_tag(server, body);
    // It may have come to listen just now.
    if (type == wire::backend::notification_response && server.client != nullptr)
      send_notification(server, in.substr(done - size, size));
    read_result(server, type, body);
    if (type == wire::backend::error_response && !chore_survives(server, in.substr(done - size, size)))
      return in.size();
    if (type == wire::backend::ready_for_query) {
      server.transaction.ready(size == 6 ? body[0] : 'E');
      if (server.transaction.status() != 'I' && server.chore == Chore::inquiry) {
        server.close_when_free = true;
      } else if (server.transaction.status() != 'I') {
        close_server(server, "an internal query left a transaction open");
        return in.size();
      }
      // Nothing may follow: what comes next is the answer to what is sent from now on.
      if (done < in.size()) {
        done += idle_responses(server, in.substr(done));
        if (server.dead || done < in.size()) {
          close_server(server, "server sent an unexpected message");
          return in.size();
        }
      }
      chore_done(server);
      return in.size();
    }
  }
  return done;
}

}  // namespace pgdba::pool
