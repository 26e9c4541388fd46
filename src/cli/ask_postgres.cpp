#include "cli/ask_postgres.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>

#include "cli/node_common.h"
#include "cli/write_probe.h"

namespace pgdba::cli {

namespace {

std::string variable(const char* name, const std::string& fallback) {
  const char* value = std::getenv(name);
  return value != nullptr && *value != '\0' ? value : fallback;
}

// As libpq would for the caller: their user, passfile or PGPASSWORD.
net::PgTarget as_caller(const std::string& host, uint16_t port) {
  net::PgTarget out;
  out.host = host;
  out.port = port;
  out.user = variable("PGUSER", "postgres");
  out.password = Secret(variable("PGPASSWORD", ""));
  out.passfile = variable("PGPASSFILE", variable("HOME", "") + "/.pgpass");
  if (::access(out.passfile.c_str(), R_OK) != 0) out.passfile.clear();
  return out;
}

Door door_of(const Target& target, const Sight& sight, size_t number, const std::optional<node::NodeFile>& node) {
  const MemberSight& member = sight.members[number];
  Door out;
  out.member = member.name;
  if (target.local) {
    const auto* own = target.local->find_node(member.name);
    if (!own) {
      out.closed = "the member was not created by `pgdba up`";
      return out;
    }
    out.target = superuser_at(*target.local, own->pg_port);
    out.psql = sight.leader == member.name ? fmt::format("pgdba psql{} --", target.flag())
                                           : fmt::format("PGPASSFILE={} psql -h 127.0.0.1 -p {} -U postgres",
                                                         target.local->passfile(), own->pg_port);
    return out;
  }
  if (node) {
    out.target = superuser_at(*node, member.host, member.port.value_or(node::kPostgresPort));
    out.psql =
        fmt::format("sudo -u postgres PGPASSFILE={} psql -h {} -p {}", node->passfile(), member.host, out.target.port);
    if (::access(node->passfile().c_str(), R_OK) != 0) out.closed = "only root can query PostgreSQL: sudo pgdba doctor";
  } else {
    const bool mapped = !target.pg_host.empty();
    const uint16_t published = member.port.value_or(node::kPostgresPort);
    out.target = as_caller(mapped ? target.pg_host : member.host,
                           mapped && target.pg_port != 0 ? static_cast<uint16_t>(target.pg_port + number) : published);
    out.psql = fmt::format("psql -h {} -p {} -U {}", out.target.host, out.target.port, out.target.user);
  }
  if (out.target.host.empty()) out.closed = "its address is not known";
  return out;
}

// A program that is asked to look changes nothing, and nothing waits for it.
void only_look(net::PgTarget& target, Duration patience) {
  target.application_name = "pgdba_doctor";
  target.settings = {{"default_transaction_read_only", "on"},
                     {"statement_timeout", std::to_string(to_ms(patience))},
                     {"lock_timeout", "500"},
                     // ALTER DATABASE and ALTER ROLE can set these to values with which the queries fail.
                     {"default_transaction_isolation", "read committed"},
                     {"role", "none"}};
}

double seconds_of(WallTime time) {
  return std::chrono::duration<double>(time.time_since_epoch()).count();
}

Task<Told> ask(net::Loop& loop, net::PgTarget target, std::vector<std::string> questions, BootTime deadline) {
  Told out;
  out.answers.resize(questions.size());
  net::PgConnection db(loop);
  auto connected = co_await db.connect(std::move(target), deadline);
  if (!connected) {
    out.problem = connected.error().text;
    co_return out;
  }
  out.connected = true;
  const WallTime before = loop.wall_now();
  const std::string clock = "SELECT extract(epoch FROM clock_timestamp()) AS now";
  auto time = co_await db.query(clock, {}, deadline);
  const WallTime after = loop.wall_now();
  if (!time) {
    out.problem = time.error().text;
    co_return out;
  }
  if (time->number(0, "now")) out.ahead = *time->number(0, "now") - (seconds_of(before) + seconds_of(after)) / 2;
  for (size_t i = 0; i < questions.size(); ++i) {
    auto rows = co_await db.query(questions[i], {}, deadline);
    if (rows) {
      out.answers[i] = std::move(*rows);
      continue;
    }
    if (out.problem.empty()) out.problem = rows.error().text;
    if (!db.is_open()) break;
  }
  co_return out;
}

Task<Result<std::vector<Told>>> ask_all(net::Loop& loop, std::vector<Task<Told>> tasks) {
  co_return co_await net::all(loop, std::move(tasks));
}

}  // namespace

std::vector<Door> doors_of(const Target& target, const Sight& sight, const std::optional<node::NodeFile>& node) {
  std::vector<Door> out;
  for (size_t i = 0; i < sight.members.size(); ++i) out.push_back(door_of(target, sight, i, node));
  return out;
}

std::vector<Told> ask_postgres(net::Loop& loop, const std::vector<Door>& doors,
                               const std::vector<std::vector<std::string>>& questions, Duration patience) {
  net::forget_libpq_environment();  // PGPASSWORD of whoever calls would beat the passfile
  const BootTime deadline = loop.after(patience);
  std::vector<Task<Told>> tasks;
  std::vector<size_t> asked;
  std::vector<Told> out(doors.size());
  for (size_t i = 0; i < doors.size(); ++i) {
    out[i].answers.resize(questions[i].size());
    out[i].problem = doors[i].closed;
    if (!doors[i].closed.empty()) continue;
    net::PgTarget target = doors[i].target;
    only_look(target, patience);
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

}  // namespace pgdba::cli
