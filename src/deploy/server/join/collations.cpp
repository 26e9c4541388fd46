#include "deploy/server/join/collations.h"

#include <fmt/format.h>
#include <gnu/libc-version.h>

#include <cstdlib>
#include <cstring>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "deploy/common/programs.h"
#include "deploy/server/servers.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

// to_jsonb() allows one query for all major versions, which name the locale columns differently.
constexpr const char* kDatabaseCollations =
    "select datlocprovider = 'i' as icu, coalesce(j->>'datlocale', j->>'daticulocale', datcollate) as locale, "
    "case when datlocprovider = 'i' then pg_database_collation_actual_version(oid) end as version "
    "from pg_database d, to_jsonb(d) j where datlocprovider in ('c', 'i')";
constexpr const char* kDatabaseCollationsBefore15 = "select false as icu, datcollate as locale from pg_database";
// pg_depend has no entries for the built-in collations.
constexpr const char* kObjectCollations =
    "select collprovider = 'i' as icu, "
    "coalesce(j->>'colllocale', j->>'colliculocale', j->>'collcollate') as locale, "
    "case when collprovider = 'i' then pg_collation_actual_version(oid) end as version "
    "from pg_collation c, to_jsonb(c) j where collprovider in ('c', 'i') and oid in ("
    "select attcollation from pg_attribute where not attisdropped "
    "union select refobjid from pg_depend where refclassid = 'pg_collation'::regclass and deptype <> 'p')";

Task<Result<void>> connect_to_catalog(net::PgConnection& db, const NodeFile& node, std::string database,
                                      BootTime deadline) {
  net::PgTarget target = superuser_at(node, "127.0.0.1", kPostgresPort);
  target.dbname = std::move(database);
  target.settings.emplace_back("search_path", "pg_catalog");  // the database's owner can set another default
  co_return co_await db.connect(std::move(target), deadline);
}

Task<Result<void>> add_collations(net::PgConnection& db, const char* sql, BootTime deadline, std::set<Collation>& out) {
  const auto rows = co_await db.query(sql, {}, deadline);
  if (!rows) co_return std::unexpected(rows.error());
  for (size_t row = 0; row < rows->size(); ++row) {
    const bool icu = rows->boolean(row, "icu").value_or(false);
    const std::string locale(rows->text(row, "locale").value_or(""));
    if (!icu && (locale == "C" || locale == "POSIX")) continue;
    out.insert(Collation{icu, locale, icu ? std::string(rows->text(row, "version").value_or("")) : libc_version()});
  }
  co_return Result<void>{};
}

Task<Result<void>> scan_databases(net::Loop& loop, const NodeFile& node, BootTime deadline, UsedCollations& out) {
  net::PgConnection db(loop);
  auto done = co_await connect_to_catalog(db, node, "postgres", deadline);
  if (!done) co_return done;
  const char* defaults =
      pg_has(node.pg_major, PgFeature::database_collation_version) ? kDatabaseCollations : kDatabaseCollationsBefore15;
  done = co_await add_collations(db, defaults, deadline, out.collations);
  if (!done) co_return done;
  const auto names = co_await db.query("select datname from pg_database where datname <> 'template0'", {}, deadline);
  if (!names) co_return std::unexpected(names.error());
  for (size_t row = 0; row < names->size(); ++row) {
    if (loop.now() >= deadline)
      co_return fail(Errc::timeout, fmt::format("timed out after {} of {} databases", row, names->size()));
    const std::string name(names->text(row, 0).value_or(""));
    done = co_await connect_to_catalog(db, node, name, deadline);
    if (done) done = co_await add_collations(db, kObjectCollations, deadline, out.collations);
    if (!done) out.errors.push_back(fmt::format("database {}: {}", name, done.error().text));
  }
  co_return Result<void>{};
}

// In single-user mode each line is a statement, and an error does not end the session.
std::string icu_version_script(const std::vector<std::string>& locales, const std::string& output) {
  std::string out;
  for (size_t i = 0; i < locales.size(); ++i) {
    std::string escaped;
    for (const char c : locales[i]) escaped += fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
    out += fmt::format("create collation probe{} (provider = icu, locale = E'{}')\n", i, escaped);
  }
  return out + fmt::format(
                   "copy (select coalesce(collversion, '') from generate_series(0, {} - 1) i left join pg_collation "
                   "on collname = 'probe' || i order by i) to '{}'\n",
                   locales.size(), output);
}

Result<std::string> run_icu_probe(const std::string& bin_dir, const std::vector<std::string>& locales,
                                  const std::string& directory) {
  const std::string data = directory + "/data", script = directory + "/script", output = directory + "/versions";
  if (auto done = os::write_atomic(script, icu_version_script(locales, output), 0600, false); !done)
    return std::unexpected(done.error());
  auto ran = run_for_output({bin_dir + "/initdb", "--no-sync", "--no-locale", "--encoding=UTF8", data}, 60s);
  if (!ran) return ran;
  ran = run_for_output(
      {"sh", "-c", R"(exec "$0" --single -F -D "$1" postgres < "$2")", bin_dir + "/postgres", data, script},
      kQuickProgram);
  return ran ? os::read_file(output) : ran;
}

}  // namespace

Task<UsedCollations> collations_in_use(net::Loop& loop, NodeFile node, BootTime deadline) {
  UsedCollations out;
  const auto done = co_await scan_databases(loop, node, deadline, out);
  if (!done) out.errors.push_back(done.error().text);
  co_return out;
}

// PostgreSQL uses the same value as the version of every libc collation.
std::string libc_version() {
  return ::gnu_get_libc_version();
}

// Since glibc 2.35, C.UTF-8 sorts by code point.
bool same_libc_order(const Collation& collation, const std::string& other_version) {
  const auto stable = [](const std::string& version) { return ::strverscmp(version.c_str(), "2.35") >= 0; };
  return collation.version == other_version ||
         (collation.locale.starts_with("C.") && stable(collation.version) && stable(other_version));
}

Result<std::vector<std::string>> icu_versions(const std::string& bin_dir, const std::vector<std::string>& locales,
                                              const os::Identity& user) {
  const os::ActAs act(user);
  std::string directory = "/tmp/pgdba-collations-XXXXXX";
  if (::mkdtemp(directory.data()) == nullptr) return os::fail_errno(Errc::denied, "could not create " + directory);
  const auto output = run_icu_probe(bin_dir, locales, directory);
  (void)os::remove_tree(directory);
  if (!output) return std::unexpected(output.error());
  std::vector<std::string> versions = split(*output, '\n');
  versions.resize(locales.size());
  return versions;
}

}  // namespace pgdba::deploy
