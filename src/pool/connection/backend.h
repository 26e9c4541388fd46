// A connection to a server, with its outstanding requests.
//
// Invariant: it runs one internal query at a time, and no request of a client is sent meanwhile. A client's requests
// are held only while earlier ones are outstanding, whose responses end the hold.
#pragma once

#include "pool/connection/conn.h"
#include "pool/connection/pool_base.h"
#include "pool/connection/requests.h"
#include "pool/connection/transaction.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

// The query that a busy or newly assigned server runs for the pooler. No client receives its responses.
enum class InternalQuery : uint8_t {
  none,
  verify,
  connect_query,
  check,
  reset,
  handover,
  parameters,
  session,
  login,
  position,
  inquiry,
  catalog,
  identify,
  confirmation
};

struct ServerTraits {
  bool utf8 = false;  // the encoding of the database
  bool has_transaction_timeout = false;
  bool has_sql_function_bodies = true;
};

// The values of a role and database that decide where its reads run. Empty: there is none.
struct ReadDefaults {
  std::string route_reads, max_staleness, synchronous_commit, isolation;
};

// The state in which a server connection began.
struct SessionStart {
  std::string fingerprint;
  bool superuser = false;
  bool quotes_all = false;      // the role or database has a default for quote_all_identifiers
  bool short_timeout = false;   // one of them has a statement_timeout below 100 ms
  std::string date_style;       // ConfiguredDateStyle::value; empty: no default hides it
  ParameterSet parameters;      // after connect_query
  std::string role = "none";    // what RESET ROLE returns to
  std::vector<Setting> parser;  // the settings of kParserSettings
  // Empty: there is no default.
  std::string transaction_recovery, restore_listen, client_connection_check_interval;
  ReadDefaults reads;
};

// What may still be said when a server's connection ends.
struct Parting {
  bool said_goodbye = false;  // its FATAL has been passed on
  bool terminated = false;    // by an administrator or a PANIC, so its transaction is not recovered
  bool cut_off = false;       // has the beginning of a message whose end is not sent any more
};

class Backend : public Conn {
 public:
  Backend() : Conn(false) {}
  void close(std::string_view why) { mark_for_closing({.text = why}); }
  void close_later(std::string_view why) {
    close_when_free = true;
    close_reason = why;
  }

  // Sends the worker's batch.
  void flush() {
    if (context->batch.empty()) return;
    send(context->batch.take());
    context->batch.clear();
    if (frontend != nullptr) frontend->pace(*this);
  }
  void send_query(InternalQuery kind, std::string_view sql);
  void send_messages(InternalQuery kind, std::string_view messages);

  // Which prepared statements exist is not known while a DISCARD is outstanding, or a Parse that may be skipped.
  [[nodiscard]] bool names_in_doubt() const {
    return requests.unsure() || ((awaits_description_ || awaits_all_) && !requests.empty());
  }
  [[nodiscard]] bool awaits_description() const { return awaits_description_; }
  // The client's next request that depends on the outstanding ones has to wait for them.
  void hold_until_answered(bool hold = true) { awaits_all_ = hold; }
  void hold_until_described();  // the current request waits
  void described(bool more_follow = false) { awaits_description_ = more_follow; }
  void end_hold() { awaits_all_ = awaits_description_ = false; }
  // Before a wait, makes the server respond. `again`: requests may have been sent since the last Flush.
  void request_responses(bool again);
  bool stall();  // true: the client's input waits
  void clear_stall() { stalled_ = false; }
  // True: the client's input has waited, and can continue.
  bool ends_stall() { return stalled_ && !names_in_doubt() && std::exchange(stalled_, false); }

  [[nodiscard]] std::string settings_sql(const Parameters& from, const Parameters& to) const;
  // The client's own value of a parameter, or else the default of its role or database. Null: there is neither.
  [[nodiscard]] const std::string* session_value(std::string_view name, std::string SessionStart::* initial) const;
  // PostgreSQL fixes temp_buffers when a session first uses a temporary table.
  [[nodiscard]] bool is_caused_by_earlier_client(std::string_view error_message) const {
    return has_served && error_message.find("\"temp_buffers\"") != std::string_view::npos;
  }
  // Names have the same bytes in the client's texts as in the catalogs.
  [[nodiscard]] bool has_utf8_session() const {
    return traits.utf8 && (frontend != nullptr ? frontend->parameters : parameters)->values[0] == "UTF8";
  }

  PoolBase* pool_base = nullptr;
  Frontend* frontend = nullptr;  // its client
  Requests requests;
  Transaction transaction;
  InternalQuery internal_query = InternalQuery::none;
  uint8_t hidden_queries = 0;  // unanswered Queries of the pooler in front of `requests`
  bool hidden_rows = false;    // a statement of the pooler among `requests` returns rows
  bool own_unnamed = false;    // its unnamed statement is its client's
  bool copying = false;
  bool reads_changes = false;    // the responses of its transaction may contain logical changes (change_gate.h)
  bool has_served = false;       // it has been released by a client
  bool hinders_queries = false;  // the pooler's queries have to override its settings
  bool close_when_free = false;
  Parting parting;
  ServerTraits traits;
  wire::ErrorFields refusal;  // for Show::refused
  wire::CancelKey key;
  std::vector<std::pair<std::string, std::string>> reported;  // the current value of each ParameterStatus
  std::unique_ptr<SessionStart> start;                        // null without login checks
  std::string starts;                                         // pgdba.starts when it was verified (primary_starts.h)
  std::string address;
  std::string close_reason;  // with close_when_free

 private:
  bool awaits_all_ = false, awaits_description_ = false, stalled_ = false;
};

// The base of the classes in which a concern keeps its state for one server.
class BackendPart {
 public:
  explicit BackendPart(Backend& server) : server_(server) {}

 protected:
  [[nodiscard]] Frontend& client() const { return *server_.frontend; }
  [[nodiscard]] PoolBase& pool() const { return *server_.pool_base; }
  [[nodiscard]] Host& host() const { return server_.context->host; }
  [[nodiscard]] const Settings& settings() const { return server_.context->settings; }
  [[nodiscard]] ParameterSpace& space() const { return server_.context->parameters; }
  [[nodiscard]] Batch& batch() const { return server_.context->batch; }
  [[nodiscard]] TimePoint now() const { return server_.context->now; }

  Backend& server_;
};

}  // namespace pgdba::pool
