#include "pool/catalog/catalog_query.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "pool/connection/parameters.h"
#include "pool/sql/builtin_functions.h"
#include "pool/sql/parser_dependence.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// PostgreSQL parses all statements before it runs these, so no text may have a backslash outside of E''.
constexpr std::string_view kCatalogSettings =
    "SET LOCAL statement_timeout=10000;SET TRANSACTION ISOLATION LEVEL READ COMMITTED;SET LOCAL ROLE NONE;"
    "SET LOCAL search_path=pg_catalog,pg_temp;SET LOCAL lock_timeout=100;SET LOCAL jit=off;"
    "SET LOCAL max_parallel_workers_per_gather=0;SET LOCAL enable_seqscan=on;SET LOCAL enable_indexscan=on;"
    "SET LOCAL enable_nestloop=on;SET LOCAL enable_hashjoin=on;SET LOCAL enable_hashagg=on;"
    "SET LOCAL client_min_messages=error;";

// One row for each catalog row that belongs to a name n:
//   w: it applies only to writes; null: it identifies a table, whose row type changes with its name;
//    x, i: the transaction that wrote it, and what it refers to;
//   a, b: expression trees;  p: a function;  r: a relation that is used in the same way;  y: a type.
// User-defined objects have OIDs from 16384. 1247 and 1259 are pg_type and pg_class. The triggers 1646 to 1653, without
// 1648 and 1649, carry out the actions of foreign keys. Languages up to 13 are "internal" and "c".
// The planner can replace an operator with its negator or commutator.
// An operator that syntax such as IN or LIKE implies belongs to its user-defined types, and so does a cast.
constexpr std::string_view kObjects = R"sql((
SELECT c.relname n,w,x,i,a,b,p,r,y FROM pg_class c JOIN(
 SELECT ev_class t,true k,ev_type<>'1' w,xmin x,oid i,ev_action a,ev_qual b,0::oid p,0::oid r,0::oid y FROM pg_rewrite
 UNION ALL SELECT polrelid,true,false,xmin,oid,polqual,polwithcheck,0::oid,0::oid,0::oid FROM pg_policy
 UNION ALL SELECT tgrelid,tgfoid>=16384 OR tgqual IS NOT NULL OR tgfoid IN(1646,1647,1650,1651,1652,1653),true,xmin,oid,
  tgqual,NULL::pg_node_tree,CASE WHEN tgfoid>=16384 THEN tgfoid END,tgconstrrelid,0::oid FROM pg_trigger
 UNION ALL SELECT adrelid,true,true,xmin,oid,adbin,NULL::pg_node_tree,0::oid,0::oid,0::oid FROM pg_attrdef
 UNION ALL SELECT conrelid,conbin IS NOT NULL,true,xmin,oid,conbin,NULL::pg_node_tree,0::oid,0::oid,0::oid FROM pg_constraint
 UNION ALL SELECT indrelid,indexprs IS NOT NULL OR indpred IS NOT NULL,true,xmin,indexrelid,indexprs,indpred,0::oid,0::oid,0::oid
  FROM pg_index
 UNION ALL SELECT partrelid,true,true,xmin,partrelid,partexprs,NULL::pg_node_tree,0::oid,0::oid,0::oid FROM pg_partitioned_table
 UNION ALL SELECT objid,refclassid=1247 AND classid=1259 AND objsubid>0,false,xmin,refobjid,NULL::pg_node_tree,NULL::pg_node_tree,
  0::oid,0::oid,refobjid FROM pg_depend
 )d ON t=c.oid AND k WHERE c.oid>=16384 AND relpersistence<>'t' AND(w OR relkind<>'m' OR y<>0)
UNION ALL SELECT relname,relkind<>'f','0',oid,NULL,NULL,0,0,0 FROM pg_class
 WHERE oid>=16384 AND relpersistence<>'t' AND relkind IN('r','p','v','f','c')
UNION ALL SELECT relname,false,'1',oid,NULL,NULL,0,0,0 FROM pg_class
 WHERE oid>=16384 AND relpersistence<>'t' AND relkind IN('r','p','S')AND(relpersistence='u' OR relkind='S')
UNION ALL SELECT typname,NULL,xmin,oid,NULL,NULL,0,0,0 FROM pg_type t
 WHERE typrelid>=16384 AND typnamespace NOT IN(SELECT oid FROM pg_namespace WHERE starts_with(nspname,'pg_temp_'))
UNION ALL SELECT c.relname,h.relkind='r' AND NOT h.relhassubclass AND h.relpersistence='p',e.xmin,inhrelid,NULL,NULL,0,inhrelid,0 FROM pg_inherits e
 JOIN pg_class c ON c.oid=inhparent JOIN pg_class h ON h.oid=inhrelid AND h.relkind IN('r','p','f') AND h.relpersistence<>'t'
UNION ALL SELECT relname,true,t.xmin,partrelid,partexprs,NULL,0,0,0 FROM pg_partitioned_table t JOIN pg_inherits ON inhparent=partrelid
 JOIN pg_class c ON c.oid=inhrelid WHERE partexprs IS NOT NULL
UNION ALL SELECT ' cache',false,'0',seqrelid,NULL,NULL,0,0,0 FROM pg_sequence
 WHERE seqcache>1 AND(SELECT relpersistence<>'t' FROM pg_class WHERE oid=seqrelid)
UNION ALL SELECT proname,false,xmin,oid,proargdefaults,NULL,0,0,0 FROM pg_proc WHERE oid>=16384
UNION ALL SELECT typname,w,t.xmin,t.oid,CASE WHEN w THEN typdefaultbin END,NULL,0,0,typbasetype
 FROM pg_type t,(VALUES(true),(false))v(w) WHERE t.oid>=16384 AND typtype IN('d','e','r') AND(w OR typtype<>'e')
UNION ALL SELECT typname,false,k.xmin,k.oid,conbin,NULL,0,0,0 FROM pg_constraint k JOIN pg_type t ON t.oid=contypid WHERE contypid>=16384
UNION ALL SELECT COALESCE((SELECT COALESCE((SELECT typname FROM pg_type WHERE oid=y.typelem),typname)FROM pg_type y WHERE oid=t AND t>=16384),n),
 w,x,i,NULL,NULL,p,0,0 FROM(
 SELECT CASE WHEN o.oprname~'^([<=>]|[<>]=|<>|!?~~?[*]?)$' THEN '' ELSE o.oprname END::name n,false w,q.xmin x,q.oid i,q.oprcode::oid p,
  CASE WHEN o.oprname~'^([<=>]|[<>]=|<>|!?~~?[*]?)$' THEN s END t FROM pg_operator o JOIN pg_operator q ON
  q.oid=ANY(ARRAY[o.oid,o.oprnegate,o.oprcom]),unnest(ARRAY[o.oprleft,o.oprright])s
  WHERE o.oid>=16384 AND s>=LEAST(16384,GREATEST(o.oprleft,o.oprright))
 UNION ALL SELECT CASE castcontext WHEN 'e' THEN '::' ELSE '' END,false,xmin,oid,castfunc,s
  FROM pg_cast,unnest(ARRAY[castsource,casttarget])s WHERE oid>=16384 AND castfunc<>0 AND s>=LEAST(16384,GREATEST(castsource,casttarget))
 UNION ALL SELECT '',false,xmin,oid,amproc,amproclefttype FROM pg_amproc
  WHERE oid>=16384 AND(SELECT prolang>13 FROM pg_proc WHERE oid=amproc)
 UNION ALL SELECT '',true,xmin,oid,evtfoid,0 FROM pg_event_trigger)u
)o)sql";

// It changes whenever a version does, and also with temporary tables. It takes a fraction of the time.
constexpr std::string_view kStamp = R"sql(
SELECT NULL::text,true,COALESCE(sum(hashint8(x::text::int8)),0)FROM(SELECT xmin x FROM pg_class WHERE oid>=16384
UNION ALL SELECT xmin FROM pg_type WHERE oid>=16384 AND typelem=0 UNION ALL SELECT xmin FROM pg_proc WHERE oid>=16384
UNION ALL SELECT xmin FROM pg_rewrite UNION ALL SELECT xmin FROM pg_policy UNION ALL SELECT xmin FROM pg_trigger
UNION ALL SELECT xmin FROM pg_attrdef UNION ALL SELECT xmin FROM pg_constraint WHERE conbin IS NOT NULL
UNION ALL SELECT xmin FROM pg_inherits UNION ALL SELECT xmin FROM pg_operator WHERE oid>=16384
UNION ALL SELECT xmin FROM pg_cast WHERE oid>=16384 UNION ALL SELECT xmin FROM pg_amproc WHERE oid>=16384
UNION ALL SELECT xmin FROM pg_event_trigger UNION ALL SELECT xmin FROM pg_depend WHERE refclassid=1247 AND classid=1259)c)sql";

constexpr std::string_view kVersions = R"sql(
WITH v AS MATERIALIZED(SELECT n,w,hashint8(x::text::int8*1000003+i::int8*31+hashname(n))h FROM {objects}),
s AS MATERIALIZED(SELECT COALESCE(sum(h),0)t FROM v)
{stamp} UNION ALL SELECT NULL,NULL,t FROM s UNION ALL
SELECT encode(convert_to(n,'SQL_ASCII'),'hex'),w,CASE WHEN w IS NULL THEN(count(*)<<32)+(sum(h)&4294967295)ELSE sum(h)END
FROM v WHERE(SELECT t IS DISTINCT FROM {known} FROM s)GROUP BY n,w)sql";

// Each row has a name, whether it applies only to writes (null: only to calls with parentheses), a kind and a text:
//   p: it calls the function of this name;  r: it uses this relation, type or operator;  f: it is a foreign table;
//   b: it is a built-in function that is volatile or runs a query;  s, g, o: a body in SQL, PL/pgSQL or another
//   language; c: a compiled function, with its volatility and its extension.
//   d: it is a view of pg_settings;  u: it reads a setting or the role;  z: a function's SET clause has this setting;
//   k, a: a constant as decimal bytes, or the arguments of a trigger, which may name a custom parameter.
//   v: it calls this built-in function, which is not immutable;  l: it is an unlogged table or a sequence, or it reads
//   a catalog or the clock, or locks rows.
// 2618 and 3256 are pg_rewrite and pg_policy. PostGIS's casts, and its functions that are not volatile, count as
// compiled. An "internal" function that shares its code with a built-in one that is not volatile counts as part of
// PostgreSQL.
constexpr std::string_view kDefinitions = R"sql(
WITH d AS MATERIALIZED(SELECT n,w,i,a,b,p,r,y FROM {objects} WHERE n=ANY({names})),
f AS MATERIALIZED(SELECT *,CASE WHEN pronargs>0 AND pronargs-pronargdefaults<=1 THEN false END u,
 prolang<=13 OR (provolatile<>'v' OR proname='geometry')AND starts_with(x,'postgis')c FROM(SELECT *,COALESCE((SELECT extname
 FROM pg_depend JOIN pg_extension x ON x.oid=refobjid WHERE classid=1255 AND objid=p.oid AND deptype='e'),'')::text x
 FROM pg_proc p WHERE proname=ANY({names}))p),
e(n,w,k,i)AS MATERIALIZED(
 SELECT n,w,CASE WHEN m[1]~'relid' THEN 'r' WHEN m[1]~'type' THEN 'y' ELSE 'p' END,m[2]::oid
  FROM d,regexp_matches(concat(a,b),':(funcid|opfuncid|aggfnoid|winfnoid|tsmhandler|relid|resulttype|consttype) ([0-9]+)','g')m
 UNION SELECT n,w,k,j FROM d,LATERAL(VALUES('p',p),('r',r),('y',y))v(k,j)WHERE j<>0
 UNION SELECT n,w,'y',unnest(ARRAY(SELECT refobjid FROM pg_depend WHERE classid IN(2618,3256)AND objid=d.i AND refclassid=1247))
  FROM d WHERE a IS NOT NULL
 UNION SELECT n,w,'p',unnest(ARRAY(SELECT oprcode::oid FROM pg_operator WHERE oid=ANY(ARRAY(SELECT unnest(ARRAY[oprnegate,oprcom])
  FROM pg_operator WHERE oid=m[1]::oid AND oid>=16384))))FROM d,regexp_matches(concat(a,b),':opno ([0-9]{{5,}})','g')m
 UNION SELECT proname,NULL,'y',unnest(COALESCE(proallargtypes,proargtypes::oid[])||prorettype)FROM f WHERE oid>=16384
 UNION SELECT proname,NULL,'p',unnest(ARRAY[aggtransfn,aggfinalfn,aggcombinefn,aggmtransfn,aggminvtransfn,aggmfinalfn]::oid[])
  FROM f JOIN pg_aggregate ON aggfnoid=f.oid WHERE f.oid>=16384
 UNION SELECT typname,false,'y',rngsubtype FROM pg_type t JOIN pg_range ON rngtypid=t.oid WHERE typname=ANY({names})
 UNION SELECT n,false,'y',substr(n,2)::oid FROM unnest({names})n WHERE n~'^ [0-9]+$')
SELECT encode(convert_to(n,'SQL_ASCII'),'hex'),w,k,encode(convert_to(t,'SQL_ASCII'),'hex')FROM(
 SELECT n,w,'p' k,(SELECT proname::text FROM pg_proc WHERE oid=i AND(i>=16384 OR provolatile='v' OR
  proname~'_to_xml|^current_s|_user$|has_|^row_sec|^pg_show_all|^to_reg|_is_visible$'))t
  FROM e WHERE k='p'
 UNION ALL SELECT n,w,'r',(SELECT relname::text FROM pg_class WHERE oid=i)FROM e WHERE k='r' AND i>=16384
 UNION ALL SELECT n,w,'r',(SELECT COALESCE((SELECT typname FROM pg_type WHERE oid=t.typelem),typname)::text FROM pg_type t WHERE oid=i)
  FROM e WHERE k='y' AND i>=16384
 UNION ALL SELECT n,w,'r',(SELECT oprname::text FROM pg_operator WHERE oid=m[1]::oid AND oid>=16384)
  FROM d,regexp_matches(concat(a,b),':opno ([0-9]{{5,}})','g')m
 UNION ALL SELECT n,true,'d','' FROM e WHERE k='r' AND i='pg_settings'::regclass
 UNION ALL SELECT n,w,'u','' FROM e WHERE k='r' AND i='pg_settings'::regclass
 UNION ALL SELECT n,w,'u','' FROM d WHERE concat(a,b)~'SQLVALUEFUNCTION'
 UNION ALL SELECT n,w,'k',m[1] FROM d,regexp_matches(concat(a,b),':constvalue [0-9]{{1,3}} [[]([-0-9 ]*)','g')m
  WHERE strpos(m[1],' 46 ')>0
 UNION ALL SELECT relname,true,'a',replace(encode(tgargs,'escape'),chr(92)||'000',',')FROM pg_class c JOIN pg_trigger ON tgrelid=c.oid
  WHERE relname=ANY({names})AND tgnargs>0
 UNION ALL SELECT proname,NULL,'z',split_part(s,'=',1)FROM f,unnest(proconfig)s WHERE NOT c
 {external}
 UNION ALL SELECT n,w,'v',(SELECT proname::text FROM pg_proc WHERE oid=i AND provolatile<>'i')FROM e WHERE k='p' AND i<16384
 UNION ALL SELECT n,w,'l','' FROM e WHERE k='r' AND i BETWEEN 1 AND 16383
 UNION ALL SELECT n,w,'l','' FROM d WHERE concat(a,b)~'SQLVALUEFUNCTION :op [0-8] |:hasForUpdate true'
 UNION ALL SELECT relname,false,'l','' FROM pg_class WHERE relname=ANY({names})AND(relpersistence='u' OR relkind='S')
 UNION ALL SELECT relname,false,'f','' FROM pg_class WHERE relname=ANY({names})AND relkind='f'
 UNION ALL SELECT proname,u,'b','' FROM f WHERE oid<16384 AND(provolatile='v' OR proname~'_to_xml')
 UNION ALL SELECT proname,u,CASE WHEN proconfig::text~'standard_conforming_strings' THEN 'o' ELSE CASE(SELECT lanname FROM
  pg_language WHERE oid=prolang)WHEN 'sql' THEN 's' WHEN 'plpgsql' THEN 'g' ELSE 'o' END END,
  COALESCE({sql_body},prosrc)FROM f WHERE oid>=16384 AND NOT c
 UNION ALL SELECT proname,u,'c',CASE WHEN prokind='a' THEN 'i' ELSE provolatile::text END||CASE
  WHEN oid<16384 OR prokind='a' OR prolang=12 AND EXISTS(SELECT FROM pg_proc b WHERE b.oid<16384 AND b.prosrc=f.prosrc AND
  b.provolatile<>'v')THEN 'pg_catalog' ELSE x END FROM f WHERE c
)z WHERE t IS NOT NULL)sql";

// The rows of kExternalObjects. No statement can call a function that takes or returns the type "internal", 2281.
constexpr std::string_view kExternal = R"sql(
UNION ALL SELECT ' external',false,'f','' WHERE EXISTS(SELECT FROM pg_foreign_table)OR EXISTS(SELECT FROM pg_proc
 WHERE oid>=16384 AND prolang>14 AND prolang NOT IN(SELECT oid FROM pg_language WHERE lanname='plpgsql'))
UNION ALL SELECT DISTINCT ' external'::name,false,'c','v'||COALESCE((SELECT extname FROM pg_depend JOIN pg_extension x
 ON x.oid=refobjid WHERE classid=1255 AND objid=p.oid AND deptype='e'),'')FROM pg_proc p
 WHERE oid>=16384 AND prolang=13 AND provolatile='v' AND 2281<>ALL(proargtypes::oid[]||prorettype))sql";

// Rows as above. SQL text does not show the call of a function on which one of these catalogs depends: pg_rewrite,
// pg_policy, pg_trigger, pg_attrdef, pg_constraint, pg_class, pg_type, pg_operator, pg_cast, pg_amproc and
// pg_event_trigger. Nor does it show one that has a built-in name, or that can be written as a column of a row.
// PostgreSQL records no dependency on a built-in function. Functions that decode logical changes are included, because
// their callers must be known before any result is relayed.
constexpr std::string_view kSurvey = R"sql(
SELECT encode(convert_to(n,'SQL_ASCII'),'hex'),false,'p',encode(convert_to(proname,'SQL_ASCII'),'hex')FROM(
 SELECT ' unnamed' n,proname FROM pg_proc p WHERE oid>=16384 AND(oid IN(SELECT refobjid FROM pg_depend WHERE refclassid=1255
  AND classid IN(2618,3256,2620,2604,2606,1259,1247,2617,2605,2603,3466))
  OR EXISTS(SELECT FROM pg_proc b WHERE b.proname=p.proname AND b.oid<16384)
  OR prolang>13 AND strpos(lower(COALESCE({sql_body},prosrc)),'pg_logical_slot_')>0
  OR prolang>13 AND pronargs-pronargdefaults<=1 AND(SELECT typtype='c' FROM pg_type WHERE oid=proargtypes[0]))
 UNION SELECT ' unnamed',proname FROM pg_proc WHERE oid<16384 AND(provolatile='v' OR proname~'_to_xml')AND oid=ANY(ARRAY(
  SELECT DISTINCT m[1]::oid FROM {objects},regexp_matches(concat(a,b),':funcid ([0-9]+)','g')m WHERE a IS NOT NULL OR b IS NOT NULL))
 UNION SELECT ' immutable',proname FROM pg_proc WHERE oid>=16384 AND provolatile='i' AND prokind='f')z)sql";

// Their compiled functions neither write nor change the session, with the exceptions below.
bool is_harmless_extension(std::string_view name) {
  static constexpr std::string_view kNames[] = {
      "pg_catalog",     "btree_gin", "btree_gist", "citext",    "cube",    "earthdistance",
      "fuzzystrmatch",  "h3",        "hstore",     "intarray",  "isn",     "ltree",
      "moddatetime",    "pg_trgm",   "pg_uuidv7",  "pgcrypto",  "postgis", "postgis_raster",
      "postgis_sfcgal", "seg",       "unaccent",   "uuid-ossp", "vector",  "pg_stat_statements"};
  return std::ranges::find(kNames, name) != std::end(kNames);
}

// Their functions have no effect outside the transaction that matters if it is repeated.
bool is_local_extension(std::string_view name) {
  return sql::equals_any_word(
      name, {"amcheck",       "autoinc",        "file_fdw",        "insert_username", "lo",
             "pageinspect",   "pg_buffercache", "pg_freespacemap", "pg_prewarm",      "pg_visibility",
             "pg_walinspect", "pgaudit",        "pgrowlocks",      "pgstattuple",     "postgis_topology",
             "postgres_fdw",  "refint",         "sslinfo",         "tablefunc",       "tcn",
             "xml2"});
}

void add_parameter(Behavior& behavior, std::string_view text) {
  Traces found;
  found.guess_within(text);
  behavior.add({.settings = {}, .parameters = std::move(found.guesses)});
}

// The value follows a header of four bytes.
std::string text_of_constant(std::string_view decimal_bytes) {
  constexpr size_t kHeader = 4;
  std::string bytes;
  sql::Lexer lexer(decimal_bytes);
  for (sql::Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
    if (!token.is('-')) bytes += static_cast<char>(parse_int(token.text).value_or(0));
  }
  return bytes.erase(0, kHeader);
}

bool changes_session(std::string_view function) {
  return function == "set_limit" || function == "isn_weak";
}

void read_compiled(Definition& definition, Behavior& behavior, const std::string& name, std::string_view text) {
  const bool is_volatile = text.starts_with('v');
  (is_volatile ? definition.has_other_function : definition.has_stable_c_function) = true;
  const std::string_view extension = text.substr(std::min<size_t>(1, text.size()));
  if ((is_harmless_extension(extension) && !changes_session(name)) ||
      ((!is_volatile || name == "geometry") && extension == "postgis_topology"))
    return;
  const bool runs_queries = extension == "tablefunc" || extension == "xml2";
  (is_volatile || runs_queries ? behavior.dynamic : behavior.unverifiable) = true;
  if (is_volatile && !is_harmless_extension(extension) && !is_local_extension(extension)) behavior.external = true;
}

const char* sql_body_of(const ServerTraits& server) {
  return server.has_sql_function_bodies ? "pg_get_function_sqlbody(oid)" : "NULL";
}

std::string complete_query(const ServerTraits& server, std::string sql) {
  std::ranges::replace(sql, '\n', ' ');
  const std::string_view timeout = server.has_transaction_timeout ? "SET LOCAL transaction_timeout=0;" : "";
  return std::string(kCatalogComment).append(timeout).append(kCatalogSettings).append(sql);
}

}  // namespace

CatalogQuery CatalogQuery::for_stamp(const ServerTraits& server) {
  CatalogQuery query;
  query.only_stamp_ = true;
  query.sql_ = complete_query(server, std::string(kStamp));
  return query;
}

CatalogQuery CatalogQuery::for_versions(const ServerTraits& server, std::optional<int64_t> known_total) {
  CatalogQuery query;
  query.known_total_ = known_total;
  query.sql_ =
      complete_query(server, fmt::format(kVersions, fmt::arg("objects", kObjects), fmt::arg("stamp", kStamp),
                                         fmt::arg("known", known_total ? std::to_string(*known_total) : "NULL")));
  return query;
}

CatalogQuery CatalogQuery::for_survey(const ServerTraits& server) {
  CatalogQuery query;
  query.utf8_ = server.utf8;
  for (const std::string_view name : {kUnnamedCalls, kImmutableCalls}) query.definitions.try_emplace(std::string(name));
  query.sql_ = complete_query(
      server, fmt::format(kSurvey, fmt::arg("objects", kObjects), fmt::arg("sql_body", sql_body_of(server))));
  return query;
}

CatalogQuery CatalogQuery::for_definitions(const ServerTraits& server, const std::vector<std::string>& names) {
  constexpr size_t kMostNames = 500;
  CatalogQuery query;
  query.utf8_ = server.utf8;
  std::string list;
  for (size_t i = 0; i < std::min(names.size(), kMostNames); ++i) {
    query.definitions.try_emplace(names[i]);
    list += (list.empty() ? "" : ",") + string_literal(names[i]);
  }
  const std::string_view external = query.definitions.contains(std::string(kExternalObjects)) ? kExternal : "";
  query.sql_ = complete_query(
      server, fmt::format(kDefinitions, fmt::arg("external", external), fmt::arg("objects", kObjects),
                          fmt::arg("sql_body", sql_body_of(server)), fmt::arg("names", "ARRAY[" + list + "]::name[]")));
  return query;
}

void CatalogQuery::read(const wire::Message& message) {
  if (message.type == wire::backend::data_row) read_row(message.body);
  if (message.type != wire::backend::error_response) return;
  const auto fields = wire::parse_error_response(message.body);
  failed_ = true;
  denied_ = fields && (fields->sqlstate.starts_with("42") || fields->sqlstate.starts_with("0A"));
}

void CatalogQuery::read_row(std::string_view body) {
  const auto row = wire::parse_data_row(body);
  if (!row || row->size() != (reads_versions() ? 3 : 4)) return fail();
  const std::string name = decode_hex((*row)[0].value_or(""));
  const Use use = (*row)[1] == "t" ? Use::write : Use::read;
  const std::string_view value = (*row)[2].value_or("");
  if (value.empty()) return fail();
  if (!reads_versions())
    return read_definition(name, (*row)[1] ? std::optional(use) : std::nullopt, value[0],
                           decode_hex((*row)[3].value_or("")));
  const std::optional<int64_t> version = parse_int(value);
  if (!version) return fail();
  if ((*row)[0]) {
    const VersionKey key = version_key(name, use);
    versions.by_key[(*row)[1] ? key : identity_key(key)] = *version == 0 ? 1 : *version;
    return;
  }
  if ((*row)[1]) stamp = *version;
  if (!(*row)[1]) versions.total = *version;
  has_total_ = has_total_ || !(*row)[1];
}

void CatalogQuery::read_definition(const std::string& name, std::optional<Use> use, char kind,
                                   const std::string& text) {
  const auto found = definitions.find(name);
  if (found == definitions.end()) return fail();
  Definition& definition = found->second;
  const bool is_function = std::string_view("bcgos").find(kind) != std::string_view::npos;
  if (is_function && use) definition.has_unary_function = true;
  Source& source = !use || is_function ? definition.call : use == Use::write ? definition.write : definition.read;
  switch (kind) {
    case 'p':
      if (text == "set_config" || (classify_word(text) & word_class::creates_slot) != 0)
        source.behavior.add(behavior_of_builtin(text, Arguments::unknown));
      source.behavior.reads_session = source.behavior.reads_session || reads_setting_or_role(text);
      source.references.push_back({text, Use::read, Call::certain});
      return;
    case 'r':
      if (use != Use::write) source.references.push_back({text});
      if (use) definition.write.references.push_back({text, Use::write});
      return;
    case 'v': source.behavior.depends_on_server |= depends_on_server(text, true); return;
    case 'l': source.behavior.depends_on_server = true; return;
    case 'd': source.behavior.dynamic = true; return;
    case 'u': source.behavior.reads_session = true; return;
    case 'z': source.behavior.kinds |= parser_kinds(lower(text)); return;
    case 'k': return add_parameter(source.behavior, text_of_constant(text));
    case 'a': return add_parameter(source.behavior, '{' + text);
    case 'f': source.behavior.unverifiable = source.behavior.external = true; return;
    case 'b': return source.behavior.add(behavior_of_builtin(name, Arguments::examined));
    case 'c': return read_compiled(definition, source.behavior, name, text);
    default: break;
  }
  definition.has_other_function = source.behavior.has_body = true;
  read_source(source, text, kind == 's' ? Language::sql : kind == 'g' ? Language::plpgsql : Language::other, utf8_);
}

}  // namespace pgdba::pool
