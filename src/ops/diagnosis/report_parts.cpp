#include "ops/diagnosis/report_parts.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <functional>

#include "base/version.h"
#include "os/files.h"

namespace pgdba::ops {

namespace {

constexpr size_t kMostOfALog = 2 * 1024 * 1024;  // its end
constexpr size_t kMostOfAFile = 256 * 1024;

struct Question {
  const char* name;
  const char* sql;
};

// Excludes query texts, which may contain user data, and custom settings, which may contain keys.
constexpr Question kQuestions[] = {
    {"settings",
     "SELECT name, CASE WHEN category = 'Customized Options' AND vartype = 'string' AND setting <> '' THEN '***' ELSE "
     "current_setting(name) END AS value, "
     "source, pending_restart FROM pg_settings WHERE source <> 'default' ORDER BY name"},
    {"replication",
     "SELECT application_name, client_addr, state, sync_state, sent_lsn, write_lsn, flush_lsn, replay_lsn, replay_lag "
     "FROM pg_stat_replication"},
    {"slots",
     "SELECT slot_name, slot_type, plugin, database, temporary, active, restart_lsn, confirmed_flush_lsn, wal_status "
     "FROM pg_replication_slots"},
    {"archiver", "SELECT * FROM pg_stat_archiver"},
    {"databases", "SELECT datname, pg_database_size(oid) AS bytes, age(datfrozenxid) AS age FROM pg_database"},
    {"activity",
     "SELECT pid, usename, datname, application_name, state, wait_event_type, wait_event, backend_type, "
     "clock_timestamp() - xact_start AS transaction "
     "FROM pg_stat_activity"}};

wire::JsonValue rows_json(const net::Rows& rows) {
  wire::JsonValue out = wire::JsonValue::list();
  for (size_t row = 0; row < rows.size(); ++row) {
    wire::JsonValue one = wire::JsonValue::object();
    for (size_t column = 0; column < rows.columns().size(); ++column)
      one.set(rows.columns()[column], rows.text(row, column));
    out.add(std::move(one));
  }
  return out;
}

// {"max_connections": "100"}, so that the name says whether the value is a secret.
wire::JsonValue settings_json(const net::Rows& rows) {
  wire::JsonValue out = wire::JsonValue::object();
  for (size_t row = 0; row < rows.size(); ++row) out.set(rows.text(row, "name").value_or(""), rows.text(row, "value"));
  return out;
}

void add_answers(Context& context, const Examination& seen, std::vector<Part>& parts) {
  std::vector<std::string> questions;
  for (const Question& question : kQuestions) questions.emplace_back(question.sql);
  const auto told = ask_postgres(context.loop, seen.connections, std::vector(seen.connections.size(), questions), 5s);
  for (size_t i = 0; i < told.size(); ++i) {
    wire::JsonValue all;
    for (size_t k = 0; k < questions.size(); ++k) {
      if (told[i].answers[k])
        all.set(kQuestions[k].name, k == 0 ? settings_json(*told[i].answers[k]) : rows_json(*told[i].answers[k]));
    }
    if (!told[i].problem.empty()) all.set("problem", told[i].problem);
    parts.push_back({"postgresql/" + as_file_name(seen.connections[i].member) + ".json", wire::format_json_value(all),
                     Part::Kind::json});
  }
}

void add_file(const std::string& from, const std::string& to, std::vector<Part>& parts) {
  if (auto text = os::read_file(from, kMostOfAFile))
    parts.push_back({to, std::move(*text), to.ends_with(".json") ? Part::Kind::json : Part::Kind::text});
}

// Its end, from a whole line on.
void add_log(const std::string& from, const std::string& to, std::vector<Part>& parts) {
  const os::Fd fd(::open(from.c_str(), O_RDONLY | O_CLOEXEC));
  struct stat info{};
  if (!fd || ::fstat(fd.get(), &info) != 0 || !S_ISREG(info.st_mode)) return;
  std::string text(kMostOfALog, '\0');
  const off_t begin = std::max<off_t>(0, info.st_size - static_cast<off_t>(kMostOfALog));
  const ssize_t got = ::pread(fd.get(), text.data(), text.size(), begin);
  text.resize(static_cast<size_t>(std::max<ssize_t>(0, got)));
  if (begin > 0) text.erase(0, text.find('\n') + 1);
  parts.push_back({to, std::move(text), Part::Kind::log});
}

}  // namespace

std::string as_file_name(std::string text) {
  const auto is_plain = [](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '-' || c == '_' || c == '.';
  };
  std::ranges::replace_if(text, std::not_fn(is_plain), '_');
  return text.empty() || text.front() == '.' ? "_" + text : text;
}

void add_states(Context& context, Rest& rest, const Examination& seen, std::vector<Part>& parts) {
  struct utsname machine{};
  ::uname(&machine);
  parts.push_back({"about.txt", fmt::format("pgdba {}\n{} {} {}\n{}\n", kVersion, machine.sysname, machine.release,
                                            machine.machine, format_utc(context.loop.wall_now()))});
  if (!seen.config.empty()) parts.push_back({"config.json", seen.config, Part::Kind::json});
  std::vector<client::Call> calls;
  std::vector<std::string> names;
  for (const MemberSight& member : seen.full.sight.members) {
    if (!member.status) continue;
    for (const char* path : {"/patroni", "/history", "/metrics"}) {
      calls.push_back({.url = member.endpoint + path});
      names.push_back("agents/" + as_file_name(member.name) + path +
                      (std::string_view(path) == "/metrics" ? ".txt" : ".json"));
    }
  }
  const auto answers = rest.calls(calls, 3s);
  for (size_t i = 0; i < answers.size(); ++i) {
    if (answers[i])
      parts.push_back({names[i], answers[i]->body, names[i].ends_with(".json") ? Part::Kind::json : Part::Kind::text});
  }
  add_answers(context, seen, parts);
}

void add_files(const Deployment& deployment, std::vector<Part>& parts) {
  const deploy::LocalFiles files = deployment.files();
  for (const auto& [name, path] : files.configs) add_file(path, "files/" + name, parts);
  for (const auto& [name, path] : files.logs) add_log(path, "logs/" + name, parts);
  if (auto log = deployment.capture_log())
    parts.push_back({"logs/" + log->name, std::move(log->text), Part::Kind::log});
}

std::string redacted(const doctor::Redactor& redactor, const Part& part) {
  if (part.kind == Part::Kind::log) return redactor.log(part.text);
  if (part.kind == Part::Kind::json) {
    if (auto value = wire::parse_json_value(part.text)) return wire::format_json_value(redactor.json(*value)) + "\n";
  }
  return redactor.settings(part.text);
}

}  // namespace pgdba::ops
