// `pgdba import FILE`. A dump does not define roles, so the application's owner receives all objects.
#include <fmt/format.h>

#include <filesystem>

#include "base/postgres_versions.h"
#include "ops/app/app_catalog.h"
#include "ops/import/checks.h"
#include "ops/import/decision.h"
#include "ops/import/dump_header.h"
#include "ops/import/dump_programs.h"
#include "ops/import/new_database.h"
#include "ops/import/new_import.h"
#include "os/files.h"

namespace pgdba::ops::imports {

namespace {

// A lower bound for the size of the database.
int64_t size_of_dump(const std::string& path) {
  const os::ActAsCaller caller;
  std::vector<std::string> files = {path};
  for (const std::string& name : os::list_folder(path)) files.push_back(path + "/" + name);
  int64_t bytes = 0;
  for (const std::string& file : files) {
    std::error_code error;
    if (const auto size = std::filesystem::file_size(file, error); !error) bytes += static_cast<int64_t>(size);
  }
  return bytes;
}

Result<void> load_dump(ImportRun& run, const DumpPrograms& programs, const DumpHeader& header) {
  std::vector<std::string> statements = {open_app_database_sql({.name = run.record.app, .database_owner = {}})};
  for (const std::string& setting : header.settings)
    statements.push_back(fmt::format("ALTER DATABASE {} SET {}", run.quoted_app(), setting));
  const int jobs = run.record.source.ends_with(".tar") ? 1 : run.options.jobs;  // tar cannot be read in parallel
  return create_record_and_roles(run, {})
      .and_then([&] { return create_database(run, header.locale); })
      .and_then([&] {
        return programs.restore(run.record.source, {"--no-owner", "--no-privileges", fmt::format("--jobs={}", jobs)});
      })
      .and_then([&] {
        run.progress.phase("restored the dump");
        return transfer_ownership(run, {});
      })
      .and_then([&] { return run.target.execute_in_batches(statements); })
      .and_then([&] { return analyze_database(run); })
      .and_then([&] { return run.enter(Phase::decided, register_application_sql(run)); });
}

Outcome<void> check_and_load_dump(ImportRun& run) {
  const std::string& path = run.record.source;
  auto programs = DumpPrograms::find(run, kOldestMajor);
  if (!programs) return std::unexpected(programs.error());
  if (auto readable = programs->ensure_readable(path); !readable) return readable;
  const auto header = programs->database_definition(path).and_then(parse_dump_header);
  if (!header)
    return give_up(Exit::refused, fmt::format("could not read {}: {}", path, header.error().text),
                   "create the dump with pg_dump --format=custom or directory, of a version no newer than the "
                   "cluster's; load a plain SQL script with psql after: pgdba app create " +
                       run.record.app);
  Checklist checks;
  checks.add("locales", check_locale(run.context.loop, run.superuser.members, header->locale));
  if (auto ran = check_destination(run, size_of_dump(path), checks); !ran)
    return std::unexpected(as_failure(ran.error(), "the same command"));
  if (auto passed = checks.report(run.progress); !passed || run.progress.dry_run()) return passed;
  return load_dump(run, *programs, *header).transform_error([&](const Error& error) {
    return abandon_import(run, as_failure(error, "the same command, after creating any role that the error names"));
  });
}

}  // namespace

}  // namespace pgdba::ops::imports

namespace pgdba::ops {

Outcome<ImportStatus> import_file(Context& context, const ImportOptions& options) {
  if (!os::target_exists(options.source))  // the text is not repeated, because it may be a URL with a password
    return give_up(Exit::usage, "the argument is neither a command nor an existing dump", "pgdba import --help");
  const std::string path = os::real_path(options.source);
  imports::ImportRun run(context, options);
  const auto continues = run.open(true).and_then([&] { return continue_or_begin(run, imports::Method::file, path); });
  if (!continues) return std::unexpected(continues.error());
  if (*continues && run.record.phase == imports::Phase::done)
    return give_up(Exit::refused, fmt::format("{} has already been imported from this path", run.record.app),
                   "the same command with another name in --app");
  if (!*continues) {
    if (auto loaded = imports::check_and_load_dump(run); !loaded) return std::unexpected(loaded.error());
  }
  return context.progress.dry_run() ? ImportStatus() : complete_import(run);
}

}  // namespace pgdba::ops
