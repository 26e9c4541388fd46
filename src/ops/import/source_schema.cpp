#include "ops/import/source_schema.h"

#include <fmt/format.h>

namespace pgdba::ops::imports {

namespace {

// OIDs from 16384 on belong to objects that were created after initdb.
constexpr std::string_view kLargeCatalogs = R"(
WITH skipped AS (SELECT array_agg(oid) AS schemas FROM pg_namespace WHERE nspname ~ '^pg_(toast|temp)'),
rels AS (SELECT c.tableoid AS class, c.* FROM pg_class c, skipped WHERE oid >= 16384 AND relnamespace <> ALL(schemas)),
db AS (SELECT tableoid AS class, * FROM pg_database WHERE datname = current_database()),
parts(class, object, definition) AS (
  SELECT class, oid, ROW(relname, relnamespace, relowner, relkind, relpersistence, relreplident, relrowsecurity,
    relforcerowsecurity, relacl, reloptions, relpartbound, relam)::text FROM rels
  UNION ALL SELECT class, oid, ROW(attrelid, attname, atttypid, atttypmod, attnotnull, attidentity, attgenerated,
    attcollation, attacl, attstorage, attstattarget, attoptions)::text
    FROM rels JOIN pg_attribute ON attrelid = oid WHERE attnum > 0 AND NOT attisdropped AND relkind NOT IN ('i', 'I', 'S')
  UNION ALL SELECT class, oid, ROW(indrelid, indkey, indclass, indcollation, indoption, indisunique, indisvalid,
    indisreplident, indexprs, indpred)::text FROM rels JOIN pg_index ON indexrelid = oid
  UNION ALL SELECT class, r.oid, ROW(adrelid, adnum, adbin)::text FROM rels r JOIN pg_attrdef ON adrelid = r.oid
  UNION ALL SELECT class, oid, s::text FROM rels JOIN pg_sequence s ON seqrelid = oid
  UNION ALL SELECT class, oid, i::text FROM rels JOIN pg_inherits i ON inhrelid = oid WHERE relkind NOT IN ('i', 'I')
  UNION ALL SELECT class, oid, f::text FROM rels JOIN pg_foreign_table f ON ftrelid = oid
  UNION ALL SELECT class, r.oid, w::text FROM rels r JOIN pg_rewrite w ON ev_class = r.oid
  UNION ALL SELECT class, r.oid, p::text FROM rels r JOIN pg_policy p ON polrelid = r.oid
  UNION ALL SELECT class, r.oid, t::text FROM rels r JOIN pg_trigger t ON tgrelid = r.oid WHERE NOT tgisinternal
  UNION ALL SELECT CASE conrelid WHEN 0 THEN 'pg_type' ELSE 'pg_class' END::regclass, greatest(conrelid, contypid),
    ROW(conname, conrelid, contype, condeferrable, condeferred, convalidated, confrelid, confupdtype, confdeltype,
        conkey, confkey, conbin)::text FROM pg_constraint, skipped WHERE oid >= 16384 AND connamespace <> ALL(schemas)
  UNION ALL SELECT tableoid, oid, t::text FROM pg_type t, skipped WHERE oid >= 16384 AND typnamespace <> ALL(schemas)
    AND typrelid = 0 AND (typcategory <> 'A' OR typtype = 'd')
  UNION ALL SELECT 'pg_type'::regclass, enumtypid, e::text FROM pg_enum e
  UNION ALL SELECT tableoid, oid, p::text FROM pg_proc p, skipped WHERE oid >= 16384 AND pronamespace <> ALL(schemas)
  UNION ALL SELECT tableoid, oid, n::text FROM pg_namespace n WHERE nspname !~ '^pg_'
  UNION ALL SELECT classoid, objoid, ROW(objsubid, description)::text FROM pg_description WHERE objoid >= 16384
  UNION ALL SELECT 'pg_largeobject'::regclass, max(oid), count(*)::text FROM pg_largeobject_metadata HAVING count(*) > 0
  UNION ALL SELECT class, oid, ROW(datname, datdba, datacl)::text FROM db
  UNION ALL SELECT class, oid, ROW(setrole, setting)::text
    FROM db JOIN pg_db_role_setting ON setdatabase = oid, unnest(setconfig) AS setting
    WHERE setrole <> 0 OR setting !~ '^default_transaction_read_only=')";

std::string with_hashes() {
  std::string out(kLargeCatalogs);
  for (const char* catalog :
       {"pg_extension", "pg_default_acl", "pg_collation", "pg_cast", "pg_operator", "pg_opclass", "pg_statistic_ext",
        "pg_event_trigger", "pg_foreign_server", "pg_ts_config", "pg_ts_dict"})
    out += fmt::format("\n  UNION ALL SELECT tableoid, oid, o::text FROM {} o WHERE oid >= 16384", catalog);
  return out + "), hashes AS (SELECT class, object, hashtextextended(definition, 0) AS hash FROM parts) ";
}

// A JSON object with the hash of each object.
Result<std::string> read_catalog(Database& source) {
  return source.value(with_hashes() + R"(SELECT jsonb_object_agg(name, hash) FROM (
  SELECT coalesce(type || ' ' || identity, 'an object') AS name, sum(hash) AS hash
  FROM (SELECT class, object, sum(hash) AS hash FROM hashes GROUP BY 1, 2) AS h, pg_identify_object(class, object, 0)
  GROUP BY 1) AS named)");
}

}  // namespace

Result<void> store_source_schema(ImportRun& run) {
  const auto catalog = read_catalog(run.source);
  if (!catalog) return std::unexpected(catalog.error());
  return run.cluster.execute(save_catalog_sql(run.record, *catalog));
}

Result<std::vector<std::string>> schema_changes(ImportRun& run) {
  const std::string stored = fmt::format("jsonb_each_text({})", stored_catalog_sql(run.record));
  const auto before = run.cluster.value("SELECT sum(value::numeric) FROM " + stored);
  if (!before) return std::unexpected(before.error());
  const auto now = run.source.value(with_hashes() + "SELECT sum(hash) FROM hashes");
  if (!now) return std::unexpected(now.error());
  if (*now == *before) return std::vector<std::string>();
  return read_catalog(run.source).and_then([&](const std::string& catalog) {
    return run.cluster.column(fmt::format(
        "SELECT key || CASE WHEN a.value IS NULL THEN ' was created' WHEN b.value IS NULL THEN ' was dropped' "
        "ELSE ' was changed' END FROM {} AS a FULL JOIN jsonb_each_text({}) AS b USING (key) "
        "WHERE a.value IS DISTINCT FROM b.value ORDER BY key !~ '^table', key",
        stored, net::quote_literal(catalog)));
  });
}

Result<void> require_unchanged_schema(ImportRun& run) {
  const auto changes = schema_changes(run);
  if (!changes) return std::unexpected(changes.error());
  if (changes->empty()) return {};
  return fail(Errc::conflict, fmt::format("the schema of the source has changed since the import started: {}. Undo "
                                          "the change, or run `{}` and start again",
                                          summarize(*changes), run.command("abort")));
}

}  // namespace pgdba::ops::imports
