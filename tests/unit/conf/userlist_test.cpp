#include "conf/userlist.h"

#include <gtest/gtest.h>

#include "base/text.h"

namespace pgdba::conf {
namespace {

std::string users(const Userlist& list) {
  std::string out;
  for (const auto& [name, secret] : list.users) out += name + "=" + secret.reveal() + ";";
  return out;
}

TEST(Userlist, lines) {
  using namespace std::string_literals;
  struct Row {
    std::string name, text, users, errors;
  };
  for (const Row& row : std::vector<Row>{
           {"empty", "", "", ""},
           {"usual", "\"a\" \"b\"\n\"c\" \"d\"\n", "a=b;c=d;", ""},
           {"no blank", "\"a\"\"b\"", "", "broken auth file (u:1): no secret in double quotes follows the name"},
           {"other line ends", "\"a\" \"b\"\r\n\r\n", "a=b;", ""},
           {"blanks in front", "  \t\"a\"   \"b\"", "a=b;", ""},
           {"comment", ";\"a\" \"b\"\n \"c\" \"d\"", "c=d;", ""},
           {"something behind", "\"a\" \"b\" \"c\" ; d", "a=b;", ""},
           {"something between", "\"a\" x \"b\"", "a=b;", ""},
           {"quotes", "\"a\"\"b\" \"\"\"\"", "a\"b=\";", ""},
           {"empty secret", "\"a\" \"\"", "a=;", ""},
           {"backslash", "\"a\" \"b\\\"", "a=b\\;", ""},
           {"the last one counts", "\"a\" \"b\"\n\"a\" \"c\"", "a=c;", ""},
           {"no quotes", "a b", "", "broken auth file (u:1): a line must begin with a name in double quotes"},
           {"hash is no comment", "# a\n\"a\" \"b\"", "a=b;",
            "broken auth file (u:1): a line must begin with a name in double quotes"},
           {"name without an end", "\"a", "", "broken auth file (u:1): the name has no closing quote"},
           {"no secret", "\"a\"", "", "broken auth file (u:1): no secret in double quotes follows the name"},
           {"secret without an end", "\"a\" \"hunter2\n\"c\" \"d\"", "c=d;",
            "broken auth file (u:1): the secret has no closing quote"},
           {"zero byte", "\"a\" \"b\0c\""s, "", "broken auth file (u:1): the line contains a zero byte"},
           {"longest name", "\"" + std::string(127, 'x') + "\" \"b\"", std::string(127, 'x') + "=b;", ""},
           {"name too long", "\"" + std::string(128, 'x') + "\" \"b\"", "",
            "broken auth file (u:1): the name is too long"},
           {"secret too long", "\"a\" \"" + std::string(65536, 'x') + "\"", "",
            "broken auth file (u:1): the secret is too long"},
       }) {
    auto list = parse_userlist("u", row.text);
    EXPECT_EQ(users(list), row.users) << row.name;
    EXPECT_EQ(join(list.errors, "\n"), row.errors) << row.name;
  }
}

TEST(Userlist, find) {
  auto list = parse_userlist("u", "\"a\" \"b\"");
  ASSERT_NE(list.find("a"), nullptr);
  EXPECT_EQ(list.find("a")->reveal(), "b");
  EXPECT_EQ(list.find("A"), nullptr);
}

TEST(Userlist, a_flood_of_mistakes_ends) {
  std::string text;
  for (int i = 0; i < 100000; ++i) text += "x\n";
  EXPECT_EQ(parse_userlist("u", text).errors.size(), 100u);
}

}  // namespace
}  // namespace pgdba::conf
