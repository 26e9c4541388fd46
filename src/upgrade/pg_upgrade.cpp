#include "upgrade/pg_upgrade.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <set>
#include <thread>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "pg/config/own_files.h"
#include "pg/datadir/control.h"
#include "pg/server/processes.h"
#include "upgrade/workspace.h"

namespace pgdba::upgrade {

namespace fs = std::filesystem;

namespace {

// The names of the locale columns vary by version.
constexpr const char* kInitdbFacts = R"(SELECT (to_jsonb(d) || jsonb_build_object(
  'encoding', pg_encoding_to_char(encoding), 'user', pg_get_userbyid(10), 'checksums', current_setting('data_checksums')::bool,
  'segment_mb', pg_size_bytes(current_setting('wal_segment_size')) >> 20, 'mode', current_setting('data_directory_mode'),
  'settings', (SELECT jsonb_object_agg(name, setting) FROM pg_settings WHERE name IN (
    'max_connections', 'max_locks_per_transaction', 'max_prepared_transactions', 'max_wal_senders', 'max_worker_processes',
    'max_replication_slots', 'wal_level', 'wal_log_hints', 'track_commit_timestamp', 'shared_preload_libraries', 'dynamic_library_path')
    OR (name = 'output_plugin_libraries' AND source <> 'default')
    OR (name LIKE '%.%' AND name NOT LIKE 'pgdba.%' AND source = 'configuration file'))))::text AS facts
  FROM pg_database d WHERE datname = 'template0')";

// pg_upgrade starts each server several times. A background worker that wrote meanwhile would use transaction IDs that
// the new cluster assigns again. PostgreSQL 17.0 to 17.5 do not start with a limit on the WAL of slots.
constexpr std::array<std::string_view, 8> kUpgradeSettings = {"shared_buffers=128MB",
                                                              "huge_pages=off",
                                                              "logging_collector=off",
                                                              "log_destination=stderr",
                                                              "ssl=off",
                                                              "max_slot_wal_keep_size=-1",
                                                              "max_logical_replication_workers=0",
                                                              "max_worker_processes=0"};

std::vector<std::string> initdb_options(const wire::JsonValue& facts, int major) {
  std::vector<std::string> out = {"--no-sync",
                                  "--auth=trust",
                                  "--locale=C",
                                  "--username=" + facts.text("user"),
                                  "--encoding=" + facts.text("encoding"),
                                  "--lc-collate=" + facts.text("datcollate"),
                                  "--lc-ctype=" + facts.text("datctype"),
                                  fmt::format("--wal-segsize={}", facts.integer("segment_mb"))};
  if (facts.boolean("checksums")) out.emplace_back("--data-checksums");
  if (!facts.boolean("checksums") && pg_has(major, PgFeature::checksums_by_default))
    out.emplace_back("--no-data-checksums");
  if (facts.text("mode") != "0700") out.emplace_back("--allow-group-access");
  const std::string locale = facts.text("datlocale", facts.text("daticulocale"));
  if (facts.text("datlocprovider") == "i") out.insert(out.end(), {"--locale-provider=icu", "--icu-locale=" + locale});
  if (facts.text("datlocprovider") == "b")
    out.insert(out.end(), {"--locale-provider=builtin", "--builtin-locale=" + locale});
  if (!facts.text("daticurules").empty()) out.push_back("--icu-rules=" + facts.text("daticurules"));
  return out;
}

// With an empty archive command, WAL stays marked for archiving in case the old version resumes.
Result<void> write_old_server_settings(const Job& job, const Workspace& work) {
  std::string text = pg::setting_line("include", job.layout.postgresql_conf());
  text += pg::setting_line("hba_file", work.file("pg_hba.conf")) + pg::setting_line("archive_command", "");
  if (pg_has(job.member.postgres, PgFeature::archive_library)) text += pg::setting_line("archive_library", "");
  return os::write_atomic(work.file("pg_hba.conf"), "local all all trust\n", 0600, false).and_then([&] {
    return os::write_atomic(work.file("old.conf"), text, 0600, false);
  });
}

// pg_upgrade refers to files for the details: lists of objects (.txt), and the output of other programs (.log).
std::string collect_details(const Workspace& work, const std::string& kept_logs) {
  std::vector<std::string> details;
  std::error_code error;
  fs::remove_all(kept_logs, error);
  fs::create_directory(kept_logs, error);
  for (fs::recursive_directory_iterator entry(work.root, error), end; !error && entry != end; entry.increment(error)) {
    const fs::path& path = entry->path();
    if (path.extension() != ".txt" && path.extension() != ".log") continue;
    for (const std::string& line : split(os::read_file(path).value_or(""), '\n')) {
      const auto has = [&](const char* text) { return line.find(text) != std::string::npos; };
      const bool is_error = has("error: ") || has("FATAL: ") || has("from TOC entry");
      const bool expected = has("lock file \"postmaster.pid\" already exists") || has("due to administrator command");
      if ((path.extension() == ".txt" || is_error) && !expected && !trim(line).empty() && details.size() < 8)
        details.emplace_back(trim(line).substr(0, 300));
    }
    std::error_code ignored;
    fs::copy_file(path, kept_logs / path.filename(), ignored);
  }
  return join(details, "; ");
}

// The output after the last step that succeeded, without the paths of files that are about to be deleted.
std::string failure_text(const std::string& output, const Workspace& work) {
  std::vector<std::string> words;
  for (const std::string& line : split(output, '\n')) {
    const bool heading = line.ends_with(" ok") || line.starts_with("---");
    if (heading) words.clear();
    if (heading || line.find(work.root) != std::string::npos || line.starts_with("Failure, exiting") ||
        line.starts_with("the probable cause"))
      continue;
    std::ranges::copy_if(split(line, ' '), std::back_inserter(words),
                         [](const std::string& word) { return !word.empty(); });
  }
  return join(words, " ").substr(0, 1000);
}

// A step that ends with "warning" is followed by an explanation, which can name a file with a list of objects.
Column warnings_in(const std::string& output, const Workspace& work) {
  Column warnings;
  bool inside = false;
  for (const std::string& line : split(output, '\n')) {
    if (line.starts_with("Checking ") || line.starts_with('*')) {
      inside = line.ends_with(" warning");
      if (inside) warnings.emplace_back("pg_upgrade:");
    } else if (const std::string text(trim(line)); inside && text.starts_with(work.root)) {
      std::vector<std::string> objects = split(trim(os::read_file(text).value_or("")), '\n');
      for (std::string& object : objects) object = std::string(trim(object));
      warnings.back() += " " + join(objects, ", ").substr(0, 1000);
    } else if (inside && !text.empty()) {
      warnings.back() += " " + (text.ends_with("is in the file:") ? "Affected:" : text);
    }
  }
  return warnings;
}

}  // namespace

std::string bootstrap_superuser(const Workspace& work) {
  return os::read_file(work.file("user")).value_or("");
}

// A login trigger could write, or wait for a standby. The owner of a database can name a library that does not exist.
std::vector<std::pair<std::string, std::string>> upgrade_environment(const Job& job) {
  const Workspace work(job.layout);
  const char* triggers = pg_has(job.member.postgres, PgFeature::event_triggers_setting) ? " -c event_triggers=off" : "";
  return {{kProcessMarker, work.root},
          {"PGPASSFILE", work.file("pgpass")},
          {"PGOPTIONS", fmt::format("-c synchronous_commit=off -c local_preload_libraries={}", triggers)}};
}

std::vector<std::string> upgrade_server_options() {
  std::vector<std::string> options;
  for (const std::string_view setting : kUpgradeSettings) options.push_back(fmt::format("--{}", setting));
  return options;
}

Result<void> create_new_cluster(Job& job, const pg::Install& install) {
  const Workspace work(job.layout);
  const auto facts = job.ask(job.socket(), kInitdbFacts).and_then([](const net::Rows& rows) {
    return wire::parse_json_value(rows.text(0, "facts").value_or(""));
  });
  if (!facts) return std::unexpected(facts.error());
  if (auto created = work.create(); !created) return created;
  std::vector<std::string> argv = initdb_options(*facts, install.major());
  argv.insert(argv.begin(), {install.program("initdb"), "--pgdata=" + work.new_data()});
  if (auto ran = job.runner.run(std::move(argv), 10min, {{kProcessMarker, work.root}}); !ran)
    return std::unexpected(ran.error());
  wire::JsonValue settings = (*facts)["settings"];
  if (pg_gains(job.member.postgres, install.major(), PgFeature::halved_lock_table)) {
    const int64_t locks = parse_int(settings.text("max_locks_per_transaction")).value_or(0);
    settings.set("max_locks_per_transaction", std::to_string(2 * locks));
  }
  for (const auto& [name, value] : job.inputs.changes)
    settings.set(name, name.starts_with("archive_") ? std::nullopt : value);
  std::string text;
  for (const auto& [name, value] : *settings.as_object()) {
    if (value.as_text() != nullptr) text += pg::setting_line(name, *value.as_text());
  }
  return os::write_atomic(work.new_data() + "/postgresql.conf", text).and_then([&] {
    return os::write_atomic(work.file("user"), facts->text("user"));
  });
}

Result<Column> run_pg_upgrade(Job& job, const std::string& bin_dir, Mode mode) {
  const Workspace work(job.layout);
  const int port = job.socket().port == 50432 ? 50433 : 50432;  // only names a socket in the private directory
  const std::string options = join(upgrade_server_options(), " ");
  std::vector<std::string> argv = {"sh", "-c", R"(cd "$0" && exec "$@")", work.root, bin_dir + "/pg_upgrade", "--link"};
  argv.insert(argv.end(),
              {"--old-bindir=" + job.member.bin_dir, "--new-bindir=" + bin_dir, "--old-datadir=" + job.layout.data_dir,
               "--new-datadir=" + work.new_data(), "--socketdir=" + job.layout.run_dir,
               "--username=" + bootstrap_superuser(work), fmt::format("--new-port={}", port),
               fmt::format("--old-port={}", mode == Mode::check ? job.socket().port : port),
               fmt::format("--old-options={} -c config_file='{}'", options, work.file("old.conf")),
               "--new-options=" + options});
  if (mode == Mode::check) argv.emplace_back("--retain");  // the lists that its warnings refer to
  argv.push_back(mode == Mode::check
                     ? "--check"
                     : fmt::format("--jobs={}", std::clamp(std::thread::hardware_concurrency(), 1U, 8U)));
  if (pg_has(pg::data_dir_major(work.new_data()), PgFeature::pg_upgrade_no_sync))
    argv.emplace_back("--no-sync");  // Workspace::seal() is faster
  auto written = write_old_server_settings(job, work);
  if (written)
    written =
        os::write_atomic(work.file("pgpass"), pg::passfile_line({"*", job.socket().port}, job.superuser), 0600, false);
  if (!written) return std::unexpected(written.error());
  std::string output;
  const auto ran = job.runner.run(std::move(argv), backup::kLongWork, upgrade_environment(job),
                                  [&](const std::string& so_far) { output = so_far; });
  if (ran) return warnings_in(*ran, work);
  const std::string logs = job.layout.in_state("upgrade.log"), details = collect_details(work, logs);
  const std::string text = failure_text(output, work) + " " + details;
  // pg_upgrade renames pg_control only after a clean shutdown.
  const bool crashed = mode != Mode::check && os::exists(job.layout.in_data("global/pg_control")) &&
                       !pg::living_postmaster(job.layout) && !pg::says_shut_down(job.layout.data_dir);
  return fail(Errc::denied, fmt::format("pg_upgrade failed: {} (logs: {}){}",
                                        trim(text).empty() ? "it ended without a message" : trim(text), logs,
                                        crashed ? "; the old server crashed, which empties unlogged tables" : ""));
}

}  // namespace pgdba::upgrade
