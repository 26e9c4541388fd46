#include "pool/catalog/definitions.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "pool/catalog/catalog.h"
#include "pool/recovery/evidence.h"
#include "wire/pg_build.h"

namespace pgdba::pool {
namespace {

Source source_of_body(std::string_view body, Language language = Language::plpgsql) {
  Source source;
  read_source(source, body, language, true);
  return source;
}

bool refers_to(const Source& source, const std::string& name, Use use) {
  return std::ranges::any_of(source.references, [&](const auto& each) { return each.name == name && each.use == use; });
}

Versions versions_of(std::initializer_list<std::pair<std::string_view, int64_t>> names) {
  Versions versions;
  for (const auto& [name, version] : names) {
    versions.by_key[version_key(name, Use::read)] = version;
    versions.total += version;
  }
  return versions;
}

Definitions function(const std::string& name, std::string_view body) {
  return {{name, Definition{source_of_body(body), {}, {}}}};
}

TEST(PoolBehavior, finds_commands_behind_the_keywords_of_plpgsql) {
  const std::vector<std::pair<std::string_view, uint32_t>> cases = {
      {"begin set work_mem = 100; end", trace::setting},
      {"begin if a then listen x; end if; end", trace::channel},
      {"begin if a then null; else reset all; end if; end", trace::resets},
      {"begin for i in 1..2 loop prepare p as select 1; end loop; end", trace::prepared},
      {"begin return case when a then pg_try_advisory_lock(1) end; end", trace::lock},
      {"begin null; exception when others then perform set_config(n, v, false); end", trace::settings},
      {"begin if 1 = r.table then listen x; end if; end", trace::channel},
      {"begin merge into t using s on a when matched then do nothing returning pg_advisory_lock(1); end", trace::lock},
      {"begin create temp table t (); end", trace::temporary},
      {"begin execute 'select pg_advisory_lock(' || k || ')'; end", trace::lock}};
  for (const auto& [body, kind] : cases) EXPECT_NE(source_of_body(body).behavior.kinds & kind, 0U) << body;
}

TEST(PoolBehavior, data_is_not_a_command) {
  for (const std::string_view body :
       {"begin raise exception 'Load not found; reset it'; end", "declare load int; begin load := 1; return load; end",
        "begin -- listen x;\n select a into b from t where c = 'execute'; return b; end"}) {
    const Behavior behavior = source_of_body(body).behavior;
    EXPECT_EQ(behavior.kinds, 0U) << body;
    EXPECT_FALSE(behavior.may_write()) << body;
  }
}

TEST(PoolBehavior, what_cannot_be_read_is_dynamic) {
  for (const std::string_view body :
       {"begin execute q; end", "begin create function f() returns int as 'x'; end", "begin truncate t cascade; end",
        "begin analyze (skip_locked) t; end", R"(begin perform U&"\00e4"(); end)"})
    EXPECT_TRUE(source_of_body(body).behavior.dynamic) << body;
  EXPECT_TRUE(source_of_body("return 1", Language::other).behavior.dynamic);
  EXPECT_TRUE(source_of_body("select 1 into t", Language::sql).behavior.may_write());
}

TEST(PoolBehavior, only_the_names_of_a_modification_are_written) {
  const Source source = source_of_body("begin select 1 into x from a; update b set c = c ###- 1; end");
  EXPECT_TRUE(refers_to(source, "a", Use::read));
  EXPECT_FALSE(refers_to(source, "a", Use::write));
  EXPECT_TRUE(refers_to(source, "b", Use::write));
  EXPECT_TRUE(refers_to(source, "###-", Use::read));
  EXPECT_TRUE(refers_to(source, "###", Use::read));
}

TEST(PoolBehavior, keywords_of_plpgsql_can_be_names) {
  const Source source = source_of_body("begin perform audit.begin(); insert into loop values (1); end");
  EXPECT_TRUE(refers_to(source, "begin", Use::read));
  EXPECT_TRUE(refers_to(source, "loop", Use::write));
  EXPECT_FALSE(source_of_body("begin merge into t using s on a when matched then do nothing; end").behavior.dynamic);
}

TEST(PoolDefinitions, a_trigger_is_reached_only_by_a_write) {
  Definitions definitions = function("trigger", "begin listen x; end");
  definitions["t"].write.references = {{"trigger", Use::read, Call::certain}};
  Versions versions;
  versions.by_key[version_key("t", Use::write)] = 1;
  EXPECT_EQ(reach_of(References{{"t", Use::read}}, definitions, versions).behavior.kinds, 0U);
  EXPECT_EQ(reach_of(References{{"t", Use::write}}, definitions, versions).behavior.kinds, trace::channel);
  definitions.erase("trigger");
  EXPECT_EQ(reach_of(References{{"t", Use::write}}, definitions, versions).missing,
            std::vector<std::string>{"trigger"});
}

TEST(PoolCatalog, forgets_only_what_reaches_a_changed_name) {
  const std::atomic<uint64_t> ddl_count{0};
  Catalog catalog(ddl_count, ddl_count);
  catalog.replace_versions(versions_of({{"f", 1}, {"g", 2}}), 10);
  catalog.add(function("f", "begin return v; end"));
  catalog.add(function("g", "begin return g(); end"));
  const SummaryRef before = *catalog.summary_of({"f"});
  catalog.replace_versions(versions_of({{"f", 1}, {"g", 2}, {"v", 4}}), 20);
  EXPECT_EQ(catalog.summary_of({"f"}), nullptr);
  EXPECT_FALSE(before->holds_for(catalog.versions()));
  EXPECT_FALSE(catalog.predates(*before, 15));
  ASSERT_NE(catalog.summary_of({"g"}), nullptr);
  EXPECT_TRUE(catalog.predates(**catalog.summary_of({"g"}), 15));
  EXPECT_FALSE(catalog.predates(**catalog.summary_of({"g"}), 5));
}

TEST(PoolCatalog, is_current_for_one_second_without_ddl) {
  std::atomic<uint64_t> ddl_count{0};
  Catalog catalog(ddl_count, ddl_count);
  EXPECT_FALSE(catalog.is_current(0));
  catalog.replace_versions({}, 10);
  catalog.confirm({}, 1'000'005);
  EXPECT_TRUE(catalog.is_current(1'000'004));
  EXPECT_FALSE(catalog.is_current(1'000'005));
  ++ddl_count;
  EXPECT_FALSE(catalog.is_current(10));
}

TEST(PoolCatalog, assumes_an_immutable_function_reads_the_session_unless_surveyed) {
  std::atomic<uint64_t> all{0}, code{0};
  Catalog catalog(all, code);
  EXPECT_TRUE(catalog.facts(0).immutable_reads_session);
  EXPECT_FALSE(catalog.facts(0).caches_sequences);
  catalog.replace_versions(versions_of({{kCachedSequences, 1}}), 0);
  catalog.confirm({}, 100);
  EXPECT_TRUE(catalog.facts(0).immutable_reads_session);
  EXPECT_TRUE(catalog.facts(0).caches_sequences);
  catalog.replace_survey({.unnamed = {}, .immutable_reads_session = false});
  catalog.confirm({}, 100);
  ++all;
  EXPECT_FALSE(catalog.facts(99).immutable_reads_session);
  EXPECT_TRUE(catalog.facts(100).immutable_reads_session);
  catalog.schedule.running = true;
  EXPECT_FALSE(catalog.facts(100).immutable_reads_session);
  ++code;
  EXPECT_TRUE(catalog.facts(99).immutable_reads_session);
}

TEST(PoolBehavior, finds_reads_of_settings_and_of_the_role) {
  for (const std::string_view body : {"select current_setting('a.b')", "select current_user", "show role",
                                      "select pg_has_role('a', 'member')", "select to_tsvector(concat($1, $2))"})
    EXPECT_TRUE(source_of_body(body, Language::sql).behavior.reads_session) << body;
  for (const std::string_view body : {"select 'current_user'", "select to_tsvector('english', $1)"})
    EXPECT_FALSE(source_of_body(body, Language::sql).behavior.reads_session) << body;
}

TEST(PoolBehavior, only_a_temporary_slot_is_a_resource) {
  const auto pins = [](const std::string& call) { return traces_of("select pg_" + call).pins; };
  for (const char* call :
       {"create_physical_replication_slot('a', true, true)", "create_logical_replication_slot(f(1, 2), 'p', $1)",
        "create_physical_replication_slot(temporary => true, slot_name := 'a')",
        "create_logical_replication_slot('a', 'p', false or x)", "copy_physical_replication_slot('a', 'b')"})
    EXPECT_EQ(pins(call), trace::resource) << call;
  for (const char* call :
       {"create_physical_replication_slot('a', true)", "create_logical_replication_slot('a', 'p', false, true)",
        "create_logical_replication_slot('a', 'p', twophase => true)",
        "create_physical_replication_slot(concat(a, b, c), temporary := false)"})
    EXPECT_EQ(pins(call), 0U) << call;
}

TEST(PoolEvidence, covers_the_statements_that_were_bound) {
  StatementNames names;
  names.named.set("earlier", make_unnamed(std::string_view("table v\0\0\0", 10), nullptr));
  std::string requests;
  wire::append_parse(requests, "unused", "delete from t", {});
  wire::append_bind(requests, "", "earlier", {});
  const Source source = source_of(requests, names, sql::Quoting::standard, true);
  EXPECT_TRUE(refers_to(source, "v", Use::read));
  EXPECT_FALSE(source.behavior.may_write());
  wire::append_bind(requests, "", "unknown", {});
  EXPECT_TRUE(source_of(requests, names, sql::Quoting::standard, true).behavior.may_write());
}

TEST(PoolEvidence, needs_versions_from_before_the_transaction) {
  const std::atomic<uint64_t> ddl_count{0};
  const auto catalog = std::make_shared<Catalog>(ddl_count, ddl_count);
  catalog->replace_versions({}, 10);
  for (const int64_t began_at : {5, 15}) {
    Evidence evidence({catalog, began_at, false, {}, {}, source_of_body("table t", Language::sql), true, {}});
    EXPECT_EQ(evidence.complete(), began_at == 5);
    EXPECT_FALSE(evidence.proves_read());
  }
}

TEST(PoolEvidence, versions_that_lack_ddl_prove_nothing) {
  std::atomic<uint64_t> ddl_count{0};
  const auto catalog = std::make_shared<Catalog>(ddl_count, ddl_count);
  catalog->replace_versions({}, 10);
  EXPECT_TRUE(catalog->has_seen_code_ddl());
  ++ddl_count;
  EXPECT_FALSE(catalog->has_seen_code_ddl());
  const Evidence evidence({catalog, 15, true, {}, {}, source_of_body("table t", Language::sql), true, {}});
  EXPECT_TRUE(evidence.complete());
  EXPECT_FALSE(evidence.proves_read());
}

}  // namespace
}  // namespace pgdba::pool
