// The clients, and the statements that a simulated session runs for them and for the poolers' observers.
#include "polling_clients.h"

#include <algorithm>

#include "base/text.h"
#include "pool/servers/read_positions.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"
#include "wire/pg_writer.h"
#include "world.h"

namespace pgdba::sim {

void PollingClient::connect() {
  SimPooler& pooler = world_.pooled->pooler(++connections_ % world_.pooled->poolers());
  stream_ = std::make_shared<Stream>(world_, world_.network.clients(), pooler.place());
  if (!pooler.accept(stream_)) return reconnect();
  stream_->listen(0, {[this](const std::string& bytes) { input(bytes); }, [this] { reconnect(); }});
  std::string packet;
  wire::append_startup(packet, 0, {{"user", "app"}, {"database", database_}});
  stream_->send(0, std::move(packet));
}

void PollingClient::reconnect() {
  stream_->close(0);
  input_.clear();
  world_.events.after(50ms, [this] { connect(); });
}

void PollingClient::input(const std::string& bytes) {
  input_ += bytes;
  for (wire::Message message; wire::read_message(input_, message) == wire::Scan::complete;) {
    if (message.type == wire::backend::data_row) receive(wire::parse_data_row(message.body)->at(0).value_or(""));
    if (message.type == wire::backend::ready_for_query) {
      world_.events.after(draw(world_.pooled_random, 1ms, 50ms), [this, connection = connections_] {
        if (connection != connections_) return;
        std::string request;
        wire::append_query(request, query());
        stream_->send(0, std::move(request));
      });
    }
    input_.erase(0, message.size());
  }
}

void LogicalConsumer::receive(std::string_view value) {
  const auto record = static_cast<RecordId>(parse_int(value).value_or(0));
  const Record& write = world_.records[record];
  if (write.discarded || !world_.checkers.counts_copies()) return;
  world_.note("the logical consumer receives the write at {}", format_lsn(write.end));
  world_.checkers.on_acknowledged(record, write.author);
}

std::string CurrentReader::query() {
  expected_ = world_.checkers.newest_acknowledged();
  return fmt::format("{}{}", kFindWrite, expected_);
}

void CurrentReader::receive(std::string_view value) {
  const Record& write = world_.records[expected_];
  if (!write.acknowledged || !world_.checkers.counts_copies()) return;
  world_.checkers.violate("stale", fmt::format("a read on {} lacks the write at {} of timeline {}", value,
                                               format_lsn(write.end), write.timeline));
}

bool Session::in_recovery() const {
  return pg_.phase() != Postgres::Phase::primary && pg_.phase() != Postgres::Phase::stopping;
}

Lsn Session::visible_position() const {
  if (!in_recovery()) return pg_.end();
  return pg_.replayed() == 0 ? Lsn{} : world_.records[pg_.dir.wal[pg_.replayed() - 1]].end;
}

void Session::find_write(std::string_view id) {
  const auto record = static_cast<RecordId>(parse_int(id).value_or(0));
  if (!holds(world_.records, pg_.dir.wal, record) || world_.records[record].end > visible_position())
    result({world_.name(member_)}, true);
  ready();
}

// The queries of pool/servers/read_positions.h and replica_reads.h.
void Session::read_position(std::string_view sql) {
  const bool known = in_recovery() != sql.contains("NOT pg_catalog.pg_is_in_recovery()");
  const std::string value =
      sql == pool::kPrepareObserver ? fmt::format("{:08X}", pg_.timeline()) : std::to_string(visible_position().bytes);
  result({known ? wire::Value(value) : std::nullopt}, true);
  ready();
}

void Session::call_function(std::string_view body) {
  if (wire::load_u32(body.data()) == pool::kFlushPositionFunction && in_recovery())
    error("ERROR", "55000", "recovery is in progress");
  else
    wire::MessageWriter(out_, wire::backend::function_call_response).counted(format_lsn(visible_position())).finish();
  ready();
}

void Session::read_changes() {
  const Wal& wal = pg_.dir.wal;
  const auto is_write = [&](RecordId id) { return world_.records[id].kind == Record::Kind::write; };
  const auto last = std::find_if(wal.rbegin(), wal.rend(), is_write);
  if (pg_.phase() == Postgres::Phase::primary && last != wal.rend() && world_.records[*last].author == member_)
    result({std::to_string(*last)}, true);
  ready();
}

// The rows of pool/servers/standby_position.h.
void Session::sample_standbys() {
  const model::SyncNames& list = pg_.loaded().sync_names;
  std::vector<std::string> names;
  for (const std::string& name : list.names) names.push_back('"' + name + '"');
  const std::string_view kind = list.kind == model::SyncNames::Kind::any ? "ANY" : "FIRST";
  const bool waits = list.kind != model::SyncNames::Kind::none && !names.empty();
  result({waits ? fmt::format("{} {} ({})", kind, list.count, join(names, ",")) : ""}, true);
  result({in_recovery() ? "" : format_lsn(pg_.end())}, true);
  for (const auto& sender : pg_.senders()) {
    if (sender->up_open)
      result({std::to_string(sender->pid), sender->application_name, "p", format_lsn(sender->flushed)}, true);
  }
  for (const uint32_t pid : pg_.sessions.pids()) result({std::to_string(pid), "", "b", ""}, true);
  ready();
}

}  // namespace pgdba::sim
