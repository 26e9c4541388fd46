#include "client/write_probe.h"

#include <fmt/format.h>

#include <algorithm>
#include <mutex>
#include <thread>

#include "net/pq.h"
#include "os/clock.h"
#include "wire/probe_sql.h"

namespace pgdba::client {

namespace {

// Null where nobody can write: an error each time would fill that node's log.
std::string probe_write(int first_major = 0) {
  return wire::probe_transaction(fmt::format(
      "SELECT CASE WHEN pg_is_in_recovery() THEN NULL WHEN current_setting('server_version_num')::int < {} THEN '0/0' "
      "ELSE pg_logical_emit_message(true, 'pgdba', '') END",
      first_major * 10000));
}

bool wrote(const Result<net::Rows>& rows) { return rows && rows->text(0, 0).has_value(); }

// denied: by a wrong password. A node that lets nobody in until it is known to be right rejects, too, but only for now.
Task<Result<void>> log_in_to(net::PgConnection& db, net::PgTarget target, BootTime deadline) {
  auto connected = co_await db.connect(std::move(target), deadline);
  constexpr std::string_view kWrongPassword = "28P01";
  if (!connected && !db.sqlstate().empty() && db.sqlstate() != kWrongPassword) connected.error().code = Errc::unavailable;
  co_return connected;
}

Task<Result<void>> connect_and_write(net::Loop& loop, net::PgTarget target, BootTime deadline, int first_major = 0) {
  net::PgConnection db(loop);
  auto connected = co_await log_in_to(db, std::move(target), deadline);
  if (!connected) co_return connected;
  auto rows = co_await db.query(probe_write(first_major), {}, deadline);
  if (!rows) co_return std::unexpected(rows.error());
  if (!wrote(rows)) co_return fail(Errc::unavailable, "the node is a standby");
  co_return Result<void>{};
}

Task<Result<void>> connect_and_read(net::Loop& loop, net::PgTarget target, BootTime deadline) {
  net::PgConnection db(loop);
  auto connected = co_await log_in_to(db, std::move(target), deadline);
  if (!connected) co_return connected;
  const auto rows = co_await db.query("SELECT 1", {}, deadline);
  co_return rows.transform([](const net::Rows&) {});
}

Task<Result<void>> connect_only(net::Loop& loop, net::PgTarget target, BootTime deadline) {
  net::PgConnection db(loop);
  co_return co_await log_in_to(db, std::move(target), deadline);
}

}  // namespace

struct WriteProbe::Impl {
  net::Loop loop;
  std::thread thread;
  int first_major = 0;
  const BootTime started = os::boot_now();
  mutable std::mutex mutex;  // guards what follows
  int acknowledged = 0;
  std::optional<BootTime> last;
  Duration longest{0};

  void note(BootTime now) {
    std::lock_guard guard(mutex);
    if (last) longest = std::max(longest, now - *last);
    else if (now - started > 1s) longest = now - started;  // longer than a login takes
    last = now;
    ++acknowledged;
  }

  // One for the pooler, or one per node, of which only one succeeds at a time.
  Task<void> write_on(net::PgTarget target, Duration patience) {
    net::PgConnection db(loop);
    for (;;) {
      if (!db.is_open()) {
        auto connected = co_await db.connect(target, loop.after(patience / 4));
        if (!connected) {
          co_await loop.sleep_for(20ms);
          continue;
        }
      }
      auto rows = co_await db.query(probe_write(first_major), {}, loop.after(patience));
      if (!rows) db.close();  // it may be in a failed transaction
      if (wrote(rows)) note(loop.now());
      co_await loop.sleep_for(wrote(rows) ? 10ms : 20ms);
    }
  }
};

WriteProbe::WriteProbe(const std::vector<net::PgTarget>& poolers, const std::vector<net::PgTarget>& members, int first_major)
    : impl_(std::make_unique<Impl>()) {
  impl_->first_major = first_major;
  net::forget_libpq_environment();  // PGPASSWORD of whoever calls would beat the passfile
  // Applications wait for the drain and for the pooler's new connections, too; a client of the nodes sees neither.
  const BootTime deadline = impl_->loop.after(1s);
  if (!poolers.empty() && net::run_blocking(impl_->loop, connect_and_write(impl_->loop, poolers.front(), deadline, first_major), deadline + 100ms)) {
    impl_->loop.spawn(impl_->write_on(poolers.front(), 60s), "probe of the pooler");
  } else {
    for (const net::PgTarget& member : members) impl_->loop.spawn(impl_->write_on(member, 2s), "probe of " + member.describe());
  }
  impl_->thread = std::thread([impl = impl_.get()] { impl->loop.run(); });
}

WriteProbe::~WriteProbe() {
  impl_->loop.stop();
  impl_->thread.join();
}

int WriteProbe::acknowledged() const {
  std::lock_guard guard(impl_->mutex);
  return impl_->acknowledged;
}

bool WriteProbe::wait_acknowledged(int more, Duration patience) const {
  int wanted = acknowledged() + more;
  auto give_up = os::boot_now() + patience;
  while (acknowledged() < wanted) {
    if (os::boot_now() >= give_up) return false;
    std::this_thread::sleep_for(5ms);
  }
  return true;
}

std::optional<Duration> WriteProbe::longest_gap() const {
  std::lock_guard guard(impl_->mutex);
  if (!impl_->last) return std::nullopt;
  return std::max(impl_->longest, os::boot_now() - *impl_->last);
}

Result<void> write_once(net::Loop& loop, net::PgTarget target, Duration patience) {
  net::forget_libpq_environment();
  BootTime deadline = loop.after(patience);
  return net::run_blocking(loop, connect_and_write(loop, std::move(target), deadline), deadline + 100ms);
}

Result<void> read_once(net::Loop& loop, net::PgTarget target, Duration timeout) {
  net::forget_libpq_environment();
  const BootTime deadline = loop.after(timeout);
  return net::run_blocking(loop, connect_and_read(loop, std::move(target), deadline), deadline + 100ms);
}

Result<void> log_in(net::Loop& loop, uint16_t port, const std::string& user, const Secret& password, Duration patience) {
  net::PgTarget target;
  target.host = "127.0.0.1";
  target.port = port;
  target.user = user;
  target.password = password;
  target.application_name = "pgdba_up";
  target.sslmode = "disable";
  return log_in(loop, std::move(target), patience);
}

Result<void> log_in(net::Loop& loop, net::PgTarget target, Duration patience) {
  net::forget_libpq_environment();
  BootTime deadline = loop.after(patience);
  return net::run_blocking(loop, connect_only(loop, std::move(target), deadline), deadline + 100ms);
}

}  // namespace pgdba::client
