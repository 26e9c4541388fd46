// What editors and web pages make of a settings file. A userlist.txt with a byte-order mark let nobody in, and a
// no-break space made one host name out of a host and a port.
#include "conf/file_text.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "conf/patroni_yaml.h"
#include "conf/pooler_hba.h"
#include "conf/pooler_ident.h"
#include "conf/pooler_ini.h"
#include "conf/userlist.h"

namespace pgdba::conf {

namespace {

constexpr const char* kIni = "[databases]\nshop = host=10.0.0.1 port=5433\n[pgbouncer]\nlisten_port = 7000\n";

std::string utf16(std::string_view ascii, bool big, bool mark) {
  std::string out = mark ? (big ? "\xFE\xFF" : "\xFF\xFE") : "";
  for (char c : ascii) {
    if (big) out += '\0';
    out += c;
    if (!big) out += '\0';
  }
  return out;
}

std::string with(std::string text, std::string_view old_part, std::string_view new_part) {
  return text.replace(text.find(old_part), old_part.size(), new_part);
}

void expect_shop(const std::string& text) {
  const PoolerReading reading = read_pooler_ini("p.ini", text, nullptr);
  ASSERT_TRUE(reading.ok()) << (reading.errors.empty() ? "" : reading.errors[0]);
  ASSERT_EQ(reading.config.databases.size(), 1U);
  EXPECT_EQ(reading.config.databases[0].hosts, std::vector<std::string>{"10.0.0.1"});
  EXPECT_EQ(reading.config.databases[0].port, 5433);
  EXPECT_EQ(reading.config.settings.listen_port, 7000);
}

}  // namespace

TEST(FileText, the_ini_is_read_however_it_was_saved) {
  expect_shop(kIni);
  expect_shop(std::string("\xEF\xBB\xBF") + kIni);
  std::string mac = kIni;
  std::ranges::replace(mac, '\n', '\r');
  expect_shop(mac);
  for (bool big : {false, true}) {
    for (bool mark : {false, true}) expect_shop(utf16(kIni, big, mark));
  }
}

TEST(FileText, a_blank_that_only_looks_like_one_is_one) {
  for (const char* blank : {"\u00A0", "\u202F", "\u3000", "\xA0"}) {
    expect_shop(with(kIni, " port", std::string(blank) + "port"));
    expect_shop(with(kIni, " = 7000", std::string(blank) + "= 7000" + blank));
  }
}

TEST(FileText, what_is_in_quotes_stays) {
  const auto reading =
      read_pooler_ini("p.ini", "[databases]\na = password='x\u00A0y'\n; don't\nb = password=ü\n[pgbouncer]\n", nullptr);
  ASSERT_EQ(reading.config.databases.size(), 2U);
  EXPECT_EQ(reading.config.databases[0].password->reveal(), "x\u00A0y");
  EXPECT_EQ(reading.config.databases[1].password->reveal(), "ü");
  EXPECT_EQ(decode_text(std::string("\xFF\xFE\x3D\xD8\x18\xDE", 6)), "\U0001F618");
}

TEST(FileText, users_can_log_in) {
  const std::string list = "\"app\" \"secret\"\n";
  for (const std::string& text : {"\xEF\xBB\xBF" + list, utf16(list, false, true), "\u00A0" + list}) {
    const Userlist users = parse_userlist("userlist.txt", text);
    EXPECT_EQ(users.errors, std::vector<std::string>{});
    ASSERT_NE(users.find("app"), nullptr);
    EXPECT_EQ(users.find("app")->reveal(), "secret");
  }
}

TEST(FileText, who_may_log_in_from_where_as_well) {
  const FileReader names = [](const std::string&) -> Result<std::string> {
    return "\xEF\xBB\xBF"
           "app\n";
  };
  const Hba hba = parse_hba("hba.conf", "\xEF\xBB\xBFhost all\u00A0@names 10.0.0.0/8 trust\n", names);
  EXPECT_EQ(hba.problems, std::vector<std::string>{});
  ASSERT_EQ(hba.rules.size(), 1U);
  EXPECT_EQ(hba.rules[0].users.names, std::vector<std::string>{"app"});
  EXPECT_EQ(parse_ident("ident.conf", utf16("m a b\n", false, true)).lines.size(), 1U);
}

TEST(FileText, patroni_yml_too) {
  for (const std::string& text : {std::string("\xEF\xBB\xBFttl: 20\n"), utf16("ttl: 20\n", false, true)}) {
    const auto json = yaml_to_json({"patroni.yml", text});
    ASSERT_TRUE(json) << json.error().text;
    EXPECT_EQ(*json, R"({"ttl":20})");
  }
  const auto none = yaml_to_json({"patroni.yml", "ttl:\u00A020\npause: false\n"});
  ASSERT_FALSE(none);
  EXPECT_NE(none.error().text.find("line 1 contains a no-break space"), std::string::npos) << none.error().text;
}

}  // namespace pgdba::conf
