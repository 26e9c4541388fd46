// Blocking connections to one database, with settings under which every server prints a value identically.
#pragma once

#include <csignal>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "net/pq.h"

namespace pgdba::ops::imports {

inline constexpr Duration kCatalogTimeout = 120s;
inline constexpr Duration kDataTimeout = std::chrono::hours(48);  // for work that grows with the data

// While one exists, SIGINT, SIGTERM and SIGHUP make queries and programs fail instead of terminating the process.
class InterruptGuard {
 public:
  InterruptGuard();
  ~InterruptGuard();
  InterruptGuard(const InterruptGuard&) = delete;
  InterruptGuard& operator=(const InterruptGuard&) = delete;

  static Result<void> check();
  static void disarm();  // ignores the signals from now on, so that a change can be completed or undone

 private:
  std::vector<std::pair<int, struct sigaction>> previous_;
};

class Database {
 public:
  Database(net::Loop& loop, std::string label) : loop_(loop), label_(std::move(label)) {}

  // Replaces all connections. `setup` runs on each of them.
  Result<void> connect(const net::PgTarget& target, int connections = 1, const std::string& setup = {});
  void close() { connections_.clear(); }
  [[nodiscard]] bool is_open() const;
  [[nodiscard]] size_t connections() const { return connections_.size(); }
  [[nodiscard]] int major() const { return major_; }
  [[nodiscard]] std::string backend_pids() const;                                // separated by commas
  void set_deadline(std::optional<BootTime> deadline) { deadline_ = deadline; }  // limits all later calls
  [[nodiscard]] BootTime limit(Duration timeout) const;

  Result<net::Rows> query(std::string sql, Duration timeout = kCatalogTimeout, size_t connection = 0);
  Result<void> execute(std::string sql, Duration timeout = kCatalogTimeout, size_t connection = 0);
  Result<std::vector<std::string>> column(std::string sql);
  Result<std::string> value(std::string sql);  // empty: NULL or no row
  // Distributes the statements over the connections, and returns their results in order.
  Result<std::vector<net::Rows>> query_all(std::span<const std::string> statements, Duration timeout = kDataTimeout);
  // Runs the statements in order, in transactions that are small enough for the lock table.
  Result<void> execute_in_batches(const std::vector<std::string>& statements);

 private:
  struct Work;
  Task<void> work_on(net::PgConnection& connection, Work& work);
  Result<std::vector<net::Rows>> run(std::span<const std::string> statements, Duration timeout, size_t first,
                                     size_t count);

  net::Loop& loop_;
  std::string label_;  // starts each error message
  std::vector<std::unique_ptr<net::PgConnection>> connections_;
  std::optional<BootTime> deadline_;
  int major_ = 0;
};

// The same settings for sessions that other programs open, in the syntax of PGOPTIONS.
std::string session_options();

std::string cell(const net::Rows& rows, size_t row, std::string_view column);  // empty: NULL
std::string row_literal(const net::Rows& rows, size_t row);                    // ('a',NULL)
std::string text_array(const std::vector<std::string>& values);                // an SQL expression
std::vector<std::string> join_in_batches(const std::vector<std::string>& parts, std::string_view separator,
                                         size_t size = 200);
std::string summarize(const std::vector<std::string>& names);  // "a, b, c and 7 more"

}  // namespace pgdba::ops::imports
