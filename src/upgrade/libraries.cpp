#include "upgrade/libraries.h"

#include <fmt/format.h>

namespace pgdba::upgrade {

// Any role can set local_preload_libraries, so only the files that PostgreSQL allows for it are loaded.
// The names in shared catalogs can have any encoding.
std::string preloaded_libraries_query(std::string_view setting) {
  return fmt::format(R"(
    SELECT format('DO %L', format('BEGIN %s LOAD %L; EXCEPTION WHEN OTHERS THEN RAISE %L, SQLERRM, %L; END',
        (SELECT format('SET LOCAL dynamic_library_path = %L;', substr(p, strpos(p, '=') + 1)) FROM unnest(setconfig) p
          WHERE starts_with(p, 'dynamic_library_path=')),
        CASE WHEN s LIKE 'local%' THEN '$libdir/plugins/' || plugin ELSE library END, '% (%)',
        encode(textsend(concat('{0} of ', concat_ws(' in ', 'role ' || rolname, 'database ' || datname))), 'escape')))
    FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase,
      unnest(setconfig) s, regexp_split_to_table(substr(s, strpos(s, '=') + 1), ',') item, btrim(item, ' "') library,
      regexp_replace(library, '^[$]libdir/plugins/', '') plugin
    WHERE starts_with(s, '{0}=') AND rolcanlogin IS NOT FALSE AND library <> '' AND (s LIKE 'session%' OR plugin !~ '/'))",
                     setting);
}

}  // namespace pgdba::upgrade
