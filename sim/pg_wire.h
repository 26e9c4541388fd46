// The server side of PostgreSQL's protocol over the simulated PostgreSQL: what a pooler and its clients talk to.
//
// A session speaks real bytes (startup, the simple and the extended protocol, as far as the clients of pooled_client.h use
// them) and writes through Postgres::client_write(), so a COMMIT is answered when the synchronous standbys have let it go. One
// request at a time: while one runs, later bytes wait. What a session cannot know it does not say: a server that is killed
// leaves a closed connection, a vanished one leaves nothing.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "message_faults.h"
#include "stream.h"
#include "wal.h"
#include "wire/pg_parse.h"

namespace pgdba::sim {

class World;
class Postgres;

// How a server's sessions end.
enum class SessionEnd {
  shutdown,  // FATAL 57P01, as by pg_ctl stop -m fast
  crash,     // WARNING and FATAL 57P02, or nothing
  orphaned,  // the postmaster is gone: idle ones leave at once, busy ones go on
  killed,    // closed without a word
  vanished,  // the machine is gone
};

class Session : public std::enable_shared_from_this<Session> {
 public:
  Session(World& world, int member, std::shared_ptr<Stream> stream);
  void start();
  void end(SessionEnd how);
  // in_hot_standby has changed.
  void promoted();
  [[nodiscard]] bool over() const { return over_; }
  [[nodiscard]] uint32_t pid() const { return pid_; }

 private:
  enum class Stage { startup, ready, busy };
  void input(std::string bytes);
  void work();
  void first_packet();
  void message(char type, std::string_view body);
  // Of the extended protocol; false: the message is broken.
  bool parse(std::string_view body);
  bool bind(std::string_view body);
  bool describe(std::string_view body);
  bool close(std::string_view body);
  void refuse(std::string_view sqlstate, std::string_view text);  // and whatever follows, up to the next Sync
  void say_what_it_is();
  void answer_after(Duration pause, void (Session::*answer)());
  void query(const std::string& sql);
  // What one statement does; false: an error was sent.
  bool execute(const std::string& sql, std::string_view parameter, bool describe);
  // Ends the transaction, explicit or implicit. `then_ready`: a ReadyForQuery follows.
  void commit(std::string tag_line, bool then_ready = true);
  void end_batch();
  void ready();
  void error(std::string_view severity, std::string_view sqlstate, std::string_view text);
  void flush();
  void leave();
  // pg_wire_transactions.cpp
  void result(std::initializer_list<wire::Value> row, bool describe);
  bool assign_xid();
  void abort_transaction();
  void end_block(bool commits, bool simple);
  void read_catalog(std::string_view sql);
  bool transaction_status(std::string_view id);
  std::optional<bool> transaction_statement(std::string_view sql, bool simple);  // as execute(); nothing: it is another statement
  bool fails_at(Boundary boundary);
  // polling_clients.cpp
  [[nodiscard]] bool in_recovery() const;
  [[nodiscard]] Lsn visible_position() const;
  void find_write(std::string_view id);
  void read_position(std::string_view sql);
  void call_function(std::string_view body);
  void read_changes();
  void sample_standbys();

  World& world_;
  int member_;
  Postgres& pg_;
  std::shared_ptr<Stream> stream_;
  uint64_t life_;
  uint32_t pid_ = 0;
  Stage stage_ = Stage::startup;
  bool over_ = false;
  bool orphan_ = false;
  std::string in_, out_;
  char status_ = 'I';
  bool skipping_ = false;  // to the next Sync
  std::vector<std::string> writes_;  // tags of the transaction that is open
  std::map<std::string, std::string, std::less<>> statements_;
  std::map<std::string, std::pair<std::string, std::string>> portals_;  // text and parameter
  std::vector<std::pair<std::string, std::string>> reads_;              // tags and values of the open transaction's volatile reads
  Xid xid_ = 0;
  bool began_on_standby_ = false;
  bool stalled_ = false, silent_ = false;  // after a MessageFault, it reads nothing or sends nothing
  std::string application_name_;
};

// All sessions of one server.
class Sessions {
 public:
  Sessions(World& world, int member) : world_(world), member_(member) {}
  // A connection has arrived. False: refused.
  bool accept(std::shared_ptr<Stream> stream);
  void end(SessionEnd how);
  void promoted();
  [[nodiscard]] std::vector<uint32_t> pids() const;

 private:
  World& world_;
  int member_;
  std::vector<std::shared_ptr<Session>> sessions_;
};

}  // namespace pgdba::sim
