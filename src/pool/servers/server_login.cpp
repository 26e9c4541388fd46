#include "pool/servers/server_login.h"

#include <utility>

#include "pool/login/client_login.h"
#include "pool/pools/login_failures.h"
#include "pool/servers/cluster_state.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_md5.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

constexpr size_t kMaxLoginParameters = 1000;  // PostgreSQL reports about 15

void ServerAuthenticator::server_connected(Server& server) {
  const Pool& pool = *server.pool;
  server.state = ServerState::login;
  server.login = std::make_unique<ServerLogin>();
  std::vector<wire::StartupParameter> parameters{{"user", pool.user}, {"database", pool.database->server_name}};
  if (server.replication && server.client != nullptr) {  // with the client's own parameters
    for (const wire::StartupParameter& each : server.client->login->parameters) {
      if (each.name != "user" && each.name != "database") parameters.push_back(each);
    }
  } else {
    server.login->reads_date_style = checks_logins(pool) && std::exchange(server.pool->date_style.wanted, false);
    if (server.login->reads_date_style) parameters.push_back({"DateStyle", ""});
    for (const auto& [name, value] : pool.database->startup) parameters.push_back({name, value});
    // The route falls back to the primary, and a replica can be promoted.
    if (pool.database->route == Route::replica) parameters.push_back({"default_transaction_read_only", "on"});
  }
  std::string packet;
  wire::append_startup(packet, 0, parameters);
  server.send(packet);
}

size_t ServerAuthenticator::input(Server& server, std::string_view in) {
  size_t done = 0;
  wire::Message message;
  while (!server.closing() && server.state == ServerState::login) {
    const wire::Scan scan = wire::read_message(in.substr(done), message, wire::kMaxAuthMessage);
    if (scan == wire::Scan::incomplete) return done;
    if (scan == wire::Scan::invalid) {
      use<ConnectFailures>().login_failed(server, {.text = "server sent an invalid message", .sqlstate = "08P01", .at = now()});
      return in.size();
    }
    done += message.size();
    switch (message.type) {
      case wire::backend::authentication: on_authentication(server, message.body); break;
      case wire::backend::error_response: {
        Failure failure{.text = "login failed", .sqlstate = "08P01", .at = now(), .from_server = true};
        std::string severity = "FATAL";
        if (auto fields = wire::parse_error_response(message.body)) {
          failure.text = fields->message;
          if (!fields->sqlstate.empty()) failure.sqlstate = fields->sqlstate;
          severity = fields->localized_severity.empty() ? fields->severity : fields->localized_severity;
        }
        if (failure.sqlstate == "28P01") failure.credentials = credentials_hash(*server.pool, directory_);
        // PgBouncer's messages, which differ for replication.
        if (server.replication) {
          use<ConnectFailures>().log_attempt(server, LogLevel::error, "S: login failed: " + severity + ": " + failure.text, false);
          server.close_reason = kLoginFailed;
        } else if (use<ConnectFailures>().is_briefly_blocked(server, failure)) {
          server.close_reason = kNotYetOpen;
        } else {
          use<ConnectFailures>().log_attempt(server, LogLevel::warning, "server login failed: " + severity + " " + failure.text, false);
          server.close_reason = failure.text;
        }
        use<ConnectFailures>().login_failed(server, std::move(failure));
        break;
      }
      case wire::backend::parameter_status:
        if (server.login->welcome.size() >= kMaxLoginParameters) {
          use<ConnectFailures>().login_failed(server, {.text = "server reported too many parameters", .sqlstate = "08P01", .at = now()});
        } else if (auto parsed = wire::parse_parameter_status(message.body)) {
          server.login->welcome.emplace_back(parsed->name, parsed->value);
          if (auto index = parameters_.index_of(parsed->name)) {
            server.parameters = parameters_.with(server.parameters, *index, parsed->value);
          }
        }
        break;
      case wire::backend::backend_key_data:
        if (auto key = wire::parse_backend_key_data(message.body)) server.key = std::move(*key);
        break;
      case wire::backend::ready_for_query:
        if (!server.login->authenticated) {
          use<ConnectFailures>().login_failed(server, {.text = "server skipped authentication", .sqlstate = "08P01", .at = now()});
        } else {
          use<ServerVerifier>().logged_in(server);
        }
        break;
      case wire::backend::notice_response:
      case wire::backend::negotiate_protocol_version: break;
      default:
        use<ConnectFailures>().login_failed(server, {.text = "server sent an unexpected message at login", .sqlstate = "08P01", .at = now()});
    }
  }
  return done;
}

// A retry would not help, so waiting clients receive the error at once.
void ServerAuthenticator::no_password(Server& server, const std::string& method, const std::string& why) {
  use<ConnectFailures>().log_attempt(server, LogLevel::error, "cannot do " + method + " authentication: wrong password type: " + why);
  server.close_reason = "failed to answer authreq";
  use<ConnectFailures>().login_failed(server, {.text = "server login failed: wrong password type: " + why, .sqlstate = "08P01", .at = now(), .from_server = true,
                        .credentials = credentials_hash(*server.pool, directory_)});
}

void ServerAuthenticator::on_authentication(Server& server, std::string_view body) {
  ServerLogin& login = *server.login;
  const auto refuse = [&](const std::string& text) {
    use<ConnectFailures>().login_failed(server, {.text = "failed to answer authreq: " + text, .sqlstate = "08P01", .at = now()});
  };
  auto parsed = wire::parse_authentication(body);
  if (!parsed) return refuse("server sent a broken authentication request");
  std::string answer;
  switch (parsed->kind) {
    case wire::AuthKind::ok:
      if (login.scram && !login.scram->done()) return refuse("server did not finish SCRAM");
      login.authenticated = true;
      return;
    case wire::AuthKind::cleartext: {
      const Credentials shown = directory_.credentials(*server.pool);
      const std::string& secret = shown.secret.reveal();
      if (secret.empty() || wire::is_md5_secret(secret)) return no_password(server, "password", "the server requires a clear-text password, and none is known");
      wire::append_password(answer, secret);
      break;
    }
    case wire::AuthKind::md5: {
      const Credentials shown = directory_.credentials(*server.pool);
      std::string secret = shown.secret.reveal();
      if (secret.empty()) return no_password(server, "MD5", "none is known");
      if (!wire::is_md5_secret(secret)) {
        auto hashed = wire::md5_secret(secret, server.pool->user);
        if (!hashed) return refuse(hashed.error().text);
        secret = *hashed;
      }
      auto proof = wire::md5_answer(secret, parsed->data);
      if (!proof) return refuse(proof.error().text);
      wire::append_password(answer, *proof);
      break;
    }
    case wire::AuthKind::sasl: {
      if (login.scram) return refuse("protocol error: duplicate AuthenticationSASL");
      const std::string digest = host_.server_certificate_digest(server);
      const std::string_view mechanism = wire::choose_scram(parsed->mechanisms, !digest.empty(), false);
      if (mechanism.empty()) return refuse("none of the server's SASL authentication mechanisms are supported");
      login.scram.emplace(wire::ScramClient::Input{.nonce = nonce(), .channel_binding = digest, .mechanism = mechanism});
      auto first = login.scram->first();
      if (!first) return refuse(first.error().text);
      wire::append_sasl_initial_response(answer, mechanism, *first);
      break;
    }
    case wire::AuthKind::sasl_continue: {
      if (!login.scram) return refuse("protocol error: AuthenticationSASLContinue without prior AuthenticationSASL");
      auto challenge = login.scram->on_server_first(parsed->data);
      if (!challenge) return refuse(challenge.error().text);
      login.challenge = *challenge;
      return find_keys(server, *challenge);
    }
    case wire::AuthKind::sasl_final: {
      if (!login.scram) return refuse("protocol error: AuthenticationSASLFinal without prior AuthenticationSASLContinue");
      auto proved = login.scram->on_server_last(parsed->data);
      if (!proved) return refuse("invalid server signature: " + proved.error().text);
      server.pool->keys = login.keys;
      return;
    }
    case wire::AuthKind::unsupported: return refuse("unknown/unsupported auth method");
  }
  server.send(answer);
}

// Hashing takes milliseconds, so known keys are tried first.
void ServerAuthenticator::find_keys(Server& server, const wire::ScramChallenge& challenge) {
  const Credentials shown = directory_.credentials(*server.pool);
  if (shown.keys && shown.keys->challenge == challenge) return answer_challenge(server, shown.keys->keys);
  if (server.pool->keys && server.pool->keys->challenge == challenge) return answer_challenge(server, server.pool->keys->keys);
  if (shown.secret.empty() || wire::is_md5_secret(shown.secret.reveal())) {
    return no_password(server, "SCRAM", "no password of this user is known, and no client has logged in with SCRAM");
  }
  host_.derive_scram_keys(server, shown.secret.reveal(), challenge);
}

void ServerAuthenticator::answer_challenge(Server& server, const wire::ScramKeys& keys) {
  server.login->keys = KnownKeys{server.login->challenge, keys};
  auto last = server.login->scram->last(keys);
  if (!last) return use<ConnectFailures>().login_failed(server, {.text = last.error().text, .sqlstate = "08P01", .at = now()});
  std::string answer;
  wire::append_sasl_response(answer, *last);
  server.send(answer);
}

void ServerAuthenticator::derived(Server& server, const Result<wire::ScramKeys>& keys) {
  if (server.state != ServerState::login || !server.login || !server.login->scram) return;
  if (!keys) return use<ConnectFailures>().login_failed(server, {.text = keys.error().text, .sqlstate = "08P01", .at = now()});
  answer_challenge(server, *keys);
}

}  // namespace pgdba::pool
