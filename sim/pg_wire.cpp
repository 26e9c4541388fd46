#include "pg_wire.h"

#include <array>

#include "base/text.h"
#include "pool/servers/cluster_state.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"
#include "world.h"

namespace pgdba::sim {

namespace {

// The client that a tag or a comment names: "c3-17" is the client c3's.
std::string_view owner_of(std::string_view tag) { return tag.substr(0, tag.find('-')); }

// "SET name=E'value'", as pool/connection/parameters.cpp writes it.
bool parse_set(std::string_view sql, std::string_view& name, std::string_view& value) {
  if (!sql.starts_with("SET ")) return false;
  const size_t equals = sql.find("=E'");
  if (equals == std::string_view::npos || !sql.ends_with('\'')) return false;
  name = sql.substr(4, equals - 4);
  value = sql.substr(equals + 3, sql.size() - equals - 4);
  return true;
}

}  // namespace

Session::Session(World& world, int member, std::shared_ptr<Stream> stream)
    : world_(world), member_(member), pg_(world.node(member).pg), stream_(std::move(stream)), life_(pg_.server.life()) {}

void Session::start() {
  std::weak_ptr<Session> weak = weak_from_this();
  stream_->listen(1, {[weak](std::string bytes) {
                        if (auto self = weak.lock()) {
                          self->pg_.server.run(self->life_, [self, bytes = std::move(bytes)]() mutable { self->input(std::move(bytes)); });
                        }
                      },
                      [weak] {
                        if (auto self = weak.lock()) self->pg_.server.run(self->life_, [self] { self->leave(); });
                      }});
}

void Session::leave() {
  if (over_) return;
  over_ = true;
  abort_transaction();
  stream_->close(1);
}

void Session::end(SessionEnd how) {
  if (over_) return;
  if (how == SessionEnd::vanished) {
    over_ = true;
    stream_->vanish(1, [&node = world_.node(member_)] { return node.powered; });
    return;
  }
  const bool busy = stage_ == Stage::busy;
  if (how == SessionEnd::orphaned || how == SessionEnd::shutdown) {
    orphan_ = true;
    if (busy) return;  // it leaves when its request is done
    if (how == SessionEnd::shutdown) error("FATAL", "57P01", "terminating connection due to administrator command");
  } else if (how == SessionEnd::crash && world_.pooled_random.chance(0.5)) {
    error("FATAL", "57P02", "terminating connection because of crash of another server process");
  }
  flush();
  leave();
}

void Session::promoted() {
  if (over_ || stage_ == Stage::startup) return;
  wire::append_parameter_status(out_, "in_hot_standby", "off");
  if (stage_ == Stage::ready) flush();
}

void Session::flush() {
  if (out_.empty() || over_) return;
  size_t sent = 0;
  for (wire::Message next; !silent_ && wire::read_message(std::string_view(out_).substr(sent), next) == wire::Scan::complete;) {
    fails_at({Boundary::Before::response, next.type});
    if (!silent_) sent += next.size();
  }
  stream_->send(1, out_.substr(0, sent));
  out_.clear();
}

void Session::error(std::string_view severity, std::string_view sqlstate, std::string_view text) {
  wire::ErrorFields fields;
  fields.severity = severity;
  fields.sqlstate = sqlstate;
  fields.message = text;
  wire::append_error(out_, fields);
  if (status_ == 'T') status_ = 'E';
  abort_transaction();
}

void Session::ready() {
  wire::append_ready_for_query(out_, status_);
  flush();
}

void Session::input(std::string bytes) {
  if (over_) return;
  in_ += bytes;
  work();
}

void Session::work() {
  if (stage_ == Stage::startup) first_packet();
  while (!over_ && stage_ == Stage::ready) {
    if (orphan_) {
      flush();
      return leave();
    }
    wire::Message message;
    const wire::Scan scan = wire::read_message(in_, message);
    if (scan == wire::Scan::incomplete) break;
    if (scan == wire::Scan::invalid || !wire::is_frontend_type(message.type)) {
      world_.checkers.violate("bytes", fmt::format("{} was sent something that is no message", world_.name(member_)));
      return;
    }
    if (fails_at({Boundary::Before::request, message.type})) return;
    const std::string body(message.body);
    const char type = message.type;
    in_.erase(0, message.size());
    this->message(type, body);
  }
  // PostgreSQL may send responses early, but recovery must not depend on that.
  if (stage_ == Stage::ready && (skipping_ || world_.plan.recovery == pool::RecoveryMode::off)) flush();
}

void Session::first_packet() {
  auto packet = wire::parse_first_packet(in_);
  if (!packet || !*packet) return;
  in_.erase(0, (*packet)->size);
  using Phase = Postgres::Phase;
  const bool starting = pg_.phase() == Phase::starting;
  if (!pg_.answers()) {
    error("FATAL", "57P03", starting ? "the database system is starting up" : "the database system is shutting down");
  } else if (!pg_.takes_clients()) {
    error("FATAL", "28000", "pg_hba.conf rejects connection");
  } else {
    wire::append_authentication_ok(out_);
    for (const auto& [name, value] : {std::pair("server_version", "15.8"), std::pair("client_encoding", "UTF8"), std::pair("application_name", ""),
                                      std::pair("in_hot_standby", pg_.phase() == Phase::primary ? "off" : "on")}) {
      wire::append_parameter_status(out_, name, value);
    }
    pid_ = static_cast<uint32_t>(world_.next_pid());
    wire::append_backend_key_data(out_, {pid_, "key!"});
    stage_ = Stage::ready;
    began_on_standby_ = pg_.phase() != Phase::primary;
    return ready();
  }
  flush();
  leave();
}

void Session::refuse(std::string_view sqlstate, std::string_view text) {
  error("ERROR", sqlstate, text);
  skipping_ = true;
}

bool Session::parse(std::string_view body) {
  auto parsed = wire::parse_parse(body);
  if (!parsed) return false;
  if (status_ == 'E' && parsed->query != "COMMIT") return refuse("25P02", "current transaction is aborted"), true;
  if (!parsed->name.empty() && statements_.contains(parsed->name)) return refuse("42P05", "prepared statement already exists"), true;
  statements_[std::string(parsed->name)] = parsed->query;
  wire::append_parse_complete(out_);
  return true;
}

bool Session::bind(std::string_view body) {
  auto parsed = wire::parse_bind(body);
  if (!parsed) return false;
  auto found = statements_.find(parsed->statement);
  auto values = wire::parse_bind_values(parsed->rest);
  if (found == statements_.end() || !values || values->values.size() != (found->second.find('?') != std::string::npos ? 1 : 0)) {
    return refuse("26000", "prepared statement does not exist"), true;
  }
  portals_[std::string(parsed->portal)] = {found->second, std::string(values->values.empty() ? "" : values->values[0].value_or(""))};
  wire::append_bind_complete(out_);
  return true;
}

bool Session::describe(std::string_view body) {
  auto parsed = wire::parse_describe_or_close(body);
  if (!parsed) return false;
  if (const auto found = statements_.find(parsed->name); found != statements_.end() && found->second == "COMMIT") {  // also in a failed block
    wire::append_parameter_description(out_, {});
    return wire::append_no_data(out_);
  }
  if (status_ == 'E' || !statements_.contains(parsed->name)) return refuse(status_ == 'E' ? "25P02" : "26000", "cannot describe this"), true;
  wire::append_parameter_description(out_, std::array<uint32_t, 1>{25});
  wire::append_row_description(out_, std::array<wire::Column, 1>{});
  return true;
}

bool Session::close(std::string_view body) {
  auto parsed = wire::parse_describe_or_close(body);
  if (!parsed) return false;
  if (auto found = statements_.find(parsed->name); found != statements_.end() && parsed->kind == 'S') statements_.erase(found);
  wire::append_close_complete(out_);
  return true;
}

void Session::message(char type, std::string_view body) {
  if (skipping_ && type != wire::frontend::sync && type != wire::frontend::terminate) return;
  bool whole = true;
  switch (type) {
    case wire::frontend::terminate: return leave();
    case wire::frontend::query: return query(std::string(wire::parse_query(body).value_or("")));
    case wire::frontend::function_call: return call_function(body);
    case wire::frontend::parse: whole = parse(body); break;
    case wire::frontend::bind: whole = bind(body); break;
    case wire::frontend::describe: whole = describe(body); break;
    case wire::frontend::execute: {
      const auto& [sql, parameter] = portals_[std::string(body.substr(0, body.find('\0')))];
      if (!execute(sql, parameter, false)) skipping_ = true;
      break;
    }
    case wire::frontend::flush:
      if (world_.plan.recovery != pool::RecoveryMode::off) flush();
      break;
    case wire::frontend::close: whole = close(body); break;
    case wire::frontend::sync:
      skipping_ = false;
      return end_batch();
    default: break;
  }
  if (!whole) world_.checkers.violate("bytes", fmt::format("{} was sent a broken message of type {}", world_.name(member_), type));
}

void Session::say_what_it_is() {
  const std::string id = std::to_string(pg_.dir.system_id), term = std::to_string(pg_.loaded().term);
  const std::array<wire::Value, 5> row{wire::Value(in_recovery() ? "t" : "f"), wire::Value(id), pg_.loaded().term > 0 ? wire::Value(term) : wire::Value(),
                                       wire::Value(pg_.loaded().gate_closed ? "t" : "f"), wire::Value(pg_.starts())};
  wire::append_row_description(out_, std::array<wire::Column, 5>{});
  wire::append_data_row(out_, row);
  wire::append_command_complete(out_, "SELECT 1");
  ready();
}

void Session::answer_after(Duration pause, void (Session::*answer)()) {
  stage_ = Stage::busy;
  world_.events.after(pause, [self = shared_from_this(), answer] {
    self->pg_.server.run(self->life_, [self, answer] {
      if (self->over_) return;
      self->stage_ = Stage::ready;
      (self.get()->*answer)();
      self->work();
    });
  });
}

// A simple query: statements one after the other, up to the first error.
void Session::query(const std::string& sql) {
  if (sql == pool::verify_sql()) return say_what_it_is();
  if (sql.starts_with(pool::verify_sql()) && sql.ends_with(pool::kAfterAPause)) return answer_after(3ms, &Session::say_what_it_is);
  if (sql.starts_with(kFindWrite)) return find_write(sql.substr(kFindWrite.size()));
  if (sql.contains("pg_walfile_name") || sql.contains("pg_wal_lsn_diff")) return read_position(sql);
  if (sql == kReadChanges) return read_changes();
  if (sql.contains("pg_stat_get_wal_senders")) return answer_after(10ms, &Session::sample_standbys);
  if (sql.empty()) {
    wire::append_empty_query_response(out_);
    return ready();
  }
  if (sql.starts_with("SET ")) {
    std::string_view rest = sql;
    while (!rest.empty()) {
      const size_t end = std::min(rest.find(';'), rest.size());
      std::string_view name, value;
      if (parse_set(rest.substr(0, end), name, value)) {
        if (name == "application_name") application_name_ = value;
        wire::append_command_complete(out_, "SET");
        wire::append_parameter_status(out_, name, value);
      }
      rest.remove_prefix(std::min(end + 1, rest.size()));
    }
    return ready();
  }
  execute(sql, {}, true);
  if (stage_ == Stage::ready) end_batch();
}

void Session::end_batch() {
  if (status_ == 'I' && xid_ != 0) return commit({});
  if (status_ == 'I') abort_transaction();
  ready();
}

// "INSERT tag", "SELECT tag", "DIVIDE tag" (by zero), "(book) tag" (an INSERT that looks like a read), or with ? the tag is the parameter; a comment names whose text it is.
bool Session::execute(const std::string& sql, std::string_view parameter, bool describe) {
  if (sql == "COMMIT" || sql == "ROLLBACK") return end_block(sql == "COMMIT", describe), true;
  if (status_ == 'E') {
    error("ERROR", "25P02", "current transaction is aborted");
    return false;
  }
  if (const auto succeeded = transaction_statement(sql, describe)) return *succeeded;
  const std::string_view verb = sql.starts_with("(book) ") ? "INSERT " : std::string_view(sql).substr(0, 7);
  std::string_view rest = std::string_view(sql).substr(std::min<size_t>(7, sql.size()));
  const std::string_view tag = rest.starts_with('?') ? parameter : rest;
  if (verb != "INSERT " && verb != "SELECT " && verb != "DIVIDE ") {
    world_.checkers.violate("bytes", fmt::format("{} was sent a query that nobody wrote: {}", world_.name(member_), sql));
    return false;
  }
  if (application_name_ != owner_of(tag)) {
    world_.checkers.violate("bytes", fmt::format("{} runs {} {} under application_name {}", world_.name(member_), verb, tag, application_name_));
    return false;
  }
  if (rest.starts_with("?/*") && rest != "?/*all*/" && rest != fmt::format("?/*{}*/", owner_of(tag))) {
    world_.checkers.violate("bytes", fmt::format("{} runs another client's statement {} for {}", world_.name(member_), sql, tag));
    return false;
  }
  if (verb == "DIVIDE ") {
    error("ERROR", "22012", "division by zero");
    return false;
  }
  if (verb == "INSERT ") {
    if (!assign_xid()) return false;
    const model::TermRecord* term = world_.etcd.term_record(pg_.loaded().term);
    const bool of_standby_leader = began_on_standby_ && term != nullptr && term->cause == "promotion";  // see G5
    if (pg_.loaded().gate_closed && !of_standby_leader) world_.checkers.violate("bytes", fmt::format("{} was sent INSERT {} behind its closed gate", world_.name(member_), tag));
    writes_.emplace_back(tag);
  }
  if (describe) wire::append_row_description(out_, std::array<wire::Column, 1>{});
  const wire::Value value = tag;
  wire::append_data_row(out_, {&value, 1});
  wire::append_command_complete(out_, verb == "INSERT " ? "INSERT 0 1" : "SELECT 1");
  return true;
}

void Session::commit(std::string tag_line, bool then_ready) {
  stage_ = Stage::busy;
  std::vector<std::string> tags = std::move(writes_);
  writes_.clear();
  const Xid xid = std::exchange(xid_, 0);
  auto self = shared_from_this();
  pg_.client_write(
      true,
      [self, then_ready, tag_line = std::move(tag_line)](WriteResult result) {
        if (self->over_) return;
        // Whoever is told to go while it waits for a standby says nothing of its commit.
        if (result == WriteResult::unknown) return self->leave();
        if (result == WriteResult::failed) {
          self->error("FATAL", "57P01", "terminating connection due to administrator command");
          self->flush();
          return self->leave();
        }
        if (!tag_line.empty()) wire::append_command_complete(self->out_, tag_line);
        self->status_ = 'I';
        self->stage_ = Stage::ready;
        if (then_ready) self->ready();
        self->work();
      },
      [self, xid, tags = std::move(tags), reads = std::exchange(reads_, {})](RecordId record) {
        self->world_.pooled->written(tags, record, self->member_);
        for (const auto& [tag, value] : reads) self->world_.pooled->read_value(tag, value);
        // The commit of a backend that ends during its wait is visible, although no standby has it.
        if (self->fails_at({Boundary::Before::replication, 'C'})) self->pg_.abort_xid(xid);
      },
      xid);
}

// ---- sessions -----------------------------------------------------------------------------------------------------

bool Sessions::accept(std::shared_ptr<Stream> stream) {
  if (!world_.node(member_).pg.postmaster()) return false;
  std::erase_if(sessions_, [](const auto& session) { return session->over(); });
  sessions_.push_back(std::make_shared<Session>(world_, member_, std::move(stream)));
  sessions_.back()->start();
  return true;
}

void Sessions::end(SessionEnd how) {
  if (sessions_.empty()) return;
  const std::vector<std::shared_ptr<Session>> all = sessions_;
  for (const auto& session : all) session->end(how);
  std::erase_if(sessions_, [](const auto& session) { return session->over(); });
}

std::vector<uint32_t> Sessions::pids() const {
  std::vector<uint32_t> pids;
  for (const auto& session : sessions_) {
    if (!session->over()) pids.push_back(session->pid());
  }
  return pids;
}

void Sessions::promoted() {
  for (const auto& session : sessions_) session->promoted();
}

}  // namespace pgdba::sim
