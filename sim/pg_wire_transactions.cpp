// Transaction control in a simulated session, and the statements of transaction recovery.
#include <array>

#include "base/text.h"
#include "pg_wire.h"
#include "pool/recovery/commit_guard.h"
#include "pool/recovery/recovery.h"
#include "pool/servers/recovery_driver.h"
#include "wire/pg_build.h"
#include "world.h"

namespace pgdba::sim {

void Session::result(std::initializer_list<wire::Value> row, bool describe) {
  if (describe) wire::append_row_description(out_, std::vector<wire::Column>(row.size()));
  wire::append_data_row(out_, {row.begin(), row.size()});
  wire::append_command_complete(out_, "SELECT 1");
}

bool Session::assign_xid() {
  if (pg_.phase() != Postgres::Phase::primary) {
    error("ERROR", "25006", "cannot write in a read-only transaction");
    return false;
  }
  if (xid_ == 0) xid_ = pg_.assign_xid();
  return true;
}

void Session::abort_transaction() {
  if (xid_ != 0 && pg_.server.life() == life_) pg_.abort_xid(xid_);
  xid_ = 0;
  writes_.clear();
  reads_.clear();
}

void Session::end_block(bool commits, bool simple) {
  commits = commits && status_ != 'E';
  if (commits && xid_ != 0) return commit("COMMIT", simple);
  abort_transaction();
  status_ = 'I';
  wire::append_command_complete(out_, commits ? "COMMIT" : "ROLLBACK");
}

bool Session::transaction_status(std::string_view id) {
  static constexpr std::array<std::string_view, 3> kNames{"committed", "aborted", "in progress"};
  const XidStatus status = pg_.xid_status(static_cast<Xid>(parse_int(id).value_or(0)));
  if (status == XidStatus::future) {
    error("ERROR", "22023", "transaction ID is in the future");
    return false;
  }
  result({kNames[static_cast<size_t>(status)]}, true);
  return true;
}

// The only definition is that of "book", a foreign table, which can write. Names are in hexadecimal.
void Session::read_catalog(std::string_view sql) {
  constexpr std::string_view kName = "626f6f6b";
  if (sql.find("E'book'") != std::string_view::npos) return result({kName, "f", "f", ""}, true);
  wire::append_data_row(out_, std::array<wire::Value, 3>{kName, "f", "1"});
  wire::append_data_row(out_, std::array<wire::Value, 3>{std::nullopt, "t", "1"});
  result({std::nullopt, std::nullopt, "1"}, false);
}

std::optional<bool> Session::transaction_statement(std::string_view sql, bool simple) {
  constexpr std::string_view kStatus = "SELECT pg_catalog.pg_xact_status('";
  if (sql == "BEGIN" || sql == pool::kFailedBlock) {
    status_ = 'T';
    wire::append_command_complete(out_, "BEGIN");
    if (sql == pool::kFailedBlock) error("ERROR", "22P02", "invalid input syntax");
  } else if (sql.starts_with(pool::kSetIdleTimeout)) {
    wire::append_command_complete(out_, "SET");
  } else if (sql.starts_with(pool::kCatalogComment)) {
    read_catalog(sql);
  } else if (sql == pool::kAssignId || sql == pool::kReadId) {
    if (sql == pool::kAssignId && !assign_xid()) return false;
    const std::string id = std::to_string(xid_);
    result({"pgdba", xid_ != 0 ? wire::Value(id) : wire::Value()}, simple);
  } else if (sql == pool::kSynchronousCommit) {
    if (!assign_xid()) return false;
    result({"1"}, true);
  } else if (sql == "SELECT NULL") {
    result({std::nullopt}, true);
  } else if (sql.starts_with(kStatus)) {
    return transaction_status(sql.substr(kStatus.size(), sql.rfind('\'') - kStatus.size()));
  } else if (sql.starts_with("VALUES ")) {
    reads_.emplace_back(sql.substr(7), std::to_string(world_.pooled_random.below(2)));
    result({reads_.back().second}, simple);
  } else {
    return std::nullopt;
  }
  return status_ != 'E';
}

// True: the session neither reads nor sends anything more.
bool Session::fails_at(Boundary boundary) {
  if (!world_.pooled || stage_ == Stage::startup || stalled_) return stalled_;
  const MessageFault fault = world_.pooled->message_faults.at(member_, boundary);
  if (fault == MessageFault::none) return false;
  stalled_ = fault != MessageFault::lingering_backend;
  silent_ = true;
  // After a crash, this only ends a session that has outlived it.
  const Duration delay = fault == MessageFault::crash ? Duration(2s) : Duration{};
  world_.events.after(delay, [self = shared_from_this()] { self->stream_->close(1); });
  const Duration lingers = stalled_ ? delay : draw_skewed(world_.pooled_random, 10ms, 3s);
  world_.events.after(lingers, [self = shared_from_this()] { self->leave(); });
  return stalled_;
}

}  // namespace pgdba::sim
