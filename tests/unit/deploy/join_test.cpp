#include "deploy/server/join/join.h"

#include <gtest/gtest.h>

#include <thread>

#include "deploy/server/addresses.h"
#include "deploy/server/etcd/etcd_members.h"
#include "deploy/server/join/token.h"
#include "net/certificates.h"

namespace pgdba::deploy {
namespace {

const WallTime kNow{std::chrono::seconds(1'800'000'000)};

TEST(Token, IsReadAsItWasWritten) {
  const Token token{"prod", "10.0.0.1", kNow, std::string(64, 'a'), Secret(std::string(32, 'S'))};
  const auto read = parse_token(format_token(token) + "\n");
  ASSERT_TRUE(read) << read.error().text;
  EXPECT_EQ(*read, token);
}

TEST(Token, ADamagedOneIsNone) {
  const std::string good = format_token({"prod", "10.0.0.1", kNow, std::string(64, 'a'), Secret(std::string(32, 'S'))});
  for (const std::string& bad : {std::string(), std::string("pgdba1"), good.substr(1), good.substr(0, good.size() - 1),
                                 good + "x", "pgdba1.zz" + good.substr(9)})
    EXPECT_FALSE(parse_token(bad)) << bad;
}

TEST(Token, LetsInAsManyAsItSays) {
  std::vector<IssuedToken> tokens = {{net::sha256_hex("right"), kNow + 1h, 2, {}}};
  EXPECT_FALSE(use_token(tokens, Secret("wrong"), "db2", "10.0.0.2", kNow));
  EXPECT_TRUE(use_token(tokens, Secret("right"), "db2", "10.0.0.2", kNow));
  EXPECT_TRUE(use_token(tokens, Secret("right"), "db2", "10.0.0.2", kNow)) << "its first try may have ended half-way";
  EXPECT_TRUE(use_token(tokens, Secret("right"), "db3", "10.0.0.3", kNow));
  const auto fourth = use_token(tokens, Secret("right"), "db4", "10.0.0.4", kNow);
  ASSERT_FALSE(fourth);
  EXPECT_EQ(fourth.error().text, "the token has reached its use limit; it was used by db2 10.0.0.2, db3 10.0.0.3");
  const auto late = use_token(tokens, Secret("right"), "db2", "10.0.0.2", kNow + 1h);
  ASSERT_FALSE(late);
  EXPECT_NE(late.error().text.find("expired at"), std::string::npos);
  EXPECT_EQ(*parse_issued(format_issued(tokens)), tokens);
}

TEST(Certificates, TheAuthoritySignsForAYear) {
  const auto authority = net::make_authority("prod");
  const auto pair = net::make_key_pair();
  ASSERT_TRUE(authority && pair);
  const auto certificate = net::sign_server(*authority, pair->public_key, "db1", "10.0.0.1");
  ASSERT_TRUE(certificate) << certificate.error().text;
  const auto days = [](const std::string& text) {
    return std::chrono::duration<double, std::ratio<86400>>(*net::certificate_ends(text) -
                                                            std::chrono::system_clock::now())
        .count();
  };
  EXPECT_NEAR(days(*certificate), net::kServerDays, 1);
  EXPECT_NEAR(days(authority->certificate), net::kAuthorityDays, 1);
  EXPECT_EQ(net::fingerprint(authority->certificate)->size(), 64U);
  EXPECT_NE(*net::fingerprint(authority->certificate), *net::fingerprint(*certificate));
  EXPECT_FALSE(net::sign_server(*authority, "no key", "db1", "10.0.0.1"));
}

TEST(Certificates, AreRenewedForTheSameKeyInTheLastThirdOfTheirLife) {
  const auto authority = net::make_authority("prod");
  const auto pair = net::make_key_pair();
  ASSERT_TRUE(authority && pair);
  const auto certificate = net::sign_server(*authority, pair->public_key, "db1", "10.0.0.1");
  ASSERT_TRUE(certificate);
  EXPECT_EQ(*net::public_key_of(*certificate), pair->public_key);
  const WallTime ends = *net::certificate_ends(*certificate);
  constexpr std::chrono::hours day{24};
  EXPECT_FALSE(net::is_due(*certificate, ends - 130 * day));
  EXPECT_TRUE(net::is_due(*certificate, ends - 120 * day));
  EXPECT_TRUE(net::is_due(*certificate, ends + 1s));
  EXPECT_TRUE(net::is_due("no certificate", ends));
}

// A server that took another authority's certificate for the renewed one would let its servers in.
TEST(Certificates, OnlyTheSameAuthoritySucceedsItself) {
  const auto before = net::make_authority("prod"), other = net::make_authority("prod");
  ASSERT_TRUE(before && other);
  std::this_thread::sleep_for(1100ms);  // a certificate ends at a whole second
  const auto after = net::renew_authority(*before);
  ASSERT_TRUE(after) << after.error().text;
  EXPECT_TRUE(net::succeeds(after->certificate, before->certificate));
  EXPECT_FALSE(net::succeeds(before->certificate, after->certificate)) << "it ends earlier";
  EXPECT_FALSE(net::succeeds(net::renew_authority(*other)->certificate, before->certificate));
  EXPECT_FALSE(net::succeeds("", before->certificate));
  EXPECT_FALSE(net::renew_authority(
      {before->key, *net::sign_server(*before, net::make_key_pair()->public_key, "db1", "10.0.0.1")}))
      << "a server is no authority";
}

// Names and addresses are written into certificates and files, where a comma would begin another one.
TEST(Join, NamesAndAddressesAreWhatTheySay) {
  EXPECT_FALSE(problem_with_server_name("db-1"));
  for (const char* bad : {"", "-", "DB1", "db1,IP:10.0.0.9", "db1.example", "db 1", "db1\n"})
    EXPECT_TRUE(problem_with_server_name(bad)) << bad;
  EXPECT_FALSE(problem_with_address("10.0.0.1"));
  for (const char* bad : {"", "127.0.0.1", "0.0.0.0", "db1", "10.0.0.1,DNS:db9", "10.0.0"})
    EXPECT_TRUE(problem_with_address(bad)) << bad;
}

TEST(Addresses, AnIpv6AddressHasOneSpelling) {
  EXPECT_EQ(canonical_address("[FD00:0:0::01]"), "fd00::1");
  EXPECT_EQ(canonical_address("db1"), "db1");
  EXPECT_FALSE(problem_with_address("fd00::1"));
  for (const char* bad : {"FD00::1", "[fd00::1]", "::", "::1", "fe80::1", "fd00::1%eth0", "::ffff:10.0.0.1"})
    EXPECT_TRUE(problem_with_address(bad)) << bad;
}

EtcdMember member(uint64_t id, bool learner) {
  return {id, "", {"https://10.0.0." + std::to_string(id) + ":2380"}, {}, learner};
}

TEST(EtcdMembers, VotersAreOdd) {
  using Kind = EtcdStep::Kind;
  const auto of = [](uint64_t id) { return "https://10.0.0." + std::to_string(id) + ":2380"; };
  // The second stays a learner; the third brings both in, one at a time.
  EXPECT_EQ(next_step({member(1, false)}, of(2)), (EtcdStep{Kind::add_me, 0}));
  EXPECT_EQ(next_step({member(1, false), member(2, true)}, of(2)), EtcdStep{});
  EXPECT_EQ(next_step({member(1, false), member(2, true)}, of(3)), (EtcdStep{Kind::promote_other, 2}));
  EXPECT_EQ(next_step({member(1, false), member(2, false)}, of(3)), (EtcdStep{Kind::add_me, 0}));
  EXPECT_EQ(next_step({member(1, false), member(2, false), member(3, true)}, of(3)), (EtcdStep{Kind::promote_me, 3}));
  EXPECT_EQ(next_step({member(1, false), member(2, false), member(3, false)}, of(3)), EtcdStep{});
  EXPECT_EQ(next_step({member(1, false), member(2, false), member(3, false)}, of(4)), (EtcdStep{Kind::add_me, 0}));
  EXPECT_EQ(next_step({member(1, false), member(2, false), member(3, false), member(4, true)}, of(4)), EtcdStep{});
}

}  // namespace
}  // namespace pgdba::deploy
