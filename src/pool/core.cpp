#include "pool/core.h"

#include <algorithm>
#include <utility>

#include "pool/login/client_login.h"
#include "pool/login/server_login.h"
#include "pool/recovery/recovery.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// The client has only the beginning of a message: it would take whatever we say now for the rest of it.
bool in_the_middle(const Server& server, const Settings& settings) {
  return server.pass != 0 && server.chore == Chore::none && settings.rules.whole_messages;
}

}  // namespace

// Here, where the logins are whole types.
Client::Client() : Conn(true) {}
Client::~Client() = default;
Server::Server() : Conn(false) {}
Server::~Server() = default;

Core::Core(Host& host, Directory& directory, Ledger& ledger, const Settings& settings, StatementTable::Digest digest, size_t worker)
    : host_(host), directory_(directory), ledger_(ledger), settings_(settings), statement_relay_(*this, digest), parameters_(settings.tracked),
      guard_(*this, settings, digest), worker_(worker) {}

Core::~Core() {
  while (!clients_.empty()) {
    Client& client = clients_.front();
    client.dead = true;
    clients_.pop_front();
    delete &client;
  }
  for (const auto& pool : pools_) {
    for (ServerList* list : {&pool->idle, &pool->lent, &pool->busy, &pool->arriving}) {
      list->clear_and_dispose([](Server* server) { delete server; });
    }
  }
  free_dead();
}

Client& Core::accept(void* socket) {
  auto* client = new Client;  // tidy() deletes it
  client->id = ledger_.new_id();
  client->socket = socket;
  client->connected_at = client->input_at = client->request_at = now_;
  client->session.parameters = parameters_.empty();
  client->login = std::make_unique<ClientLogin>();
  clients_.push_back(*client);
  logins_.push_back(*client);
  return *client;
}

bool Core::drop_oldest_login() {
  if (logins_.empty()) return false;
  close_client(logins_.front(), {.sqlstate = "53300", .text = "too many connections that have not logged in"});
  return true;
}

Client& Core::open_own(Pool& pool) {
  Client& client = accept(nullptr);
  client.queue.unlink();
  client.login.reset();
  client.own = true;
  client.state = ClientState::idle;
  client.pool = &pool;
  client.user_name = pool.user;
  ++pool.clients;
  return client;
}

void Core::client_input(Client& client, std::string_view bytes) {
  if (client.dead) return;
  client.input_at = now_;
  if (client.recovery && !bytes.empty()) [[unlikely]] return recoveries_.input(client, bytes);
  const size_t fresh = bytes.size();
  std::string joined;
  if (!client.held.empty()) {
    joined.swap(client.held);
    joined.append(bytes);
    bytes = joined;
  }
  size_t done = 0;
  if (client.state == ClientState::login) {
    done = client_login_input(client, bytes);
  } else if (client.pool != nullptr) {
    client.pool->stats.received += fresh;
  }
  // The login may be over, the client may have a server now: what is left goes on.
  if (!client.dead && client.state == ClientState::console) done += host_.console_input(client, bytes.substr(done));
  if (!client.dead && client.state == ClientState::idle) done += idle_input(client, bytes.substr(done));
  if (!client.dead && client.state == ClientState::active && client.server->chore == Chore::none) {
    done += forward_requests(client, bytes.substr(done));
  }
  if (!client.dead) keep(client, joined, bytes, done);
}

// What has not been dealt with. `joined` holds the bytes if they were put together: it is taken as it is, so that a long
// message is not copied again with each piece.
void Core::keep(Conn& conn, std::string& joined, std::string_view bytes, size_t done) {
  if (done >= bytes.size()) return;
  if (joined.empty()) {
    conn.held.assign(bytes.substr(done));
    return;
  }
  joined.erase(0, done);
  conn.held = std::move(joined);
}

// What a client without a server says, up to the first message that needs one; then it has one, or waits for it.
size_t Core::idle_input(Client& client, std::string_view in) {
  size_t done = 0;
  while (done < in.size()) {
    if (client.pass != 0) {  // the rest of a message that nobody wants
      const size_t more = std::min<size_t>(client.pass, in.size() - done);
      client.pass -= static_cast<uint32_t>(more);
      done += more;
      continue;
    }
    const size_t have = in.size() - done;
    if (have < wire::kHeadSize) return done;
    const char type = in[done];
    const uint32_t length = wire::load_u32(in.data() + done + 1);
    if (length < wire::kMinLength || length > settings_.max_packet_size || !wire::is_frontend_type(type)) {
      close_client(client, {.text = "unknown pkt"});
      return in.size();
    }
    const size_t size = size_t{length} + 1;
    if (type == wire::frontend::terminate) {
      close_client(client, {});
      return in.size();
    }
    // Left over from a COPY that the server has refused already; PostgreSQL ignores these, too.
    if (type == wire::frontend::copy_data || type == wire::frontend::copy_done || type == wire::frontend::copy_fail) {
      client.pass = static_cast<uint32_t>(size);
      continue;
    }
    if (size > have && size <= kCollect) return done;
    request_server(client, in.substr(done));
    return done;
  }
  return done;
}

void Core::client_gone(Client& client) {
  if (client.server != nullptr && client.server->guard.active()) {
    if (std::string commit = guard_.held_commit(client); !commit.empty()) orphans_.adopt(*client.server, std::move(commit));
  }
  if (!client.dead) close_client(client, {.text = {}, .reason = "client unexpected eof"});
}

void Core::send_error(Client& client, std::string_view severity, std::string_view sqlstate, std::string_view text) {
  wire::ErrorFields fields;
  fields.severity = severity;
  fields.sqlstate = sqlstate;
  fields.message = text;
  std::string message;
  if (severity == "NOTICE") wire::append_notice(message, fields);
  else wire::append_error(message, fields);
  send(client, message);
}

void Core::close_client(Client& client, const Farewell& farewell) {
  if (client.dead) return;
  if (client.recovery) return recoveries_.close(client, farewell);
  if (!farewell.text.empty()) host_.log(LogLevel::warning, &client, "pooler error: " + std::string(farewell.text));
  if (!client.own) {
    const std::string_view why = !farewell.reason.empty() ? farewell.reason : !farewell.text.empty() ? farewell.text : "client close request";
    host_.log(LogLevel::info, &client, "closing because: " + std::string(why));
  }
  if (!farewell.text.empty()) {
    host_.log_first(client);
    if (client.login && !client.login->answer.empty()) send(client, client.login->answer);
    if (client.server == nullptr || !in_the_middle(*client.server, settings_)) send_error(client, farewell.severity, farewell.sqlstate, farewell.text);
  }
  if (client.login) client.login->cancel_sent = farewell.reason == kCancelDelivered;
  client.queue.unlink();
  if (client.pool != nullptr) publish(*client.pool);
  Server* server = client.server;
  const bool asked = server != nullptr && server->chore == Chore::session;
  const bool owes = server != nullptr && !asked && (server->ours.hidden != 0 || !server->requests.clean() || server->transaction.status() != 'I' || server->copying ||
                                          server->chore != Chore::none || server->pass != 0 || client.pass != 0);
  // Where its last answer was one that we made up, the server has not been asked yet.
  if (server != nullptr) SessionTracker::leave_behind(*server, client.session.pins | (asked || owes ? 0 : tracker_.unknown_of(*server)));
  if (client.session.pins != 0) tracker_.pin(client, 0);
  if (client.pool != nullptr) --client.pool->clients;
  if (client.counted) directory_.forget_client(client, *client.pool->database);
  if (client.owns_pid) ledger_.release_pid(static_cast<uint32_t>(client.cancel_key >> 32));
  if (!signals_.idle()) signals_.client_closed(client);
  if (client.cancel_key != 0) keys_.erase(client.cancel_key);
  client.dead = true;
  client.server = nullptr;
  host_.close(client);
  dead_.push_back(&client);
  client.all.unlink();
  if (server == nullptr && client.session.draw != 0) picker_.client_closed(client);
  if (server == nullptr) return;
  server->client = nullptr;
  server->parting.cut_off = client.pass != 0;
  if (client.session_mode) server->left.reset_due = true;
  if (asked) {
    move(*server, ServerState::busy, server->pool->busy);  // it is let go when it has answered
  } else if (owes || client.replication) {
    close_server(*server, farewell.text.empty() ? "client disconnect while server was not ready" : farewell.text);
  } else {
    want_input(*server, true);
    release(*server);
  }
}

void Core::close_server(Server& server, std::string_view why) {
  if (server.dead) return;
  if (server.orphan) return orphans_.close(server, why);
  Pool& pool = *server.pool;
  if (!server.arrival.failed_as_before) {
    log_arrivals_of(server);
    host_.log(LogLevel::info, &server, "closing because: " + std::string(why));
  }
  server.dead = true;
  if (server.left.exports_snapshot) replica_reads_.snapshot_ended(server);
  server.list.unlink();
  if (!cancelers_.empty()) end_cancels(server.id);
  --pool.servers;
  if (server.state == ServerState::connecting || server.state == ServerState::login) --pool.connecting;
  ledger_.give_server(pool);
  Client* client = server.client;
  const bool unsent = client != nullptr && (server.chore == Chore::login || server.chore == Chore::position || server.chore == Chore::inquiry ||
                                            server.chore == Chore::catalog);  // of its requests
  server.client = nullptr;
  if (client != nullptr && client->pass != 0) server.parting.cut_off = true;
  // Behind half a message it would be taken for more of that: a Query that lacks two bytes would be carried out.
  if (server.state != ServerState::connecting && server.state != ServerState::login && !server.parting.cut_off) {
    std::string bye;
    wire::append_terminate(bye);
    const Slice slice{bye.data(), bye.size()};
    host_.send(server, {&slice, 1});
  }
  host_.close(server);
  dead_.push_back(&server);
  if (client != nullptr && !client->dead) {
    client->server = nullptr;
    if (client->state == ClientState::welcome) pool.replicas.push_back(*client);  // gets another one
    else if (unsent) client->state = ClientState::waiting, pool.waiting.push_front(*client);
    else close_client(*client, in_the_middle(server, settings_) ? Farewell{} : farewell_of(server));
  }
  publish(pool);
  if (server.login) rouse_servers(pool, Rouse::one);
  open_servers(pool);
  if (unsent) serve_queue(pool);
  if (server.state == ServerState::busy && !server.login) login_checks_.serve_newcomers(pool);
  if (server_gone_) server_gone_();
}

// What the client of a server that has died is told: nothing that is not certain, and nothing twice.
Farewell Core::farewell_of(const Server& server) const {
  if (server.parting.said_goodbye) return {};  // in the server's own words
  // A client that keeps its server is ready for requests before it has sent any.
  if (server.transaction.may_commit() && !server.requests.clean() && settings_.rules.doubt_is_said) return kCommitUnknown;
  if (server.transaction.status() != 'I' || !server.requests.empty()) {
    return {.sqlstate = "08006", .text = "server connection lost: the transaction was rolled back"};
  }
  if (server.term < route(server.pool->database->route).term) {
    return {.sqlstate = "57P01", .text = "the primary has moved, and this session cannot follow it: connect again"};
  }
  return {.sqlstate = "08006", .text = "server conn crashed?"};
}

void Core::server_lost(Server& server, std::string_view why) {
  if (server.dead) return;
  if (server.orphan) return orphans_.close(server, why);
  if (server.login || server.state == ServerState::connecting) {  // not accepted yet
    login_failed(server, {.text = std::string(why), .sqlstate = "08006", .at = now_, .from_server = false});
    return;
  }
  note_loss(*server.pool);
  if (!server.input_wanted) return;  // its last words lie unread; the shell comes to the end again behind them
  recoveries_.server_lost(server, LossCause::closed, why);
}

void Core::drained(Conn& conn) {
  if (conn.dead) return;
  conn.backlog = false;
  if (conn.is_client) {
    auto& client = static_cast<Client&>(conn);
    if (client.server != nullptr) {
      pace(*client.server, client);
      if (client.server->chore == Chore::none) pace(client, *client.server);
    }
  } else {
    auto& server = static_cast<Server&>(conn);
    if (server.client != nullptr && server.chore == Chore::none) pace(*server.client, server);
  }
}

Pool& Core::pool_for(Database& database, const std::string& server_user, const User* user) {
  for (const auto& pool : pools_) {
    if (pool->database == &database && pool->user == server_user) return *pool;
  }
  auto pool = std::make_unique<Pool>();
  pool->database = &database;
  pool->user = server_user;
  pool->user_settings = user;
  pool->mode = settings_.pool_mode;
  if (database.pool_mode) pool->mode = *database.pool_mode;
  if (user != nullptr && user->pool_mode) pool->mode = *user->pool_mode;
  pool->welcome.defaults = parameters_.empty();
  pool->share = ledger_.share(*pool);
  pool->paused = paused_databases_.contains(database.name);
  pools_.push_back(std::move(pool));
  return *pools_.back();
}

Pool* Core::find_pool(std::string_view database, std::string_view user) {
  for (const auto& pool : pools_) {
    if (pool->database->name == database && pool->user == user) return pool.get();
  }
  return nullptr;
}

void Core::tidy() {
  if (!signals_.idle()) [[unlikely]] signals_.progress();
  if (!recoveries_.idle()) [[unlikely]] recoveries_.progress();
  if (!dead_.empty()) free_dead();
}

void Core::free_dead() {
  for (Conn* conn : dead_) {
    if (conn->is_client) delete static_cast<Client*>(conn);
    else delete static_cast<Server*>(conn);
  }
  dead_.clear();
}

}  // namespace pgdba::pool
