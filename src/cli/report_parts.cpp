#include "cli/report_parts.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <functional>

#include "base/version.h"
#include "cli/containers.h"
#include "local/log_merge.h"
#include "local/pooler_files.h"
#include "net/process.h"
#include "node/setup.h"
#include "os/files.h"

namespace pgdba::cli {

namespace {

constexpr size_t kMostOfALog = 2 * 1024 * 1024;  // its end
constexpr size_t kMostOfAFile = 256 * 1024;

struct Question {
  const char* name;
  const char* sql;
};

// No text of a query: it may be anybody's data. A setting that PostgreSQL does not know itself may hold a key.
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
  const auto told = ask_postgres(context.loop, seen.doors, std::vector(seen.doors.size(), questions), 5s);
  for (size_t i = 0; i < told.size(); ++i) {
    wire::JsonValue all;
    for (size_t k = 0; k < questions.size(); ++k) {
      if (told[i].answers[k])
        all.set(kQuestions[k].name, k == 0 ? settings_json(*told[i].answers[k]) : rows_json(*told[i].answers[k]));
    }
    if (!told[i].problem.empty()) all.set("problem", told[i].problem);
    parts.push_back(
        {"postgresql/" + as_file_name(seen.doors[i].member) + ".json", wire::format_json_value(all), Part::Kind::json});
  }
}

void add_file(const std::string& from, const std::string& to, std::vector<Part>& parts) {
  if (auto text = os::read_file(from, kMostOfAFile))
    parts.push_back({to, std::move(*text), to.ends_with(".json") ? Part::Kind::json : Part::Kind::text});
}

void add_postgres_files(const std::string& data, const std::string& to, std::vector<Part>& parts) {
  for (const char* name :
       {"postgresql.conf", "postgresql.base.conf", "postgresql.auto.conf", "pg_hba.conf", "pg_ident.conf"})
    add_file(data + "/" + name, to + name, parts);
}

// Its end, from a whole line on.
void add_log(const std::string& from, const std::string& to, std::vector<Part>& parts) {
  const os::Fd fd(::open(from.c_str(), O_RDONLY | O_CLOEXEC));
  struct stat info {};
  if (!fd || ::fstat(fd.get(), &info) != 0 || !S_ISREG(info.st_mode)) return;
  std::string text(kMostOfALog, '\0');
  const off_t begin = std::max<off_t>(0, info.st_size - static_cast<off_t>(kMostOfALog));
  const ssize_t got = ::pread(fd.get(), text.data(), text.size(), begin);
  text.resize(static_cast<size_t>(std::max<ssize_t>(0, got)));
  if (begin > 0) text.erase(0, text.find('\n') + 1);
  parts.push_back({to, std::move(text), Part::Kind::log});
}

std::string base_name(const std::string& path) {
  return path.substr(path.rfind('/') + 1);
}

void add_output_of(Context& context, std::vector<std::string> command, const std::string& to,
                   std::vector<Part>& parts) {
  net::ProcessSpec spec;
  spec.argv = std::move(command);
  spec.capture_bytes = kMostOfALog;
  const BootTime deadline = context.loop.after(15s);
  auto done = net::run_blocking(context.loop, net::run_process(context.loop, std::move(spec), deadline), deadline + 1s);
  parts.push_back({to, done ? done->output : done.error().text, Part::Kind::log});
}

}  // namespace

std::string as_file_name(std::string text) {
  const auto is_plain = [](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '-' || c == '_' || c == '.';
  };
  std::ranges::replace_if(text, std::not_fn(is_plain), '_');
  return text.empty() || text.front() == '.' ? "_" + text : text;
}

void add_states(Context& context, Rest& rest, const Target& target, const Examination& seen, std::vector<Part>& parts) {
  struct utsname machine {};
  ::uname(&machine);
  parts.push_back({"about.txt", fmt::format("pgdba {}\n{} {} {}\n{}\n", kVersion, machine.sysname, machine.release,
                                            machine.machine, format_utc(context.loop.wall_now()))});
  parts.push_back(
      {"status.json", wire::format_json_value(status_json(target, seen.full, context.loop.now())), Part::Kind::json});
  const auto findings = doctor::judge(seen.facts);
  parts.push_back({"doctor.json", wire::format_json_value(doctor_json(target, seen, findings)), Part::Kind::json});
  parts.push_back(
      {"doctor.txt",
       doctor_text(Terminal({.format = Format::table, .colour = Colour::never, .yes = false, .dry_run = false}), target,
                   seen, findings)});
  if (!seen.config.empty()) parts.push_back({"config.json", seen.config, Part::Kind::json});
  std::vector<Call> calls;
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

void add_files(const Target& target, const Examination& seen, std::vector<Part>& parts) {
  if (target.local && !target.in_containers()) {
    const local::ClusterFile& cluster = *target.local;
    add_file(local::cluster_file_path(cluster.root), "files/cluster.json", parts);
    for (const auto& node : cluster.nodes) {
      add_file(cluster.yaml(node.name), "files/" + node.name + "/patroni.yml", parts);
      add_postgres_files(cluster.data_dir(node.name), "files/" + node.name + "/", parts);
    }
    add_file(cluster.pooler_ini(), "files/pooler.ini", parts);
    add_file(fmt::format("{}/{}", cluster.pooler_folder(), local::kOwnIni), "files/pooler.local.ini", parts);
  }
  if (seen.node) {
    for (const char* name : {"node.json", "patroni.yml", "pooler.ini", "pooler.local.ini", "etcd.yml"})
      add_file(seen.node->in_folder(name), std::string("files/") + name, parts);
    add_postgres_files(seen.node->in_state("data"), "files/", parts);
  }
}

void add_logs(Context& context, const Target& target, const Examination& seen, std::vector<Part>& parts) {
  if (target.in_containers()) {
    std::string text;
    auto call = local::compose_call(target.local->compose->folder, target.local->compose->project,
                                    {"logs", "--no-color", "--timestamps", "--tail", "3000"});
    call.on_lines = [&](const std::vector<std::string>& lines) {
      for (const std::string& line : lines) text += line + "\n";
    };
    if (auto done = run_compose(call); !done) text += done.error().text + "\n";
    parts.push_back({"logs/containers.log", std::move(text), Part::Kind::log});
  } else if (target.local) {
    for (const std::string& source : local::log_sources(*target.local)) {
      for (const std::string& file : local::log_files(*target.local, source))
        add_log(file, "logs/" + source + "/" + base_name(file), parts);
    }
  } else if (seen.node) {
    if (node::has_systemd())
      add_output_of(context,
                    {"journalctl", "--no-pager", "-n", "20000", "-u", fmt::format("pgdba-{}-*", seen.node->cluster)},
                    "logs/journal.log", parts);
    const std::string folder = seen.node->in_state("log");
    for (const std::string& name : os::list_folder(folder)) add_log(folder + "/" + name, "logs/" + name, parts);
  }
}

std::string redacted(const doctor::Redactor& redactor, const Part& part) {
  if (part.kind == Part::Kind::log) return redactor.log(part.text);
  if (part.kind == Part::Kind::json) {
    if (auto value = wire::parse_json_value(part.text)) return wire::format_json_value(redactor.json(*value)) + "\n";
  }
  return redactor.settings(part.text);
}

}  // namespace pgdba::cli
