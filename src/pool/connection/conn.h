// The connection of a client or to a server.
//
// Invariant: a connection that is marked for closing is in no queue or list of its pool, and takes no further input or
// output. It is closed at the end of the event, and freed at the end of the round, so no caller has to test for this.
#pragma once

#include <utility>

#include "pool/connection/context.h"

namespace pgdba::pool {

// The hook places a client in a queue, and a server in a list of its pool.
class Conn : public boost::intrusive::list_base_hook<AutoUnlink>, public AgendaItem {
 public:
  Conn(const Conn&) = delete;
  Conn& operator=(const Conn&) = delete;

  [[nodiscard]] bool closing() const { return closing_; }
  void send(std::span<const Slice> bytes) {
    if (!closing_) backlog = !context->host.send(*this, bytes);
  }
  void send(std::string_view bytes) {
    if (const Slice slice{bytes.data(), bytes.size()}; !bytes.empty()) send({&slice, 1});
  }
  [[nodiscard]] bool wants_input() const { return wants_input_; }
  void want_input(bool wanted) {
    if (std::exchange(wants_input_, wanted) != wanted) context->host.want_input(*this, wanted);
  }
  // It is read only while `sink` has no backlog.
  void pace(const Conn& sink) { want_input(!sink.backlog); }
  // Its held input is presented again at the end of the event.
  void resume() { context->agenda.resume(*this); }

  Context* context = nullptr;
  void* socket = nullptr;  // the host's; null for a client of the pooler itself
  uint64_t id = 0;         // unique for the process
  TimePoint connected_at = 0;
  std::string held;  // input that has not been consumed
  Parameters parameters;
  uint32_t pass = 0;     // the remaining bytes of a message whose head has been handled
  bool backlog = false;  // the host still holds output for it
  const bool is_client;

 protected:
  explicit Conn(bool client) : is_client(client) {}
  void mark_for_closing(const CloseReason& reason) {
    unlink();
    if (!std::exchange(closing_, true)) context->agenda.close(*this, reason);
  }

 private:
  bool closing_ = false;
  bool wants_input_ = true;
};

// The progress of a login's checks, which can continue after the client has been admitted.
struct Greeting {
  bool unproved = false;          // no server has accepted the startup parameters yet
  bool unchecked = false;         // LoginChecks has to run before the first statement
  bool has_read_catalog = false;  // CatalogReader::reads_for_login() has run
  uint32_t version = 0;           // of the pool's ParameterStatus values that the client has received
  uint64_t checked_by = 0;        // the id of the server whose running check covers this login
  std::vector<Setting> packet;    // until that check: the startup parameters in their order and spelling
};

// A client's connection, and what its login has established.
struct Frontend : Conn {
  Frontend() : Conn(true) {}
  void close(const CloseReason& reason) { mark_for_closing(reason); }

  bool session_mode = false;    // it keeps its server until it leaves
  bool rewrite = false;         // the names of its prepared statements are translated
  bool replication = false;     // it has a dedicated server
  bool reads_changes = false;   // it is a logical consumer, so all of its transactions are (change_gate.h)
  bool visits_replica = false;  // for a routed read (read_router.h)
  bool own = false;             // it runs auth_query for the pooler, so limits and timeouts do not apply
  Tracking tracking = Tracking::off;
  Parameters startup;  // of the startup packet; RESET returns to these
  Greeting greeting;
};

}  // namespace pgdba::pool
