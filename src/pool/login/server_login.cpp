#include "pool/login/server_login.h"

#include <algorithm>
#include <utility>

#include "base/base64.h"
#include "base/text.h"
#include "pool/core.h"
#include "pool/login/client_login.h"
#include "pool/servers/cluster_state.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_md5.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

constexpr std::string_view kLoginFailed = "login failed";
constexpr std::string_view kStartingUp = "57P03";  // the server will be there soon: nobody is turned away for it

}  // namespace

void Core::send(Conn& to, std::string_view bytes) {
  if (bytes.empty()) return;
  const Slice slice{bytes.data(), bytes.size()};
  to.backlog = !host_.send(to, {&slice, 1});
}

std::string Core::nonce() {
  std::array<uint8_t, 18> bytes;
  host_.random(bytes);
  return base64_encode({reinterpret_cast<const char*>(bytes.data()), bytes.size()});
}

void Core::server_connected(Server& server) {
  if (server.dead) return;
  const Pool& pool = *server.pool;
  server.state = ServerState::login;
  server.login = std::make_unique<ServerLogin>();
  std::vector<wire::StartupParameter> parameters{{"user", pool.user}, {"database", pool.database->server_name}};
  if (server.replication && server.client != nullptr) {  // in the client's own words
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
  send(server, packet);
}

size_t Core::server_login_input(Server& server, std::string_view in) {
  size_t done = 0;
  wire::Message message;
  while (!server.dead && server.state == ServerState::login) {
    const wire::Scan scan = wire::read_message(in.substr(done), message, wire::kMaxAuthMessage);
    if (scan == wire::Scan::incomplete) return done;
    if (scan == wire::Scan::invalid) {
      login_failed(server, {.text = "server sent an invalid message", .sqlstate = "08P01", .at = now_});
      return in.size();
    }
    done += message.size();
    switch (message.type) {
      case wire::backend::authentication: on_authentication(server, message.body); break;
      case wire::backend::error_response: {
        Failure failure{.text = "login failed", .sqlstate = "08P01", .at = now_, .from_server = true};
        std::string severity = "FATAL";
        if (auto fields = wire::parse_error_response(message.body)) {
          failure.text = fields->message;
          failure.sqlstate = fields->sqlstate;
          severity = fields->localized_severity.empty() ? fields->severity : fields->localized_severity;
        }
        if (failure.sqlstate == "28P01") failure.credentials = credentials_hash(*server.pool);
        // PgBouncer's words, which are others for replication.
        if (server.replication) {
          log_arrival(server, LogLevel::error, "S: login failed: " + severity + ": " + failure.text, false);
          server.close_reason = kLoginFailed;
        } else if (is_at_gate(server, failure)) {
          server.close_reason = kNotYetOpen;
        } else {
          log_arrival(server, LogLevel::warning, "server login failed: " + severity + " " + failure.text, false);
          server.close_reason = failure.text;
        }
        login_failed(server, std::move(failure));
        break;
      }
      case wire::backend::parameter_status:
        if (auto parsed = wire::parse_parameter_status(message.body)) {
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
          login_failed(server, {.text = "server skipped authentication", .sqlstate = "08P01", .at = now_});
        } else {
          logged_in(server);
        }
        break;
      case wire::backend::notice_response:
      case wire::backend::negotiate_protocol_version: break;
      default:
        login_failed(server, {.text = "server sent an unexpected message at login", .sqlstate = "08P01", .at = now_});
    }
  }
  return done;
}

// Nothing that a second attempt would change: whoever waits is told at once.
void Core::no_password(Server& server, const std::string& method, const std::string& why) {
  log_arrival(server, LogLevel::error, "cannot do " + method + " authentication: wrong password type: " + why);
  server.close_reason = "failed to answer authreq";
  login_failed(server, {.text = "server login failed: wrong password type: " + why, .sqlstate = "08P01", .at = now_, .from_server = true,
                        .credentials = credentials_hash(*server.pool)});
}

void Core::on_authentication(Server& server, std::string_view body) {
  ServerLogin& login = *server.login;
  const auto refuse = [&](const std::string& text) {
    login_failed(server, {.text = "failed to answer authreq: " + text, .sqlstate = "08P01", .at = now_});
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
  send(server, answer);
}

// Hashing takes milliseconds, so keys that are known go first.
void Core::find_keys(Server& server, const wire::ScramChallenge& challenge) {
  const Credentials shown = directory_.credentials(*server.pool);
  if (shown.keys && shown.keys->challenge == challenge) return answer_challenge(server, shown.keys->keys);
  if (server.pool->keys && server.pool->keys->challenge == challenge) return answer_challenge(server, server.pool->keys->keys);
  if (shown.secret.empty() || wire::is_md5_secret(shown.secret.reveal())) {
    return no_password(server, "SCRAM", "no password of this user is known, and no client has logged in with SCRAM");
  }
  host_.derive_scram_keys(server, shown.secret.reveal(), challenge);
}

void Core::answer_challenge(Server& server, const wire::ScramKeys& keys) {
  server.login->keys = KnownKeys{server.login->challenge, keys};
  auto last = server.login->scram->last(keys);
  if (!last) return login_failed(server, {.text = last.error().text, .sqlstate = "08P01", .at = now_});
  std::string answer;
  wire::append_sasl_response(answer, *last);
  send(server, answer);
}

void Core::logged_in(Server& server) {
  --server.pool->connecting;
  server.state = ServerState::busy;
  server.transaction.ready('I');
  if (server.arrival.witness_port != 0) return ask_for_witness(server);
  if (!server_kind_.identifies(server)) verify(server);
}

void Core::verify(Server& server) {
  const bool takes_sql = !(server.replication && server.client->physical) && ServerKind::is_postgresql(*server.pool);
  const std::string question = takes_sql ? directory_.verify_query(*server.pool) : std::string();
  server.login->checked = !server.replication && !question.empty();
  if (!question.empty()) return start_chore(server, Chore::verify, question);
  if (expects_primary(*server.pool) && settings_.rules.verify_first) {
    for (const auto& [name, value] : server.login->welcome) {
      if (name != "in_hot_standby" || value != "on") continue;
      host_.suspect_leader();
      return login_failed(server, {.text = std::string(kNotYetPrimary), .sqlstate = "08006", .at = now_});
    }
  }
  accepted(server);
}

// A login costs the new primary more than the first commit does, so one that has succeeded waits for the promotion.
void Core::verify_answered(Server& server) {
  server.login->checked = false;
  if (!is_for_readers(*server.pool)) server.starts = starts_of(server.arrival.row);
  std::string why = directory_.judge(server, std::exchange(server.arrival.row, {}));
  if (server.arrival.ahead) return trade_servers(*server.pool);  // it has only been asked so that its next answer is quick
  const bool waited = server.arrival.early;
  server.arrival.early = (why == kNotYetPrimary || why == kNotYetOpen) && !server.replication && !over(server.arrival.since, now_, kPromotionTakes);
  if (why.empty()) return accepted(server);
  if (!server.arrival.early) return login_failed(server, {.text = std::move(why), .sqlstate = "08006", .at = now_});
  if (!waited) host_.suspect_leader();
  wait_for_promotion(server);
}

// The server is the right one.
void Core::accepted(Server& server) {
  Pool& pool = *server.pool;
  pool.failure.reset();
  pool.gated_since.erase(server.address);
  rouse_servers(pool, Rouse::all);
  if (server.replication) return replication_accepted(server);
  if (go_nearby(server)) return;
  pool.times.crowded_at = 0;
  server.reported = server.login->welcome;
  for (const auto& [name, value] : server.reported) {
    if (name == "server_encoding") server.traits.utf8 = value == "UTF8";
    if (name == "server_version") server.traits.has_transaction_timeout = parse_int(value.substr(0, 2)).value_or(0) >= 17;
  }
  server.login->checked = checks_logins(pool);
  if (server.login->checked) return login_checks_.probe(server);
  probe_done(server);
}

void Core::probe_done(Server& server) {
  Pool& pool = *server.pool;
  server.login->checked = pool.access.doubts_server = false;
  if (!pool.database->connect_query.empty()) {
    start_chore(server, Chore::connect_query, pool.database->connect_query);
    return;
  }
  new_server(server);
}

// What connect_query has set there is where the sessions of its clients begin.
void Core::connect_query_done(Server& server) {
  if (tracking_of(*server.pool) == Tracking::off) return new_server(server);
  server.left.traces.add(traces_of(server.pool->database->connect_query));  // has names that PostgreSQL does not list
  tracker_.ask_session(server, trace::settings);
}

void Core::new_server(Server& server) {
  Pool& pool = *server.pool;
  log_arrivals_of(server);
  new_welcome(server);
  server.login.reset();
  if (server.start) server.start->parameters = *server.parameters;
  now_free(server);
  open_servers(pool);  // for those who wait still
}

void Core::login_failed(Server& server, Failure failure) {
  if (server.dead) return;
  if (server.arrival.witness_port != 0) return stay_with_tcp(server, failure.text);
  if (server_kind_.doubts(server, failure)) return;
  Pool& pool = *server.pool;
  if (server.arrival.ahead) {  // no warning: a standby may refuse what it takes as the primary
    pool.to_trade = 0;
    server.arrival.lines.clear();
    return close_server(server, "no connection in advance: " + failure.text);
  }
  if (!failure.from_server) log_arrival(server, LogLevel::warning, failure.text);  // else it has been said
  server.arrival.failed_as_before = is_logged(pool, server.address + " " + failure.text);
  const std::string why = failure.from_server ? server.close_reason : failure.text;
  // In a cluster it may be the server that is wrong, not the user: the next one decides.
  failure.transient = makes_room(server, failure);
  const bool refused = failure.from_server && failure.sqlstate != kStartingUp && !moving(pool, failure) && !failure.transient;
  const bool of_route = pool.database->route == Route::primary && !refused && !failure.transient;
  Client* own = server.replication ? server.client : nullptr;
  if (own != nullptr && refused) {  // what is wrong with this one is wrong with no other
    own->server = nullptr;
    server.client = nullptr;
    close_server(server, why);
    const bool said = why == kLoginFailed;
    const std::string text = (said ? why + ": " : "") + failure.text;
    return close_client(*own, {.sqlstate = failure.sqlstate, .text = text, .reason = said ? kLoginFailed : std::string_view()});
  }
  pool.failure = failure;
  if (is_for_readers(pool) && moving(pool, failure)) replica_reads_.connect_failed(pool, server.member);
  const Moment attempted_at = server.connected_at;
  close_server(server, why);
  if (of_route) host_.suspect_leader();
  // What PostgreSQL says of this user or database holds for everybody who waits here, unless another server will be free for them.
  if (failure.transient) return;
  if (!refused || others_serve(pool)) return login_checks_.serve_newcomers(pool);
  for (ClientQueue* queue : {&pool.waiting, &pool.newcomers, &pool.replicas}) {
    // The refusal may be outdated for a client that arrived after the attempt began. The next attempt decides, if one is running.
    const bool retrying = queue == &pool.newcomers && pool.connecting > 0 && !too_early(pool);
    while (!queue->empty() && !(retrying && queue->front().request_at > attempted_at))
      close_client(queue->front(), {.sqlstate = failure.sqlstate, .text = failure.text});
  }
}

// PostgreSQL has no connection slot left. True: idle servers of other pools are being closed, so another attempt is worthwhile.
bool Core::makes_room(const Server& server, const Failure& failure) {
  constexpr Micros kBackendsExit = 700ms;
  if (failure.sqlstate != "53300" || !failure.from_server) return false;
  Pool& pool = *server.pool;
  const auto names = [&](std::string_view kind) { return failure.text.find(kind) != std::string::npos; };
  const int waiting = static_cast<int>(pool.waiting.size()) - pool.connecting + 1;
  const Crowding crowding{server.address, pool.database->name, pool.user, names("for database") ? pool.database->server_name : "",
                          names("for role \"") ? pool.user : "", std::clamp(waiting, 1, std::max(1, pool_size(pool) - pool.servers + 1))};
  const int closed = give_way(crowding);
  const bool elsewhere = closed < crowding.servers && host_.give_way_elsewhere(crowding);
  if (closed != 0 || (elsewhere && (pool.times.crowded_at == 0 || over(pool.times.crowded_at, now_, 5s)))) pool.times.crowded_at = now_;
  return pool.times.crowded_at != 0 && !over(pool.times.crowded_at, now_, kBackendsExit);
}

size_t Core::credentials_hash(const Pool& pool) {
  const Credentials shown = directory_.credentials(pool);
  return std::hash<std::string>{}(shown.secret.reveal() + (shown.keys ? shown.keys->challenge.salt : "")) | 1;
}

// A client has logged in with the role's new password.
void Core::forget_outdated_failure(Pool& pool) {
  if (pool.failure && pool.failure->credentials != 0 && pool.failure->credentials != credentials_hash(pool)) pool.failure.reset();
}

// Whether a server of ours is in and comes back for the next client, perhaps after a promotion. One that is marked, as after RECONNECT, does not.
bool Core::others_serve(const Pool& pool) {
  for (const ServerList* list : {&pool.idle, &pool.lent, &pool.busy}) {
    for (const Server& server : *list) {
      if ((!server.login || server.arrival.early) && !server.replication && !server.close_when_free) return true;
    }
  }
  return false;
}

// Whether this failure may come from the primary's being on the move: it goes away, starts, or is gated (28000, the gate of G4).
bool Core::moving(const Pool& pool, const Failure& failure) const {
  const bool gated = failure.sqlstate == "28000" && failure.text.find("pg_hba.conf") != std::string::npos;  // NOLOGIN has the same code
  return pool.database->route != Route::fixed && (!failure.from_server || failure.sqlstate.starts_with("57P") || gated);
}

}  // namespace pgdba::pool
