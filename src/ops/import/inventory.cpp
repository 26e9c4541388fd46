#include "ops/import/inventory.h"

namespace pgdba::ops::imports {

// A deferrable key cannot be a replica identity, and generated columns are not replicated.
const std::string_view kWithRelations = R"(
WITH relations AS (
  SELECT c.*, format('%I.%I', nspname, relname) AS name, e.objid IS NOT NULL AS in_extension, config.filter,
         i.indkey, i.indnkeyatts, relreplident = 'f' OR (i.indkey IS NOT NULL AND NOT EXISTS (
           SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum = ANY(i.indkey) AND attgenerated <> ''))
         AS has_identity
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  LEFT JOIN pg_depend e ON e.classid = 'pg_class'::regclass AND e.objid = c.oid AND e.deptype = 'e'
  LEFT JOIN (SELECT unnest(extconfig), unnest(extcondition) FROM pg_extension) AS config(oid, filter) ON config.oid = c.oid
  LEFT JOIN pg_index i ON indrelid = c.oid AND indisvalid AND indimmediate
    AND CASE relreplident WHEN 'i' THEN indisreplident WHEN 'n' THEN false ELSE indisprimary END
  WHERE relkind IN ('r', 'p', 'm', 'S') AND nspname !~ '^pg_' AND nspname <> 'information_schema'
    AND (e.objid IS NULL OR config.oid IS NOT NULL))
)";

namespace {

// The columns are sorted by name, because a restore can change their order in a table that inherits some.
constexpr std::string_view kTablesQuery = R"(
SELECT name, filter, pg_table_size(r.oid) AS bytes, has_identity AND relpersistence = 'p' AND NOT in_extension AS published,
  a.*, (SELECT CASE WHEN bool_and(typtype = 'e' OR (typnamespace = 'pg_catalog'::regnamespace AND typtype = 'b'))
          THEN string_agg(quote_ident(attname), ',' ORDER BY position) END
        FROM unnest(indkey) WITH ORDINALITY AS k(number, position)
        JOIN pg_attribute ON attrelid = r.oid AND attnum = number JOIN pg_type t ON t.oid = atttypid
        WHERE position <= indnkeyatts) AS key
FROM relations r, LATERAL (
  SELECT string_agg(quote_ident(attname), ',' ORDER BY attname) AS columns,
         string_agg(quote_ident(attname), ',' ORDER BY attname) FILTER (WHERE attgenerated = '') AS stored_columns
  FROM pg_attribute WHERE attrelid = r.oid AND attnum > 0 AND NOT attisdropped) AS a
WHERE relkind = 'r' ORDER BY name)";

}  // namespace

Result<std::vector<SourceTable>> read_tables(Database& source) {
  return source.query(std::string(kWithRelations).append(kTablesQuery)).transform([](const net::Rows& rows) {
    std::vector<SourceTable> out;
    for (size_t i = 0; i < rows.size(); ++i)
      out.push_back({cell(rows, i, "name"), cell(rows, i, "columns"), cell(rows, i, "stored_columns"),
                     cell(rows, i, "key"), cell(rows, i, "filter"), rows.integer(i, "bytes").value_or(0),
                     rows.boolean(i, "published") == true});
    return out;
  });
}

Result<std::vector<std::string>> read_sequences(Database& source) {
  return source.column(std::string(kWithRelations) + "SELECT name FROM relations WHERE relkind = 'S' ORDER BY name");
}

}  // namespace pgdba::ops::imports
