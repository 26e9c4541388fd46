#include "ops/import/database.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <ranges>

#include "base/text.h"

namespace pgdba::ops::imports {

namespace {

volatile std::sig_atomic_t interrupt_received = 0, interrupt_armed = 0;

using Setting = std::pair<std::string_view, std::string_view>;

// Any role may set these, on every version. With row_security off, a policy raises an error instead of hiding rows.
constexpr auto kCommonSettings = std::to_array<Setting>({{"statement_timeout", "0"},
                                                         {"lock_timeout", "0"},
                                                         {"idle_in_transaction_session_timeout", "0"},
                                                         {"default_transaction_read_only", "off"},
                                                         {"row_security", "off"},
                                                         {"DateStyle", "ISO"},
                                                         {"IntervalStyle", "postgres"},
                                                         {"extra_float_digits", "3"},
                                                         {"bytea_output", "hex"},
                                                         {"lc_monetary", "C"}});
constexpr auto kOwnSettings = std::to_array<Setting>({{"search_path", "pg_catalog, pg_temp"},
                                                      {"default_transaction_isolation", "read committed"},
                                                      {"idle_session_timeout", "0"},
                                                      {"transaction_timeout", "0"},
                                                      {"synchronous_commit", "on"},
                                                      {"TimeZone", "UTC"},
                                                      {"quote_all_identifiers", "off"},
                                                      {"standard_conforming_strings", "on"},
                                                      {"array_nulls", "on"},
                                                      {"xmloption", "content"},
                                                      {"jit", "off"}});

// The join omits the settings that the server's version lacks. SQL_ASCII data need not be valid UTF-8.
std::string session_setup() {
  std::vector<std::string> rows;
  for (const std::span<const Setting> settings : {std::span<const Setting>(kCommonSettings), {kOwnSettings}}) {
    for (const auto& [name, value] : settings) rows.push_back(fmt::format("('{}', '{}')", name, value));
  }
  return fmt::format(
      "SET ROLE NONE; SELECT pg_catalog.set_config(name, value, false) FROM (VALUES {}) AS v(name, value) "
      "JOIN pg_catalog.pg_settings USING (name); "
      "SELECT set_config('client_encoding', 'SQL_ASCII', false) WHERE getdatabaseencoding() = 'SQL_ASCII';",
      join(rows, ","));
}

Task<void> await_interrupt(net::Loop& loop, net::Job& work) {
  while (InterruptGuard::check()) co_await loop.sleep_for(100ms);
  work.cancel();
}

Task<void> run_interruptibly(net::Loop& loop, std::vector<Task<void>> tasks) {
  net::Job work = loop.start(loop.all(std::move(tasks)), "import queries");
  net::Job watch = loop.start(await_interrupt(loop, work), "import interrupt");
  co_await work.join();
  co_await watch.stop();
}

}  // namespace

InterruptGuard::InterruptGuard() {
  interrupt_received = 0;
  interrupt_armed = 1;
  struct sigaction action{};
  action.sa_handler = [](int) { interrupt_received = 1; };
  action.sa_flags = SA_RESTART;
  for (const int signal : {SIGINT, SIGTERM, SIGHUP, SIGPIPE}) {
    previous_.emplace_back().first = signal;
    ::sigaction(signal, &action, &previous_.back().second);
  }
}

InterruptGuard::~InterruptGuard() {
  disarm();
  for (const auto& [signal, action] : previous_) ::sigaction(signal, &action, nullptr);
}

Result<void> InterruptGuard::check() {
  if (interrupt_armed != 0 && interrupt_received != 0) return fail(Errc::cancelled, "interrupted by a signal");
  return {};
}

void InterruptGuard::disarm() {
  interrupt_armed = 0;
}

struct Database::Work {
  std::span<const std::string> statements;
  BootTime deadline;
  std::vector<net::Rows> results;
  size_t started = 0, finished = 0;
  std::optional<Error> error{};
};

Result<void> Database::connect(const net::PgTarget& target, int connections, const std::string& setup) {
  close();
  for (size_t i = 0; std::cmp_less(i, connections); ++i) {
    auto connection = std::make_unique<net::PgConnection>(loop_);
    const BootTime deadline = limit(10s);
    if (auto done = net::run_blocking(loop_, connection->connect(target, deadline), deadline + 100ms); !done) {
      close();
      return std::unexpected(std::move(done.error()).context("could not connect to " + label_));
    }
    major_ = connection->server_version() / 10000;
    connections_.push_back(std::move(connection));
    if (auto done = execute(session_setup() + setup, 10s, i); !done) return done;
  }
  return {};
}

bool Database::is_open() const {
  return !connections_.empty() && std::ranges::all_of(connections_, &net::PgConnection::is_open);
}

std::string Database::backend_pids() const {
  std::vector<std::string> pids;
  for (const auto& connection : connections_) pids.push_back(std::to_string(connection->backend_pid()));
  return join(pids, ",");
}

BootTime Database::limit(Duration timeout) const {
  return std::min(loop_.after(timeout), deadline_.value_or(BootTime::max()));
}

Task<void> Database::work_on(net::PgConnection& connection, Work& work) {
  while (!work.error && work.started < work.statements.size()) {
    const size_t index = work.started++;
    auto rows = co_await connection.query(work.statements[index], {}, work.deadline);
    if (rows) {
      work.results[index] = std::move(*rows);
      ++work.finished;
    } else if (!work.error) {
      work.error = std::move(rows.error());
    }
  }
}

Result<std::vector<net::Rows>> Database::run(std::span<const std::string> statements, Duration timeout, size_t first,
                                             size_t count) {
  if (first >= connections_.size()) return fail(Errc::unavailable, label_ + ": not connected");
  Work work{statements, limit(timeout), std::vector<net::Rows>(statements.size())};
  std::vector<Task<void>> tasks;
  for (size_t i = first; i < first + count; ++i) tasks.push_back(work_on(*connections_[i], work));
  if (InterruptGuard::check()) loop_.run_blocking(run_interruptibly(loop_, std::move(tasks)), work.deadline + 1s);
  if (work.finished == statements.size()) return std::move(work.results);
  if (auto running = InterruptGuard::check(); !running) return std::unexpected(running.error());
  return std::unexpected(work.error.value_or(Error{Errc::timeout, "timed out"}).context(label_));
}

Result<net::Rows> Database::query(std::string sql, Duration timeout, size_t connection) {
  return run({&sql, 1}, timeout, connection, 1).transform([](auto&& all) { return std::move(all.front()); });
}

Result<std::vector<net::Rows>> Database::query_all(std::span<const std::string> statements, Duration timeout) {
  return run(statements, timeout, 0, connections_.size());
}

Result<void> Database::execute(std::string sql, Duration timeout, size_t connection) {
  return query(std::move(sql), timeout, connection).transform([](const net::Rows&) {});
}

Result<std::vector<std::string>> Database::column(std::string sql) {
  return query(std::move(sql)).transform([](const net::Rows& rows) {
    std::vector<std::string> out;
    for (size_t row = 0; row < rows.size(); ++row) out.emplace_back(rows.text(row, size_t{0}).value_or(""));
    return out;
  });
}

Result<std::string> Database::value(std::string sql) {
  return column(std::move(sql)).transform([](const auto& values) { return values.empty() ? "" : values.front(); });
}

Result<void> Database::execute_in_batches(const std::vector<std::string>& statements) {
  for (const std::string& batch : join_in_batches(statements, ";")) {
    if (auto done = execute(batch); !done) return done;
  }
  return {};
}

std::string session_options() {
  std::vector<std::string> options;
  for (const auto& [name, value] : kCommonSettings) options.push_back(fmt::format("-c {}={}", name, value));
  return join(options, " ") + " -c role=none";
}

std::string cell(const net::Rows& rows, size_t row, std::string_view column) {
  return std::string(rows.text(row, column).value_or(""));
}

std::string row_literal(const net::Rows& rows, size_t row) {
  std::vector<std::string> values;
  for (size_t column = 0; column < rows.columns().size(); ++column)
    values.push_back(rows.text(row, column).transform(net::quote_literal).value_or("NULL"));
  return "(" + join(values, ",") + ")";
}

std::string text_array(const std::vector<std::string>& values) {
  std::vector<std::string> literals;
  for (const std::string& value : values) literals.push_back(net::quote_literal(value));
  return fmt::format("ARRAY[{}]::text[]", join(literals, ","));
}

std::vector<std::string> join_in_batches(const std::vector<std::string>& parts, std::string_view separator,
                                         size_t size) {
  std::vector<std::string> out;
  for (const auto batch : parts | std::views::chunk(size)) out.push_back(join({batch.begin(), batch.end()}, separator));
  return out;
}

std::string summarize(const std::vector<std::string>& names) {
  constexpr size_t kShown = 8;
  if (names.size() <= kShown) return join(names, ", ");
  return fmt::format("{} and {} more", join({names.begin(), names.begin() + kShown}, ", "), names.size() - kShown);
}

}  // namespace pgdba::ops::imports
