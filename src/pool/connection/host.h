// What the pooling core asks of the world: sockets, helpers for slow work, addresses. The shell (pooler/) implements it
// with epoll, the tests with scripts, the simulator with its network.
//
// Invariant of send(): bytes leave in the order of the calls, each once. The core never calls back into itself from here:
// an implementation only does or notes things; what follows from them comes as a later event.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>

#include "wire/pg_startup.h"
#include "wire/scram.h"

namespace pgdba::pool {

struct Conn;
struct Client;
struct Server;
struct Pool;
struct Transfer;
class BackendSignals;
class ConnectionSlots;
class ReplicaReads;

struct Slice {
  const char* data = nullptr;
  size_t size = 0;
};

enum class LogLevel : uint8_t { debug, info, warning, error };

// PostgreSQL has refused a connection as one too many.
struct Crowding {
  std::string address;
  std::string database, user;          // of the pool that needs room
  std::string only_database, only_user;  // the database or role whose own limit is reached, if any
  int servers = 1;
};

// The components that exchange messages with their counterparts on other workers.
struct WorkerTargets {
  BackendSignals& signals;
  ReplicaReads& replica_reads;
  ConnectionSlots& slots;
};
using WorkerTask = std::function<void(WorkerTargets)>;

class Host {
 public:
  virtual ~Host() = default;

  // All the bytes are taken. False: not all have left yet; Core::drained(to) follows when they have.
  virtual bool send(Conn& to, std::span<const Slice> bytes) = 0;
  // Whether bytes that arrive on `of` are read and handed over; already read ones are not held back. A server's end comes behind them all.
  virtual void want_input(Conn& of, bool wanted) = 0;
  // What was sent still leaves (for a bounded time); nothing of this connection is reported any more.
  virtual void close(Conn& conn) = 0;
  // Delays what is sent to this client from now on until everything logged so far has been written, so that a client finds the cause of an
  // error in the log. The delay is limited, and a log that has exceeded the limit delays no further reply until it has written that line.
  virtual void log_first(Client& client) { static_cast<void>(client); }
  // Connects, with TLS as the target says. Core::server_connected() or server_lost() follows.
  virtual void connect(Server& server) = 0;
  // If this server is on our host, it is connected anew by its Unix socket, as by connect(). The TCP connection stays
  // open, unread, until close_tcp_session() or close(). Returns our port of that one; 0: nothing has changed.
  virtual uint16_t connect_unix_socket(Server& /*server*/) { return 0; }
  virtual void close_tcp_session(Server& /*server*/) {}
  // Sends CancelRequest with this server's key over a connection of its own; Core::cancel_sent() follows.
  virtual void send_cancel(Server& server) = 0;
  // Slow hashing on a helper thread (SCRAM: 4,096 rounds take milliseconds). Core::derived() follows.
  virtual void derive_scram_keys(Conn& for_whom, std::string_view password, const wire::ScramChallenge& challenge) = 0;
  // TLS from the next byte on; Core::tls_ready() follows, or the client is gone.
  virtual void start_tls(Client& client) = 0;
  // For channel binding (tls-server-end-point); empty: no TLS.
  virtual std::string server_certificate_digest(const Server& server) = 0;
  // The client is in and speaks to the console from now on; its bytes go there.
  virtual void console_begins(Client& client) = 0;
  virtual size_t console_input(Client& client, std::string_view bytes) = 0;
  // A cancel request with a key of none of our clients: another worker may have it.
  virtual void cancel_elsewhere(const wire::CancelKey& key) = 0;
  // The same, and the requester waits: Core::peer_cancelled() follows when all workers are done with it. False: there are no
  // others, or nobody can wait.
  virtual bool cancel_for(Client& requester, const wire::CancelKey& key) {
    static_cast<void>(requester), static_cast<void>(key);
    return false;
  }
  // A cancel request with a key of the peer with this number; Core::peer_cancelled() follows, whatever becomes of it.
  virtual void cancel_at_peer(Client& requester, int peer, const wire::CancelKey& key) {
    static_cast<void>(requester), static_cast<void>(peer), static_cast<void>(key);
  }
  // "ADDRESS:PORT", or "unix(PID):PORT".
  virtual std::string peer_text(const Client& client) {
    static_cast<void>(client);
    return {};
  }
  // A server of the primary says that it is none, or cannot be reached: the cluster is worth a look.
  virtual void suspect_leader() {}
  // Another worker has an idle server for this pool: ask it to give one away. Core::adopt() or refused() follows.
  virtual void ask_worker(Pool& pool, size_t worker) = 0;
  // This idle server of ours is for a client of another worker.
  virtual void give_to_worker(size_t worker, Transfer transfer) = 0;
  // Core::make_way() is to be called on the other workers, too.
  virtual void make_way_elsewhere(std::string_view server_database) { static_cast<void>(server_database); }
  // Core::give_way() is to be called on the other workers. False: there are none.
  virtual bool give_way_elsewhere(const Crowding& /*crowding*/) { return false; }
  // Core::run() is to be called later on that worker, which may be this one. Calls from one worker keep their order.
  virtual void post_to_worker(size_t /*worker*/, WorkerTask /*task*/) {}
  // Fills `bytes` with random bytes fit for nonces and cancel keys.
  virtual void random(std::span<uint8_t> bytes) = 0;
  virtual void log(LogLevel level, const Conn* about, std::string_view text) = 0;
  [[nodiscard]] virtual bool logs_debug() const { return false; }  // else such lines need not be made
};

}  // namespace pgdba::pool
