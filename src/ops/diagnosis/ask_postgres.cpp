#include "ops/diagnosis/ask_postgres.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/postgres_versions.h"

namespace pgdba::ops {

namespace {

// A diagnostic session is read-only and must not block other sessions.
void only_look(net::PgTarget& target, Duration timeout) {
  target.application_name = "pgdba_doctor";
  target.settings.insert(target.settings.end(),
                         {{"default_transaction_read_only", "on"},
                          {"statement_timeout", std::to_string(to_ms(timeout))},
                          {"lock_timeout", "500"},
                          // ALTER DATABASE and ALTER ROLE can set these to values with which the queries fail.
                          {"default_transaction_isolation", "read committed"},
                          {"role", "none"}});
}

// A library can raise any error. These classes belong to the network, the authentication and the server's state.
bool may_be_library_error(std::string_view sqlstate) {
  constexpr std::array<std::string_view, 6> kOtherClasses = {"", "08", "28", "3D", "53", "57"};
  return !std::ranges::contains(kOtherClasses, sqlstate.substr(0, 2));
}

double seconds_of(WallTime time) {
  return std::chrono::duration<double>(time.time_since_epoch()).count();
}

Task<Told> ask(net::Loop& loop, net::PgTarget target, std::vector<std::string> questions, BootTime deadline) {
  Told out;
  out.answers.resize(questions.size());
  net::PgConnection db(loop);
  auto connected = co_await db.connect(target, deadline);
  // Only a superuser can disable login triggers.
  if (!connected && db.sqlstate() == "42501" &&
      std::erase_if(target.settings, [](const auto& setting) { return setting.first == "event_triggers"; }) > 0)
    connected = co_await db.connect(target, deadline);
  if (!connected && may_be_library_error(db.sqlstate())) {
    std::erase_if(target.settings,
                  [](const auto& setting) { return std::ranges::contains(kSessionPreloadSettings, setting.first); });
    for (const std::string_view setting : kSessionPreloadSettings) target.settings.emplace_back(setting, "");
    if (auto bare = co_await db.connect(std::move(target), deadline))
      out.library_error = std::exchange(connected, std::move(bare)).error().text;
  }
  if (!connected) {
    out.problem = connected.error().text;
    co_return out;
  }
  out.connected = true;
  for (size_t i = 0; i < questions.size(); ++i) {
    auto rows = co_await db.query(questions[i], {}, deadline);
    if (rows) {
      out.answers[i] = std::move(*rows);
      continue;
    }
    if (out.problem.empty()) out.problem = rows.error().text;
    if (!db.is_open()) co_return out;
  }
  // Last, so that kUntrackedSession covers it.
  const WallTime before = loop.wall_now();
  const std::string clock = "SELECT extract(epoch FROM pg_catalog.clock_timestamp()) AS now";
  auto time = co_await db.query(clock, {}, deadline);
  const WallTime after = loop.wall_now();
  if (!time) {
    if (out.problem.empty()) out.problem = time.error().text;
    co_return out;
  }
  if (time->number(0, "now")) out.ahead = *time->number(0, "now") - (seconds_of(before) + seconds_of(after)) / 2;
  co_return out;
}

Task<Result<std::vector<Told>>> ask_all(net::Loop& loop, std::vector<Task<Told>> tasks) {
  co_return co_await net::all(loop, std::move(tasks));
}

}  // namespace

deploy::ConnectionInfo inspection_connection(const deploy::Deployment& deployment, const wire::Sight& cluster,
                                             size_t index) {
  deploy::ConnectionInfo connection = deployment.member_connection(cluster, index);
  const auto& status = cluster.members.at(index).status;
  if (status && pg_has(status->server_version.value_or(0) / 10000, PgFeature::event_triggers_setting))
    connection.target.settings.emplace_back("event_triggers", "off");
  return connection;
}

std::vector<Told> ask_postgres(net::Loop& loop, const std::vector<deploy::ConnectionInfo>& connections,
                               const std::vector<std::vector<std::string>>& questions, Duration timeout) {
  net::forget_libpq_environment();  // the caller's PGPASSWORD would override the password file
  const BootTime deadline = loop.after(timeout);
  std::vector<Task<Told>> tasks;
  std::vector<size_t> asked;
  std::vector<Told> out(connections.size());
  for (size_t i = 0; i < connections.size(); ++i) {
    out[i].answers.resize(questions[i].size());
    out[i].problem = connections[i].closed;
    if (!connections[i].closed.empty()) continue;
    net::PgTarget target = connections[i].target;
    only_look(target, timeout);
    tasks.push_back(ask(loop, std::move(target), questions[i], deadline));
    asked.push_back(i);
  }
  auto told = net::run_blocking(loop, ask_all(loop, std::move(tasks)), deadline + 300ms);
  for (size_t i = 0; i < asked.size(); ++i) {
    if (told)
      out[asked[i]] = std::move((*told)[i]);
    else
      out[asked[i]].problem = told.error().text;
  }
  return out;
}

std::vector<Told> query_each(net::Loop& loop, const std::vector<deploy::ConnectionInfo>& connections,
                             const std::vector<std::string>& queries, Duration timeout) {
  return ask_postgres(loop, connections, std::vector(connections.size(), queries), timeout);
}

Outcome<void> check_superuser_access(const deploy::Deployment& deployment) {
  const auto connections = deployment.connections();
  if (connections || deployment.files().configs.empty()) return {};
  return std::unexpected(connections.error());
}

std::string query_failure_hint(const deploy::Deployment& deployment) {
  return deployment.files().passfile.empty() ? "the same command with PGUSER and PGPASSWORD of a superuser"
                                             : "pgdba doctor" + deployment.target().flag();
}

}  // namespace pgdba::ops
