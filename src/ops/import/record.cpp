#include "ops/import/record.h"

#include <fmt/format.h>

#include "ops/import/database.h"
#include "wire/json_codec.h"

namespace pgdba::ops::imports {

BOOST_DESCRIBE_ENUM(Method, online, offline, file)
BOOST_DESCRIBE_ENUM(Phase, preparing, copying, replicating, aborting, decided, opened, observed, done)
BOOST_DESCRIBE_STRUCT(SavedDefinition, (), (name, definition))
BOOST_DESCRIBE_STRUCT(Record, (),
                      (format, app, id, method, phase, source, created_roles, replica_identities, deferred_indexes,
                       deferred_constraints, sync_slot_format, source_paused, source_read_only, unpublished_digest,
                       pause_ms, late_writes))

std::string phase_name(Phase phase) {
  return boost::describe::enum_to_string(phase, "");
}

std::string format_record(const Record& record) {
  return wire::format_json_value(wire::encode(record));
}

Result<Record> parse_record(const std::string& text) {
  const auto json = wire::parse_json_value(text);
  if (json && json->integer("format") > kRecordFormat)
    return fail(Errc::invalid, fmt::format("the import of {} has format {}, which requires a newer pgdba",
                                           json->text("app"), json->integer("format")));
  return json.and_then(wire::decode<Record>).transform_error([](Error error) {
    return std::move(error).context("invalid record in pgdba_import.imports");
  });
}

Result<std::vector<Record>> read_records(Database& cluster) {
  // Only a superuser's table is trusted, because its rows name objects to drop.
  const auto trusted = cluster.value(
      "SELECT rolsuper FROM pg_namespace JOIN pg_roles r ON r.oid = nspowner WHERE nspname = 'pgdba_import'");
  if (!trusted) return std::unexpected(trusted.error());
  if (*trusted == "f") return fail(Errc::invalid, "schema pgdba_import in database postgres is not a superuser's");
  std::vector<Record> out;
  if (trusted->empty()) return out;
  const auto texts = cluster.column("SELECT record FROM pgdba_import.imports ORDER BY app");
  if (!texts) return std::unexpected(texts.error());
  for (const std::string& text : *texts) {
    auto record = parse_record(text);
    if (!record) return std::unexpected(record.error());
    out.push_back(std::move(*record));
  }
  return out;
}

std::string save_record_sql(const Record& record) {
  return fmt::format("UPDATE pgdba_import.imports SET record = {} WHERE app = {};",
                     net::quote_literal(format_record(record)), net::quote_literal(record.app));
}

std::string create_record_sql(const Record& record) {
  return fmt::format(
      "SELECT pg_advisory_xact_lock(hashtext('pgdba import'), 0); CREATE SCHEMA IF NOT EXISTS pgdba_import; "
      "CREATE TABLE IF NOT EXISTS pgdba_import.imports (app text PRIMARY KEY, record jsonb NOT NULL, catalog jsonb); "
      "{} INSERT INTO pgdba_import.imports VALUES ({}, {});",
      delete_record_sql(record), net::quote_literal(record.app), net::quote_literal(format_record(record)));
}

std::string delete_record_sql(const Record& record) {
  return fmt::format("DELETE FROM pgdba_import.imports WHERE app = {};", net::quote_literal(record.app));
}

std::string save_catalog_sql(const Record& record, const std::string& catalog) {
  return fmt::format("UPDATE pgdba_import.imports SET catalog = {} WHERE app = {};", net::quote_literal(catalog),
                     net::quote_literal(record.app));
}

std::string stored_catalog_sql(const Record& record) {
  return fmt::format("(SELECT catalog FROM pgdba_import.imports WHERE app = {})", net::quote_literal(record.app));
}

}  // namespace pgdba::ops::imports
