// The consumer, and the statements that a simulated session runs for it.
#include "logical_consumer.h"

#include <array>

#include "base/text.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"
#include "world.h"

namespace pgdba::sim {

void LogicalConsumer::connect() {
  SimPooler& pooler = world_.pooled->pooler(++connections_ % world_.pooled->poolers());
  stream_ = std::make_shared<Stream>(world_, world_.network.clients(), pooler.place());
  if (!pooler.accept(stream_)) return reconnect();
  stream_->listen(0, {[this](const std::string& bytes) { input(bytes); }, [this] { reconnect(); }});
  std::string packet;
  wire::append_startup(packet, 0, {{"user", "app"}, {"database", "rw"}});
  stream_->send(0, std::move(packet));
}

void LogicalConsumer::reconnect() {
  stream_->close(0);
  input_.clear();
  world_.events.after(50ms, [this] { connect(); });
}

void LogicalConsumer::input(const std::string& bytes) {
  input_ += bytes;
  for (wire::Message message; wire::read_message(input_, message) == wire::Scan::complete;) {
    if (message.type == wire::backend::data_row) receive(message.body);
    if (message.type == wire::backend::ready_for_query) {
      world_.events.after(draw(world_.pooled_random, 1ms, 50ms), [this, connection = connections_] {
        std::string query;
        wire::append_query(query, kReadChanges);
        if (connection == connections_) stream_->send(0, std::move(query));
      });
    }
    input_.erase(0, message.size());
  }
}

void LogicalConsumer::receive(std::string_view row) {
  const auto values = wire::parse_data_row(row);
  const auto record = static_cast<RecordId>(parse_int(values->at(0).value_or("")).value_or(0));
  const Record& write = world_.records[record];
  if (write.discarded || !world_.checkers.counts_copies()) return;
  world_.note("the logical consumer receives the write at {}", format_lsn(write.end));
  world_.checkers.on_acknowledged(record, write.author);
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
  const bool standby = pg_.phase() != Postgres::Phase::primary && pg_.phase() != Postgres::Phase::stopping;
  result({standby ? "" : format_lsn(pg_.end())}, true);
  for (const auto& sender : pg_.senders()) {
    if (sender->up_open)
      result({std::to_string(sender->pid), sender->application_name, "p", format_lsn(sender->flushed)}, true);
  }
  for (const uint32_t pid : pg_.sessions.pids()) result({std::to_string(pid), "", "b", ""}, true);
  ready();
}

}  // namespace pgdba::sim
