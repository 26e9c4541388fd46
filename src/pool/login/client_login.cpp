#include "pool/login/client_login.h"

#include <algorithm>
#include <utility>

#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_md5.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

constexpr std::string_view kWrongPassword = "password authentication failed";
constexpr std::string_view kWrongProof = "SASL authentication failed";

bool is_verifier(const std::string& secret) { return secret.starts_with("SCRAM-SHA-256$"); }

// The time does not depend on where they differ.
bool same_text(std::string_view a, std::string_view b) {
  unsigned difference = a.size() == b.size() ? 0 : 1;
  for (size_t i = 0; i < std::min(a.size(), b.size()); ++i) difference |= static_cast<unsigned char>(a[i] ^ b[i]);
  return difference == 0;
}

}  // namespace

// Defined here, where ClientLogin is complete.
Client::Client() = default;
Client::~Client() = default;

size_t ClientAuthenticator::input(Client& client, std::string_view in) {
  size_t done = 0;
  while (takes_input(client, ClientState::login) && done < in.size()) {
    ClientLogin& login = *client.login;
    switch (login.stage) {
      case LoginStage::first_packet: {
        auto packet = wire::parse_first_packet(in.substr(done));
        if (!packet) {
          client.close({.text = packet.error().text});
          return in.size();
        }
        if (!*packet) return done;
        done += (*packet)->size;
        if (!first_packet(client, **packet, in.size() - done)) return done;
        break;
      }
      case LoginStage::password:
      case LoginStage::sasl_first:
      case LoginStage::sasl_last: {
        wire::Message message;
        const wire::Scan scan = wire::read_message(in.substr(done), message, wire::kMaxAuthMessage);
        if (scan == wire::Scan::incomplete) return done;
        if (scan == wire::Scan::invalid || (message.type != wire::frontend::password && message.type != wire::frontend::terminate)) {
          client.close({.text = "broken message during login"});
          return in.size();
        }
        done += message.size();
        if (message.type == wire::frontend::terminate) {
          client.close({});
          return in.size();
        }
        on_password_message(client, message.body);
        break;
      }
      case LoginStage::handshake:
      case LoginStage::secret:
      case LoginStage::deriving: return done;  // the input is kept
      case LoginStage::cancelling: return in.size();
    }
  }
  return done;
}

// False: no more input is read now. `more` bytes followed the packet.
bool ClientAuthenticator::first_packet(Client& client, const wire::FirstPacket& packet, size_t more) {
  ClientLogin& login = *client.login;
  switch (packet.kind) {
    case wire::FirstKind::ssl_request:
    case wire::FirstKind::tls_hello: {
      const bool direct = packet.kind == wire::FirstKind::tls_hello;
      if (login.tls_asked) {
        client.close({.text = "unexpected request for encryption"});
        return false;
      }
      login.tls_asked = true;
      const bool accept = directory_.tls_policy(client) == Tls::accept;
      if (direct && !accept) {
        client.close({});
        return false;
      }
      if (!accept) {
        client.send("N");
        return true;
      }
      // Plain bytes behind the request would be taken for encrypted ones.
      if (!direct && more != 0) {
        client.close({.text = "received unencrypted data after SSL request"});
        return false;
      }
      if (!direct) client.send("S");
      login.stage = LoginStage::handshake;
      host_.start_tls(client);
      return false;
    }
    case wire::FirstKind::gssenc_request:
      if (login.gss_asked) {
        client.close({.text = "unexpected request for encryption"});
        return false;
      }
      login.gss_asked = true;
      client.send("N");
      return true;
    case wire::FirstKind::cancel_request:
      login.stage = LoginStage::cancelling;
      login.cancel_key = packet.cancel;
      return false;
    case wire::FirstKind::protocol_2:
      client.close({.text = "old V2 protocol not supported"});
      return false;
    case wire::FirstKind::startup: break;
  }
  if (std::string why = directory_.may_begin(client); !why.empty()) {
    client.close({.text = why});
    return false;
  }
  return read_startup(client, packet) && begin_login(client);
}

void ClientAuthenticator::tls_ready(Client& client) {
  if (client.state != ClientState::login) return;
  client.login->stage = LoginStage::first_packet;
}

// Chooses the authentication method and starts it. True: the client's response can be read.
bool ClientAuthenticator::begin_login(Client& client) {
  ClientLogin& login = *client.login;
  host_.log(LogLevel::info, &client, "login attempt");
  if (const RouteState& state = route(Route::primary); state.rejects && directory_.follows_cluster(login.database)) {
    client.close({.sqlstate = "57P03", .text = state.why});  // libpq then tries its next host
    return false;
  }
  if (refuses_unreachable(client)) return false;
  login.method = directory_.method_for(client, login.database, client.user_name);
  switch (login.method) {
    case Method::reject: client.close({.sqlstate = "28000", .text = "login rejected"}); return false;
    case Method::none: client.close({.sqlstate = "28000", .text = "no authentication method is found"}); return false;
    case Method::any: authenticated(client); return false;
    default: break;
  }
  Directory::Lookup found = directory_.secret_of(client, login.database, client.user_name);
  if (client.closing()) return false;  // by the directory
  if (found.pending) {
    login.stage = LoginStage::secret;
    client.want_input(false);
    return false;
  }
  login.secret = std::move(found.secret);
  return request_password(client);
}

void ClientAuthenticator::secret_found(Client& client, std::optional<Secret> secret) {
  if (client.state != ClientState::login || client.login->stage != LoginStage::secret) return;
  ClientLogin& login = *client.login;
  client.want_input(true);
  if (login.password.empty()) {
    login.secret = std::move(secret);
    login.queried = true;
    if (!request_password(client)) return;
  } else {  // PAM or LDAP has checked it. An unknown user is refused only now, so that the timing is the same.
    const std::string password = std::exchange(login.password, {});
    if (!secret || !login.secret) return wrong_password(client, "");
    directory_.remember_password(client.user_name, Secret(password));
    authenticated(client);
  }
  if (!client.held.empty()) client.resume();
}

bool ClientAuthenticator::request_password(Client& client) {
  ClientLogin& login = *client.login;
  const std::string stored = login.secret ? login.secret->reveal() : std::string();
  std::string request;
  // This is logged, but not revealed to the client.
  if (!login.secret) host_.log(LogLevel::info, &client, "no such user: " + client.user_name);
  if (login.method == Method::trust || login.method == Method::external) {
    if (login.secret) {
      authenticated(client);
    } else {
      if (login.method == Method::trust && login.queried) client.close({.text = "no such user"});
      else if (login.method == Method::trust) client.close({.sqlstate = "28P01", .text = "\"trust\" authentication failed"});
      else client.close({.sqlstate = "28000", .text = "login rejected"});
    }
    return false;
  }
  if (login.method == Method::password || login.method == Method::outside) {
    wire::append_authentication_cleartext(request);
    login.stage = LoginStage::password;
    client.send(request);
    return true;
  }
  const bool by_scram = login.method == Method::scram || is_verifier(stored) || (stored.empty() && directory_.mostly_scram());
  if (!by_scram) {
    std::array<uint8_t, 4> salt;
    host_.random(salt);
    login.salt.assign(reinterpret_cast<const char*>(salt.data()), salt.size());
    wire::append_authentication_md5(request, login.salt);
    login.stage = LoginStage::password;
    client.send(request);
    return true;
  }
  // Unknown users, and those whose password is stored in clear text, get a salt of the pooler.
  login.verifier = directory_.mock(client.user_name);
  if (is_verifier(stored)) {
    if (auto parsed = wire::parse_scram_verifier(stored)) login.verifier = *parsed;
  }
  const std::string digest = directory_.certificate_digest(client);
  wire::append_authentication_sasl(request, wire::ScramServer::mechanisms(!digest.empty()));
  login.stage = LoginStage::sasl_first;
  client.send(request);
  return true;
}

void ClientAuthenticator::on_password_message(Client& client, std::string_view body) {
  ClientLogin& login = *client.login;
  const std::string stored = login.secret ? login.secret->reveal() : std::string();
  if (login.stage == LoginStage::sasl_first) {
    auto first = wire::parse_sasl_initial_response(body);
    if (!first || !first->data) return wrong_password(client, "broken SASL message");
    login.sasl_mechanism = first->mechanism;
    login.sasl_first = *first->data;
    const bool plain = !stored.empty() && !is_verifier(stored) && !wire::is_md5_secret(stored);
    if (wire::is_md5_secret(stored)) host_.log(LogLevel::error, &client, "SCRAM authentication failed: user has MD5 secret");
    if (!plain) return begin_scram(client, is_verifier(stored));
    // The keys are usually cached. The delay of hashing would reveal that the user exists.
    if (auto keys = directory_.derived_keys(client.user_name, *login.secret, login.verifier->challenge)) return begin_with_keys(client, *keys);
    return derive(client, stored);
  }
  if (login.stage == LoginStage::sasl_last) {
    auto answer = login.scram->on_last(body);
    if (!answer) return wrong_password(client, "");
    wire::append_authentication_sasl_final(login.answer, *answer);
    if (is_verifier(stored)) directory_.remember(client.user_name, {login.verifier->challenge, *login.scram->keys()});
    return authenticated(client);
  }
  auto password = wire::parse_password(body);
  if (!password) return wrong_password(client, "");
  if (password->empty()) return client.close({.sqlstate = "28P01", .text = "empty password returned by client"});
  if (!login.salt.empty()) {
    std::string secret = stored;
    if (!secret.empty() && !wire::is_md5_secret(secret)) secret = wire::md5_secret(secret, client.user_name).value_or("");
    // The response of an unknown user is also compared, with a random value.
    const std::string against = secret.empty() ? wire::md5_secret(nonce(), client.user_name).value_or("") : secret;
    const bool right = wire::md5_answer_matches(against, login.salt, *password) && !secret.empty();
    return right ? authenticated(client) : wrong_password(client, "");
  }
  if (login.method == Method::outside) {
    login.password = *password;
    login.stage = LoginStage::secret;
    client.want_input(false);
    return directory_.check_password(client, Secret(std::string(*password)));
  }
  // The password is always hashed, even for an unknown user, so that the timing is the same.
  auto verifier = wire::parse_scram_verifier(stored);
  login.verifier = verifier ? *verifier : directory_.mock(client.user_name);
  login.password = *password;
  derive(client, login.password);
}

// No input is read meanwhile.
void ClientAuthenticator::derive(Client& client, std::string_view password) {
  client.login->stage = LoginStage::deriving;
  client.want_input(false);
  host_.derive_scram_keys(client, password, client.login->verifier->challenge);
}

// For a password in clear text and its keys.
bool ClientAuthenticator::password_matches(const Client& client, std::string_view password, const wire::ScramKeys& keys) const {
  const ClientLogin& login = *client.login;
  const std::string stored = login.secret ? login.secret->reveal() : std::string();
  if (stored.empty()) return false;
  if (is_verifier(stored)) return wire::scram_keys_match(keys, *login.verifier);
  if (wire::is_md5_secret(stored)) return same_text(wire::md5_secret(password, client.user_name).value_or(""), stored);
  return same_text(password, stored);
}

void ClientAuthenticator::begin_with_keys(Client& client, const wire::ScramKeys& keys) {
  auto verifier = wire::make_verifier(keys, client.login->verifier->challenge);
  if (!verifier) return wrong_password(client, "");
  client.login->verifier = *verifier;
  begin_scram(client, true);
}

void ClientAuthenticator::begin_scram(Client& client, bool may_succeed) {
  ClientLogin& login = *client.login;
  login.scram.emplace(wire::ScramServer::Input{.verifier = *login.verifier, .may_succeed = may_succeed, .nonce = nonce(),
                                               .channel_binding = directory_.certificate_digest(client)});
  auto answer = login.scram->on_first(login.sasl_mechanism, login.sasl_first);
  if (!answer) return wrong_password(client, answer.error().text);
  std::string bytes;
  wire::append_authentication_sasl_continue(bytes, *answer);
  login.stage = LoginStage::sasl_last;
  client.send(bytes);
}

void ClientAuthenticator::derived(Client& client, const Result<wire::ScramKeys>& keys) {
  if (client.state != ClientState::login || client.login->stage != LoginStage::deriving) return;
  ClientLogin& login = *client.login;
  if (!keys) return wrong_password(client, "");
  client.want_input(true);
  if (!login.password.empty()) {  // a password in clear text
    const std::string password = std::exchange(login.password, {});
    if (!password_matches(client, password, *keys)) return wrong_password(client, "");
    const std::string& stored = login.secret->reveal();
    if (is_verifier(stored)) directory_.remember(client.user_name, {login.verifier->challenge, *keys});
    if (is_verifier(stored) || wire::is_md5_secret(stored)) directory_.remember_password(client.user_name, Secret(password));
    authenticated(client);
  } else {
    directory_.keep_derived(client.user_name, *login.secret, {login.verifier->challenge, *keys});
    begin_with_keys(client, *keys);
  }
  if (!client.held.empty()) client.resume();
}

void ClientAuthenticator::wrong_password(Client& client, std::string_view detail) {
  const ClientLogin& login = *client.login;
  const bool by_scram = login.salt.empty() && (login.method == Method::scram || login.method == Method::md5);
  if (by_scram) host_.log(LogLevel::error, &client, std::string(kWrongPassword) + (detail.empty() ? "" : ": ") + std::string(detail));
  client.close({.sqlstate = "28P01", .text = by_scram ? kWrongProof : kWrongPassword});
}

// The client has authenticated. Errors in the rest of its startup packet can now be reported.
void ClientAuthenticator::authenticated(Client& client) {
  ClientLogin& login = *client.login;
  if (login.database == "pgbouncer") {
    if (std::string why = directory_.may_use_console(client, login.method != Method::any); !why.empty()) {
      client.close({.text = why});
      return;
    }
    client.unlink();
    wire::append_authentication_ok(login.answer);
    client.send(login.answer);
    client.login.reset();
    client.state = ClientState::console;
    host_.console_begins(client);
    return;
  }
  if (refuses_unreachable(client)) return;
  Database* database = directory_.database(login.database);
  if (database == nullptr) {
    host_.log(LogLevel::info, &client, "login failed: db=" + login.database + " user=" + client.user_name);
    const std::string text = "no such database: " + login.database;
    return client.close({.sqlstate = "3D000", .text = text});
  }
  if (context_.disabled_databases.contains(database->name)) {
    const std::string text = "database \"" + database->name + "\" is disabled";
    return client.close({.text = text});
  }
  if (login.method == Method::any) {
    if (!database->forced_user) {
      host_.log(LogLevel::error, &client, "auth_type=any requires forced user");
      return client.close({.text = "bouncer config error"});
    }
    client.user_name = *database->forced_user;  // the client's user name is ignored
  }
  if (!login.refused_parameter.empty()) {
    const std::string text = login.refused_parameter;
    return client.close({.text = text});
  }
  client.user = directory_.settings_of(client.user_name);
  if (std::string why = directory_.admit_client(client, *database); !why.empty()) {
    return client.close({.text = why});  // 08P01, as in PgBouncer
  }
  client.counted = true;
  wire::append_authentication_ok(login.answer);
  const std::string server_user = database->forced_user.value_or(client.user_name);
  Pool& pool = use<Registry>().pool_for(*database, server_user, directory_.settings_of(server_user));
  use<Admission>().admit(client, pool);
}

Client& ClientAuthenticator::accept(void* socket) {
  auto* client = new Client;  // Registry deletes it
  client->context = &context_;
  client->id = ledger_.new_id();
  client->socket = socket;
  client->connected_at = client->input_at = client->request_at = now();
  client->parameters = parameters_.empty();
  client->login = std::make_unique<ClientLogin>();
  use<Registry>().add(*client);
  logins_.push_back(*client);
  return *client;
}

bool ClientAuthenticator::drop_oldest_login() {
  if (logins_.empty()) return false;
  logins_.front().close({.sqlstate = "53300", .text = "too many connections that have not logged in"});
  return true;
}

Client& ClientAuthenticator::open_own(Pool& pool) {
  Client& client = accept(nullptr);
  client.unlink();
  client.login.reset();
  client.own = true;
  client.state = ClientState::idle;
  client.pool = &pool;
  client.user_name = pool.user;
  ++pool.clients;
  return client;
}

bool ClientAuthenticator::refuses_unreachable(Client& client) {
  if (!route(Route::primary).unreachable || context_.paused) return false;
  const std::string& database = client.login->database;  // empty before the startup packet, and for a cancel request
  if (database.empty() || context_.is_paused(database) || !directory_.leads_to_primary(database)) return false;
  client.close(kLoginRefused);
  return true;
}

}  // namespace pgdba::pool
