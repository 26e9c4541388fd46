// The transaction with which pgdba tests that a server accepts writes, or makes it write WAL.
//
// It writes a WAL record and commits, so it is flushed and waits for synchronous standbys like any other write. The
// record belongs to a subtransaction that is rolled back, so logical decoding never passes it on. It also works with
// default_transaction_read_only. After an error, the session must be closed or sent a ROLLBACK.
#pragma once

#include <string>
#include <string_view>

namespace pgdba::wire {

// Returns the LSN of the record, and fails on a standby.
inline constexpr std::string_view kProbeWrite = "SELECT pg_catalog.pg_logical_emit_message(true, 'pgdba', '')";

// The result is that of `before_commit` if it returns rows, otherwise that of `write`.
inline std::string probe_transaction(std::string_view write = kProbeWrite, std::string_view before_commit = "") {
  return "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = 0; SAVEPOINT probe; " +
         std::string(write) + "; ROLLBACK TO probe; " + std::string(before_commit) +
         (before_commit.empty() ? "COMMIT" : "; COMMIT");
}

}  // namespace pgdba::wire
