#include <gtest/gtest.h>

#include "ops/import/comparison.h"
#include "ops/import/dump_header.h"
#include "ops/import/record.h"
#include "ops/import/source_address.h"

namespace pgdba::ops::imports {
namespace {

TEST(ImportSource, names_survive_the_stored_connection_string) {
  const auto address = parse_source("postgresql://o%27b%5C@[::1]:5433/a%20b%3Dc?sslmode=verify-full");
  ASSERT_TRUE(address);
  const auto stored = parse_source(connection_string(*address));
  ASSERT_TRUE(stored);
  EXPECT_EQ(stored->describe(), "host=::1 port=5433 user=o'b\\ dbname=a b=c");
  EXPECT_EQ(stored->sslmode, "verify-full");
}

TEST(ImportSource, invalid_urls_are_rejected_without_quoting_them) {
  for (const char* url : {"postgresql://u:hunter2@h/d", "postgresql://u:hunter2%zz@h/d", "postgresql://u@h", "hunter2",
                          "postgresql://u@a,b/d", "postgresql://u@h:70000/d", "postgresql://u@h/d?options=hunter2"}) {
    const auto address = parse_source(url);
    ASSERT_FALSE(address) << url;
    EXPECT_EQ(address.error().exit, Exit::usage);
    EXPECT_FALSE(address.error().text.contains("hunter2"));
  }
}

TEST(ImportRecord, format_1_is_read_and_a_newer_one_refused) {
  const auto record = parse_record(
      R"({"format": 1, "app": "shop", "id": "pgdba_import_a", "method": "online", "phase": "opened", "source": "host=h",
          "created_roles": ["shop"], "replica_identities": [{"name": "public.t", "definition": "DEFAULT"}],
          "deferred_indexes": [], "deferred_constraints": [], "sync_slot_format": "", "source_paused": true, "source_read_only": "",
          "unpublished_digest": "", "late_writes": []})");
  ASSERT_TRUE(record) << record.error().text;
  EXPECT_TRUE(record->decided());
  EXPECT_EQ(parse_record(format_record(*record)).value_or(Record()), *record);
  EXPECT_TRUE(parse_record(R"({"format": 2})").error().text.contains("newer pgdba"));
}

TEST(ImportRanges, divided_ranges_leave_no_gap) {
  SourceTable table;
  table.name = "t";
  table.key = "a,b";
  const auto ranges = divide_range({.table = &table}, {"(1,2)", "(3,4)"}, 10);
  ASSERT_EQ(ranges.size(), 3U);
  EXPECT_EQ(ranges[0].from_clause(), "FROM ONLY t WHERE (a,b) <= (1,2)");
  EXPECT_EQ(ranges[1].from_clause(), "FROM ONLY t WHERE (a,b) > (1,2) AND (a,b) <= (3,4)");
  EXPECT_EQ(ranges[2].from_clause(), "FROM ONLY t WHERE (a,b) > (3,4)");
}

TEST(ImportDump, the_header_has_the_locale_and_the_settings) {
  const auto header = parse_dump_header(
      "\\restrict 1a\nCREATE DATABASE \"a; LOCALE = 'x'\" WITH TEMPLATE = template0 ENCODING = 'UTF8' "
      "LOCALE_PROVIDER = icu LOCALE = 'C' ICU_LOCALE = 'de' ICU_RULES = '&a < ''ä''';\n"
      "\\connect -reuse-previous=on \"dbname='a\\''\"\n"
      "ALTER DATABASE \"a\" SET search_path TO 'a;b', 'c';\n"
      "ALTER DATABASE \"a\" SET default_transaction_read_only TO 'on';\n"
      "ALTER ROLE r IN DATABASE \"a\" SET work_mem TO '1MB';\n");
  ASSERT_TRUE(header);
  EXPECT_EQ(header->locale.clauses(),
            " TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C' LOCALE_PROVIDER 'icu' ICU_LOCALE 'de' "
            "ICU_RULES '&a < ''ä'''");
  EXPECT_EQ(header->settings, std::vector<std::string>{"search_path TO 'a;b', 'c'"});
  EXPECT_FALSE(parse_dump_header("SELECT 1;"));
}

}  // namespace
}  // namespace pgdba::ops::imports
