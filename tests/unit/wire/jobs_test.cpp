#include <gtest/gtest.h>

#include "wire/backup_jobs.h"
#include "wire/upgrade_jobs.h"

namespace pgdba::wire::jobs {
namespace {

JsonValue job_json(std::string_view text) {
  return parse_json_value(text).value();
}

// The error, or the order as it is sent again.
template <class Orders>
std::string read_order(std::string_view text) {
  const auto order = decode_any_order<Orders>(job_json(text));
  if (!order) return order.error().text;
  return format_json_value(std::visit([](const auto& one) { return encode_order(one); }, *order), JsonStyle::compact);
}

TEST(Jobs, orders_keep_the_fields_of_release_1_0_0) {
  for (const char* text :
       {R"({"folder":"/backup","word":"0a","step":"find","job":"mark"})", R"({"proofs":["a"],"job":"keys"})",
        R"({"timeline":3,"job":"catalog"})", R"({"full":true,"job":"backup"})", R"({"xid":5000000000,"job":"drill"})",
        R"({"job":"drilled"})", R"({"ok":false,"job":"drilled"})", R"({"kept":true,"job":"discard"})",
        R"({"postgres":"15","bytes":7,"job":"movable"})", R"({"postgres":"15","job":"movable"})",
        R"({"id":"0a","members":["a"],"patch":{"x":null},"job":"replace"})"})
    EXPECT_EQ(read_order<BackupOrder>(text), text);
  for (const char* text : {R"({"to":0,"bin_dir":"/bin","set":{"a":"1","b":null},"job":"check"})",
                           R"({"bin_dir":"/bin","set":{},"new_stanza":"s","job":"prepare"})", R"({"job":"state"})",
                           R"({"id":"0a","job":"rollback"})", R"({"id":"0a","job":"cancel"})"})
    EXPECT_EQ(read_order<UpgradeOrder>(text), text);
  EXPECT_EQ(encode(Stage())["moment"].text("lsn"), "0/0");
}

TEST(Jobs, a_missing_or_mistyped_field_is_an_error) {
  const auto error = [](std::string_view text) {
    const std::string message = read_order<BackupOrder>(text);
    return message.substr(message.find(": ") + 2);
  };
  EXPECT_EQ(error(R"({"job":"drill"})"), "xid: missing");
  EXPECT_EQ(error(R"({"job":"drill","xid":"7"})"), "xid: expected an integer in range");
  EXPECT_EQ(error(R"({"job":"catalog","timeline":-1})"), "timeline: expected an integer in range");
  EXPECT_EQ(error(R"({"job":"discard","kept":1})"), "kept: expected true or false");
  EXPECT_EQ(error(R"({"job":"keys","proofs":[1]})"), "proofs: expected a string");
  EXPECT_EQ(error(R"({"job":"mark","folder":"/","word":"0","step":"x"})"), "step: expected a known keyword");
  EXPECT_EQ(error(R"({"job":"create","plan":{"repo":"/r"},"keys":{"s3_key":""}})"), "keys: s3_secret: missing");
  EXPECT_FALSE(decode<RecoveryTarget>(encode(RecoveryTarget()).set("kind", 5)));
  EXPECT_EQ(decode_any_order<BackupOrder>(job_json(R"({"job":"serve"})")).error().code, Errc::denied);
}

TEST(Jobs, unknown_fields_are_ignored) {
  EXPECT_EQ(read_order<BackupOrder>(R"({"job":"flush","later":1})"), R"({"job":"flush"})");
}

TEST(Jobs, a_result_of_release_1_0_0_lacks_later_fields) {
  const auto staged = decode_text<Staged>(
      R"({"warnings":[],"complete":true,"password_digest":"","id":"0a","parameters":null,"history":"1\t0/3000000\t"})");
  ASSERT_TRUE(staged);
  EXPECT_FALSE(staged->has_libraries.has_value());
}

TEST(Jobs, a_span_without_a_gap_has_null) {
  const JsonValue span = encode(ListedSpan());
  EXPECT_TRUE(format_json_value(span, JsonStyle::compact).contains(R"("missing":null)"));
  EXPECT_TRUE(decode<ListedSpan>(span));
}

}  // namespace
}  // namespace pgdba::wire::jobs
