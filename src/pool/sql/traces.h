// What a statement's text may leave behind in its session: settings, temporary tables, locks and the like.
//
// Exists because a server that is assigned per transaction would show all of it to the next client. The text only
// raises the suspicion; what is really there the server is asked when the transaction has ended (session_tracker.h).
// Invariant: what a text leaves by its own words is suspected, and so is every call of a function that is not built in.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/sql_lexer.h"

namespace pgdba::pool {

namespace trace {
// What a session may have of its own.
inline constexpr uint32_t setting = 1;    // those named in Traces::settings
inline constexpr uint32_t settings = 2;   // any
inline constexpr uint32_t temporary = 4;  // tables and other objects of pg_temp
inline constexpr uint32_t channel = 8;    // LISTEN
inline constexpr uint32_t cursor = 16;    // WITH HOLD
inline constexpr uint32_t lock = 32;      // advisory, of the session
inline constexpr uint32_t prepared = 64;  // PREPARE; Parse has names of its own (statements.h)
inline constexpr uint32_t library = 128;  // LOAD: stays as long as the server process
// It gives something of that back.
inline constexpr uint32_t resets = 256;    // settings
inline constexpr uint32_t releases = 512;  // anything else
// It needs care of another kind.
inline constexpr uint32_t sequence = 1024;  // asks what nextval() gave last in this session
inline constexpr uint32_t path =
    4096;  // names mean other tables up to the transaction's end: SET LOCAL search_path or ROLE
inline constexpr uint32_t database = 2048;   // wants a database that nobody uses: DROP, RENAME, as a template
inline constexpr uint32_t creates = 8192;    // what it makes is temporary if search_path says so
inline constexpr uint32_t executes = 16384;  // leaves what the text of an earlier PREPARE does
inline constexpr uint32_t listed = 32768;    // a setting that it names may not have been set: pg_settings knows

inline constexpr uint32_t function = 1U << 16;      // calls a function that can leave anything
inline constexpr uint32_t seed = 1U << 17;          // seeds random(), which lasts as long as the server process
inline constexpr uint32_t parser = 1U << 18;        // changes a setting that PostgreSQL reads while parsing
inline constexpr uint32_t signals = 1U << 19;       // calls pg_cancel_backend() or pg_terminate_backend()
inline constexpr uint32_t signaled = 1U << 20;      // only as a pin: its client is the target of such a call
inline constexpr uint32_t draws = 1U << 21;         // names INSERT or nextval()
inline constexpr uint32_t snapshot = 1U << 22;      // calls pg_export_snapshot()
inline constexpr uint32_t writable = 1U << 23;      // asks for read-write transactions
inline constexpr uint32_t defaults = 1U << 24;      // has the commands of Traces::resets
inline constexpr uint32_t resource = 1U << 25;      // a dblink connection, replication origin, temporary slot or backup
inline constexpr uint32_t deallocates = 1U << 26;   // DEALLOCATE or DISCARD
inline constexpr uint32_t writes = 1U << 27;        // calls a built-in function that writes or notifies
inline constexpr uint32_t unrepeatable = 1U << 28;  // takes a transaction-level advisory lock, or manages the server
inline constexpr uint32_t sets = 1U << 29;          // as `setting`, but also for parameters that servers report
inline constexpr uint32_t call = 1U << 30;          // calls a function whose effects are known from the catalog
inline constexpr uint32_t lexer = 1U << 31;         // may change any of those, including the encoding and the quoting

inline constexpr uint32_t parsing = parser | lexer;
inline constexpr uint32_t irreversible = library | seed | resource;  // no reset clears these
// What a query on the server can find, and what ties a client to that server.
inline constexpr uint32_t objects = temporary | channel | cursor | lock | prepared;
inline constexpr uint32_t anything = settings | objects | resets | releases | function | parsing;
}  // namespace trace

// A RESET, DISCARD ALL or SET TO DEFAULT command of a text.
struct Reset {
  std::string name;  // or "all"
  bool local = false;
  bool discards = false;
  bool alone = false;  // the text has no other statement
  size_t ordinal = 0;  // among the text's SET and RESET commands, from 1
  size_t end = 0;      // the offset behind its last token
  bool operator==(const Reset&) const = default;
};

struct Traces {
  static constexpr size_t kMostFunctions = 64;
  static constexpr size_t kMostSettings = 2000;  // of one session

  uint32_t kinds = 0;
  uint32_t pins = 0;                    // the kinds for which a successful statement is expected to pin its client
  uint32_t checks = 0;                  // the kinds of objects that the called functions can create
  bool ambiguous = false;               // the text is complete, but its quoting is not certain
  std::vector<std::string> functions;   // with trace::function: their names, without the schema
  std::vector<std::string> settings;    // in small letters: PostgreSQL makes no difference
  std::vector<std::string> statements;  // the names behind PREPARE, EXECUTE and DEALLOCATE
  std::vector<std::string> databases;
  std::vector<Reset> resets;             // add() turns them into reset_names
  std::vector<std::string> reset_names;  // settings that are reset at an unknown place, or "all"
  std::vector<std::string>
      guesses;  // where a setting's name is not spelt out: the literals and values that might be it

  void add(const Traces& more);
  void call(std::string_view name);
  void add_function(std::string_view name);  // without changing `kinds`
  // Takes a text that looks like the name of a setting which PostgreSQL does not list.
  void guess(std::string_view text);
  void guess_within(std::string_view value);  // also the elements of an array or of JSON
  void guess_all(const std::vector<std::string>& names);
};

// For all texts: false only when it leaves nothing. It reads sixteen bytes at a time.
bool may_leave_traces(std::string_view sql);
// The same for a part of a text whose beginning has been looked at.
bool part_may_leave_traces(std::string_view part);
// For the few others. `cut`: more of it follows, which may be anything.
Traces traces_of(std::string_view text, bool cut = false, sql::Quoting quoting = sql::Quoting::unknown);
// False: by its words it takes no value from a sequence.
bool may_draw(std::string_view sql);
// Identifies a statement that may draw from a sequence by its beginning; never 0.
uint32_t draw_key(std::string_view sql);
// The text is DEALLOCATE and one name, which it gives; else empty.
std::string deallocated_name(std::string_view text);

}  // namespace pgdba::pool
