#include "deploy/server/dns_names.h"

#include <gtest/gtest.h>

#include "deploy/connections.h"
#include "deploy/server/addresses.h"
#include "deploy/server/host_certificate.h"
#include "deploy/server/service_names.h"

namespace pgdba::deploy {
namespace {

Server named_server(Role role = Role::data) {
  return {"db1", "10.0.0.1", true, false, "", role, "db1.example.com"};
}

TEST(DnsNames, OnlyHostNamesAreAccepted) {
  EXPECT_EQ(canonical_dns_name("DB.Example.com."), "db.example.com");
  for (const char* good : {"db", "db-1.example.com", "1.example.com"})
    EXPECT_FALSE(problem_with_dns_name(good)) << good;
  for (const char* bad :
       {"", "a..b", "-a.b", "a-.b", "*.b", "a,IP:10.0.0.9", "a b", "a:5432", "10.0.0.1", "10.0.0", "0xa", "fd00::1"})
    EXPECT_TRUE(problem_with_dns_name(bad)) << bad;
  EXPECT_TRUE(problem_with_dns_name(std::string(64, 'a') + ".com"));
}

TEST(DnsNames, ANameSelectsOneAddressOfThisMachine) {
  const auto select = [](std::vector<std::string> resolved, const std::string& peer = "") {
    return address_for_name("db1", std::move(resolved), {"10.0.0.1", "10.0.1.1", "fd00::1"}, peer).value_or("refused");
  };
  EXPECT_EQ(select({"127.0.1.1", "fd00::1", "10.0.1.1"}), "10.0.1.1");
  EXPECT_EQ(select({"10.0.0.1", "fd00::1"}, "fd00::2"), "fd00::1");
  EXPECT_EQ(select({"127.0.1.1", "fd00::1"}), "fd00::1");
  EXPECT_EQ(select({"127.0.1.1"}), "refused");
  EXPECT_EQ(select({"10.0.0.2"}), "refused");
  EXPECT_EQ(select({"10.0.0.1", "10.0.0.2"}), "refused");
  EXPECT_EQ(select({"10.0.0.1"}, "fd00::2"), "refused");
}

TEST(DnsNames, TwoHostsCannotShareAName) {
  const auto unique = [](const char* name, const char* dns_name) {
    return check_dns_name_is_unique({name, "10.0.0.2", true, false, "", Role::data, dns_name}, {named_server()})
        .has_value();
  };
  EXPECT_TRUE(unique("db2", ""));
  EXPECT_TRUE(unique("db2", "db2"));
  EXPECT_TRUE(unique("db1", "db1.example.com"));
  EXPECT_FALSE(unique("db2", "db1.example.com"));
  EXPECT_FALSE(unique("db2", "db1"));
}

TEST(DnsNames, AServerWithoutOneIsStoredAsBefore) {
  Server server = named_server();
  EXPECT_EQ(*parse_server(format_server(server)), server);
  server.dns_name.clear();
  EXPECT_FALSE(format_server(server).contains("dns_name"));
}

TEST(DnsNames, UrlsWithANameVerifyIt) {
  Connections connections;
  for (const char* address : {"10.0.0.1", "10.0.0.2"}) {
    net::PgTarget& member = connections.members.emplace_back();
    member.host = address;
    member.sslmode = "verify-ca";
    member.sslrootcert = "ca.crt";
  }
  EXPECT_TRUE(connections.urls().libpq.contains("sslmode=verify-ca"));
  connections.dns_names = {{"10.0.0.2", "db2.example.com"}};
  EXPECT_TRUE(connections.urls().libpq.contains("@10.0.0.1:5432,db2.example.com:5432/"));
  EXPECT_TRUE(connections.urls().libpq.contains("sslmode=verify-full"));
}

TEST(HostCertificate, HasExactlyTheNamesOfItsRole) {
  const auto authority = net::make_authority("prod");
  const auto pair = net::make_key_pair();
  ASSERT_TRUE(authority && pair);
  using Names = std::set<std::string>;
  const auto sign = [&](Role role, const Names& names) {
    return sign_host(*authority, pair->public_key, named_server(role), names);
  };
  const std::string certificate = sign(Role::pooler, {"db.example.com"}).value_or("");
  EXPECT_EQ(net::dns_names_of(certificate), (Names{"db.example.com", "db1", "db1.example.com", "localhost"}));
  EXPECT_TRUE(check_certificate_names(certificate, named_server(), {"db.example.com"}));
  EXPECT_FALSE(check_certificate_names(certificate, named_server(), {}));
  EXPECT_FALSE(check_certificate_names(certificate, named_server(), {"db.example.com", "ro.example.com"}));
  EXPECT_EQ(sign(Role::witness, {"db.example.com"}).and_then(net::dns_names_of),
            (Names{"db1", "db1.example.com", "localhost"}));
  EXPECT_FALSE(sign(Role::data, {"a,IP:10.0.0.9"}));
}

TEST(ServiceNameList, EveryChangeHasAHigherVersion) {
  const WallTime now{std::chrono::seconds(1'800'000'000)};
  const ServiceNames first = ServiceNames().changed_to({"db.example.com"}, now);
  EXPECT_EQ(service_names_of(json_of(first)), first);
  EXPECT_GT(first.changed_to({}, now - 1h).version, first.version) << "the clock was set back";
  EXPECT_GT(ServiceNames().changed_to({}, now + 1s).version, first.version) << "etcd lost the first list";
  EXPECT_EQ(service_names_of({}), ServiceNames());
}

}  // namespace
}  // namespace pgdba::deploy
