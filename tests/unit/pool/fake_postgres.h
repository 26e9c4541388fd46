// A server that answers as PostgreSQL would, for random traffic: it knows prepared statements, transactions, errors
// until Sync, COPY, and what a session has of its own. What a statement's text says decides: "bad…" fails, "begin", "commit",
// "rollback", "copy", "deallocate", "set ZONE", those of run_own() and run_prepared(), and anything else is answered by one row
// that holds the text and all that the session has, so that one sees whose answer it is. What a transaction or savepoint has
// made goes with its rollback, but for locks and PREPARE. The columns of kWholeRow change with each migrate().
//
// Header only: the fuzzer uses it, too. Whatever it is sent must be well-formed; broken() says what was not.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "pool/connection/parameters.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool::testing {

class FakePostgres {
 public:
  static constexpr std::string_view kWholeRow = "select * from wide";
  void migrate() { ++schema_; }
  // Sessions that have it keep it.
  void drop_clerk() { clerk_dropped_ = true; }

  // Takes the bytes; what it answers is appended to out().
  void input(std::string_view bytes) {
    in_.append(bytes);
    wire::Message message;
    std::string_view rest = in_;
    while (broken_.empty() && !closed_ && wire::read_message(rest, message) == wire::Scan::complete) {
      const std::string body(message.body);
      rest.remove_prefix(message.size());
      take(message.type, body);
    }
    in_.erase(0, in_.size() - rest.size());
  }
  std::string& out() { return out_; }
  [[nodiscard]] const std::string& broken() const { return broken_; }
  [[nodiscard]] bool in_copy() const { return copy_ != Copy::none; }
  [[nodiscard]] bool closed() const { return closed_; }
  // A COPY has failed by its data, and its client has not said anything yet that cannot be meant for it.
  [[nodiscard]] bool copy_failed() const { return copy_failed_; }
  // Nothing is open, and nothing is half received.
  [[nodiscard]] bool at_rest() const {
    return in_.empty() && status_ == 'I' && !implicit_ && !skipping_ && copy_ == Copy::none;
  }
  [[nodiscard]] const std::string& zone() const { return session_.zone; }
  // Something that the next client could find, and that no SET takes away.
  [[nodiscard]] bool has_things() const { return !things().empty(); }
  // As by the options of a startup packet.
  void begin_with_path(const std::string& path) { session_.settings = startup_ = {{"path", path}}; }

 private:
  static constexpr const char* kAborted = "current transaction is aborted, commands ignored until end of transaction block";
  static constexpr const char* kNoClerk = "role \"clerk\" does not exist";
  enum class Copy { none, simple, extended };
  struct Own {
    std::string zone = "UTC";
    std::map<std::string, std::string> settings;  // "role" among them
    std::set<char> things;                        // by the letters of the pooler's question
  };

  [[nodiscard]] std::string things() const {
    return std::string(session_.things.begin(), session_.things.end()) + (lock_ ? "l" : "") + (prepared_.empty() ? "" : "p");
  }
  static std::string between(std::string_view text, std::string_view before, char end) {
    text.remove_prefix(text.find(before) + before.size());
    return std::string(text.substr(0, text.find(end)));
  }

  void take(char type, std::string_view body) {
    if (copy_ != Copy::none) return in_copy(type, body);
    if (type != 'd' && type != 'S' && type != 'H') copy_failed_ = false;
    if (skipping_ && type != 'S' && type != 'X') return;
    switch (type) {
      case 'Q': return query(*wire::parse_query(body));
      case 'P': {
        auto parse = wire::parse_parse(body);
        if (!parse) return breaks("Parse");
        implicit_ = true;
        const std::string name(parse->name), text(parse->query);
        // PostgreSQL refuses a Parse in a failed transaction, and complains of the text before it does of the name; the
        // pooler, which may not ask it, leaves the first to the Bind and says the second.
        if (!name.empty() && statements_.contains(name))
          return error("42P05", "prepared statement \"" + name + "\" already exists");
        if (name.empty()) statements_.erase(name);
        if (text.starts_with("unparsable")) return error("42601", "syntax error in " + text);
        if (name.empty() && status_ == 'E' && text.starts_with("prepare ")) return error("25P02", kAborted);
        statements_[name] = text;
        parsed_in_[name] = schema_;
        wire::append_parse_complete(out_);
        return;
      }
      case 'B': {
        auto bind = wire::parse_bind(body);
        if (!bind) return breaks("Bind");
        implicit_ = true;
        auto found = statements_.find(std::string(bind->statement));
        if (found == statements_.end())
          return error("26000", "prepared statement \"" + std::string(bind->statement) + "\" does not exist");
        if (status_ == 'E' && found->second != "rollback") return error("25P02", kAborted);
        if (is_stale(found->first)) return stale();
        portals_[std::string(bind->portal)] = found->second;
        wire::append_bind_complete(out_);
        return;
      }
      case 'D': {
        auto named = wire::parse_describe_or_close(body);
        if (!named) return breaks("Describe");
        implicit_ = true;
        auto& all = named->kind == 'S' ? statements_ : portals_;
        if (!all.contains(std::string(named->name)))
          return error("26000", "\"" + std::string(named->name) + "\" does not exist");
        if (status_ == 'E' && named->kind == 'S' && is_stale(std::string(named->name))) return error("25P02", kAborted);
        if (named->kind == 'S' && is_stale(std::string(named->name))) return stale();
        if (named->kind == 'S') wire::append_parameter_description(out_, {});
        if (all.at(std::string(named->name)) != kWholeRow) return void(wire::append_no_data(out_));
        const std::string column = "of schema " + std::to_string(schema_);
        const wire::Column columns[] = {{column}};
        wire::append_row_description(out_, columns);
        return;
      }
      case 'C': {
        auto named = wire::parse_describe_or_close(body);
        if (!named) return breaks("Close");
        implicit_ = true;
        (named->kind == 'S' ? statements_ : portals_).erase(std::string(named->name));
        wire::append_close_complete(out_);
        return;
      }
      case 'E': {
        auto execute = wire::parse_execute(body);
        if (!execute) return breaks("Execute");
        implicit_ = true;
        auto found = portals_.find(std::string(execute->portal));
        if (found == portals_.end()) return error("34000", "portal does not exist");
        const std::string text = found->second;
        if (text == "COMMIT") portals_.clear();  // of the reset
        run(text, Copy::extended);
        return;
      }
      case 'S':
        skipping_ = false;
        ready();
        return;
      case 'H':
      case 'd':
      case 'c':
      case 'f': return;  // of a COPY that has failed
      case 'X': closed_ = true; return;
      default: return breaks(std::string("a message of type ") + type);
    }
  }

  [[nodiscard]] bool is_stale(const std::string& name) const { return statements_.at(name) == kWholeRow && parsed_in_.at(name) != schema_; }
  void stale() {
    const size_t begin = out_.size();
    error("0A000", "cached plan must not change result type");
    out_.insert(out_.size() - 1, std::string_view("RRevalidateCachedQuery\0", 23));
    wire::store_u32(out_.data() + begin + 1, static_cast<uint32_t>(out_.size() - begin - 1));
  }

  void in_copy(char type, std::string_view body) {
    if (type == 'd') {
      if (body.starts_with("bad")) {
        copy_fails("22P02", "bad row");
        copy_failed_ = true;
      }
    } else if (type == 'c') {
      const Copy was = copy_;
      copy_ = Copy::none;
      wire::append_command_complete(out_, "COPY 1");
      if (was == Copy::simple) ready();
    } else if (type == 'f') {
      copy_fails("57014", "COPY from stdin failed");
    } else if (type == 'X') {
      closed_ = true;
    } else if (type != 'S' && type != 'H') {  // protocol synchronization is lost
      wire::append_error(out_, {.severity = "FATAL", .sqlstate = "08P01", .message = "unexpected message in COPY"});
      closed_ = true;
    }
  }

  void copy_fails(std::string_view code, const std::string& text) {
    const Copy was = copy_;
    copy_ = Copy::none;
    error(code, text, was == Copy::extended);
    if (was == Copy::simple) ready();
  }

  void query(std::string_view text) {
    implicit_ = true;
    statements_.erase("");
    if (text.starts_with(kReadCommitted)) text.remove_prefix(kReadCommitted.size());
    if (text.starts_with("SELECT 's'") || text.starts_with("(SELECT '")) return asked(text);
    if (text.ends_with(';')) return put_right(text);
    if (text.starts_with("SELECT pg_catalog.set_config(n,v")) {  // what a RESET has taken of a startup packet's
      session_.settings.emplace("path", between(text, "E'path',E'", '\''));
      wire::append_command_complete(out_, "SELECT 1");
      return ready();
    }
    if (const size_t inserted = text.find(";SE"); inserted != std::string_view::npos && status_ != 'E') {
      run(std::string(text.substr(0, inserted)), Copy::simple);
      text.remove_prefix(inserted + 1);
    }
    if (run(std::string(text), Copy::simple)) ready();
  }

  // The pooler's question what the session has (session_query.h).
  void asked(std::string_view text) {
    const auto row = [&](std::string_view kind, wire::Value name, wire::Value value) {
      const wire::Value values[] = {kind, name, value};
      wire::append_data_row(out_, values);
    };
    const bool all = text.find("pg_show_all_settings") != std::string_view::npos;
    for (const std::string name : {"path", "search_path", "role", "session_authorization", "app.x"}) {
      if (!(all && name.ends_with("path")) && text.find("E'" + name + "'") == std::string_view::npos) continue;  // only these are listed
      const auto found = session_.settings.find(name);
      std::string digits;
      for (const char c : found == session_.settings.end() ? "" : found->second) digits += {"0123456789abcdef"[c >> 4 & 15], "0123456789abcdef"[c & 15]};
      row("s", name, digits.empty() ? wire::Value() : digits);
    }
    for (const char thing : things()) {
      if (text.find(std::string("SELECT '") + thing) != std::string_view::npos) row({&thing, 1}, {}, {});
    }
    wire::append_command_complete(out_, "SELECT 1");
    ready();
  }

  // Its reset and its SET in front of a client's statement.
  void put_right(std::string_view text) {
    const Own before = session_;
    for (size_t end = text.find(';'); end != std::string_view::npos; text.remove_prefix(end + 1), end = text.find(';')) {
      if (apply(text.substr(0, end), false)) continue;
      go_back_to(before);
      break;
    }
    ready();
  }

  // False: it has failed.
  bool apply(std::string_view one, bool extended) {
    static const std::map<std::string_view, char> ends{{"DISCARD TEMP", 't'}, {"UNLISTEN *", 'n'}, {"CLOSE ALL", 'c'}};
    std::string name = between(one, " ", '=');
    std::erase(name, '"');
    if (clerk_dropped_ && name == "role" && one.ends_with("E'clerk'")) {
      error("22023", kNoClerk, extended);
      return false;
    }
    if (one == "RESET ALL") reset_all();
    else if (ends.contains(one)) session_.things.erase(ends.at(one));
    else if (one.ends_with("pg_advisory_unlock_all()")) lock_ = false;
    else if (one.starts_with("SELECT pg_catalog.set_config(")) session_.settings[between(one, "(E'", '\'')] = between(one, ",E'", '\'');
    else if (one == "RESET ROLE") session_.settings.erase("role");
    else if (one == "SET SESSION AUTHORIZATION DEFAULT") authorize("");
    else if (one.starts_with("RESET ")) session_.settings.erase(name);
    else if (name == "TimeZone") set_zone(between(one, "=E'", '\''));
    else if (name == "search_path") session_.settings[name] = '"' + between(one, "=E'", '\'') + '"';  // a literal is one element
    else if (one.find("=E'") != std::string_view::npos) session_.settings[name] = between(one, "=E'", '\'');
    wire::append_command_complete(out_, "SET");
    return true;
  }

  void set_zone(const std::string& zone) {
    if (zone != session_.zone) wire::append_parameter_status(out_, "TimeZone", zone);
    session_.zone = zone;
  }
  void authorize(const std::string& user) {
    session_.settings.erase("role");
    session_.settings.erase("session_authorization");
    if (!user.empty()) session_.settings["session_authorization"] = user;
  }
  void go_back_to(const Own& own) {
    set_zone(own.zone);
    session_ = own;
  }
  void reset(const std::string& name) {
    session_.settings.erase(name);
    if (startup_.contains(name)) session_.settings[name] = startup_[name];
  }
  void reset_all() {
    set_zone("UTC");
    reset("path");
    reset("search_path");
    reset("app.x");
  }

  // Statements about the session. Gives the tag; empty: it was none.
  std::string_view run_own(const std::string& text) {
    static const std::map<std::string, char> makes{{"create temp table t", 't'}, {"listen n", 'n'}, {"declare c cursor with hold", 'c'}};
    static const std::map<std::string, char> ends{{"drop table t", 't'}, {"discard temp", 't'}, {"unlisten *", 'n'}, {"close c", 'c'}};
    if (text.starts_with("set path ") || text.starts_with("set role ")) session_.settings[text.substr(4, 4)] = text.substr(9);
    else if (text.starts_with("SET \"path\"=")) session_.settings["path"] = between(text, "=E'", '\'');
    else if (text.starts_with("SELECT pg_catalog.set_config(n,v,n")) session_.settings["path"] = between(text, "'none',E'", '\'');
    else if (text.starts_with("set search_path = ")) session_.settings["search_path"] = text.substr(18);
    else if (text.starts_with("select set_config('")) session_.settings[between(text, "('", '\'')] = between(text, ",'", '\'');
    else if (text.starts_with("set session authorization ")) authorize(text.substr(26));
    else if (text == "reset session authorization") authorize("");
    else if (text == "reset all") reset_all();
    else if (text.starts_with("reset ")) reset(text.substr(6));
    else if (makes.contains(text)) session_.things.insert(makes.at(text));
    else if (ends.contains(text)) session_.things.erase(ends.at(text));
    else if (text.starts_with("select pg_advisory_")) lock_ = text == "select pg_advisory_lock(1)";
    else return run_prepared(text);
    return text.starts_with("reset ") ? "RESET" : "DONE";
  }

  std::string_view run_prepared(const std::string& text) {
    if (text.starts_with("prepare p as ")) {
      prepared_ = text.substr(13);
      return "PREPARE";
    }
    if (text == "execute p") return run_own(prepared_);
    if ((text != "discard all" && text != "DISCARD ALL") || status_ != 'I') return {};
    go_back_to({"UTC", startup_, {}});
    lock_ = false;
    prepared_.clear();
    statements_.clear();
    return "DISCARD ALL";
  }

  // False: goes on with a COPY.
  bool run(const std::string& text, Copy how) {
    const bool simple = how == Copy::simple;
    resetting_ = text == "RESET ALL" || (resetting_ && text != "COMMIT");
    if (resetting_) {
      resetting_ = apply(text, true);
      return true;
    }
    if (text == "rollback to s" && savepoint_) {
      go_back_to(*savepoint_);
      status_ = 'T';
      wire::append_command_complete(out_, "ROLLBACK");
      return true;
    }
    if (status_ == 'E' && text != "rollback" && text != "commit") {
      error("25P02", kAborted, !simple);
      return true;
    }
    if (text.starts_with("bad") || text.starts_with("statement refused")) {
      error("42601", text, !simple);
    } else if (text == "set role clerk" && clerk_dropped_) {
      error("22023", kNoClerk, !simple);
    } else if (text == "begin") {
      status_ = 'T';
      before_ = session_;
      wire::append_command_complete(out_, "BEGIN");
    } else if (text == "savepoint s" && status_ == 'T') {
      savepoint_ = session_;
      wire::append_command_complete(out_, "SAVEPOINT");
    } else if (text == "commit" || text == "rollback") {
      if (status_ == 'E' || (status_ == 'T' && text == "rollback")) go_back_to(before_);
      savepoint_.reset();
      status_ = 'I';
      wire::append_command_complete(out_, "COMMIT");
    } else if (text == "copy") {
      out_.append(std::string("G\0\0\0\7\0\0\0", 8));
      copy_ = how;
      return false;
    } else if (text == "deallocate all") {
      prepared_.clear();
      statements_.clear();
      wire::append_command_complete(out_, "DEALLOCATE ALL");
    } else if (text.starts_with("deallocate ") || text.starts_with("DEALLOCATE \"")) {
      const std::string name = text[0] == 'd' ? text.substr(11) : text.substr(12, text.size() - 13);
      if (statements_.erase(name) == 0) error("26000", "prepared statement \"" + name + "\" does not exist", !simple);
      else wire::append_command_complete(out_, "DEALLOCATE");
    } else if (const std::string_view tag = run_own(text); !tag.empty()) {
      wire::append_command_complete(out_, tag);
    } else if (text.starts_with("set ")) {
      session_.zone = text.substr(4);
      wire::append_parameter_status(out_, "TimeZone", session_.zone);
      wire::append_command_complete(out_, "SET");
    } else {
      std::string row = text + "@" + session_.zone + "/" + things();
      for (const auto& [name, setting] : session_.settings) row += "/" + name + "=" + setting;
      const wire::Value value = row;
      wire::append_data_row(out_, {&value, 1});
      wire::append_command_complete(out_, "SELECT 1");
    }
    return true;
  }

  void error(std::string_view code, const std::string& text, bool extended = true) {
    wire::append_error(out_, {.severity = "ERROR", .sqlstate = code, .message = text});
    if (status_ == 'T') status_ = 'E';
    skipping_ = extended;
  }
  void ready() {
    implicit_ = false;
    portals_.clear();
    wire::append_ready_for_query(out_, status_);
  }
  void breaks(const std::string& what) { broken_ = what; }

  std::string in_, out_, broken_;
  std::map<std::string, std::string> statements_, portals_;
  std::map<std::string, int> parsed_in_;  // the schema_ of each statement
  int schema_ = 0;
  std::map<std::string, std::string> startup_;
  std::string prepared_;  // the text of p
  bool lock_ = false;
  bool resetting_ = false;  // within the pooler's pipeline
  bool clerk_dropped_ = false;
  std::optional<Own> savepoint_;
  Own session_, before_;  // now, and at the beginning of the transaction
  char status_ = 'I';
  bool implicit_ = false;  // what only a Sync or a Query ends
  bool skipping_ = false;
  bool copy_failed_ = false;
  bool closed_ = false;
  Copy copy_ = Copy::none;
};

}  // namespace pgdba::pool::testing
