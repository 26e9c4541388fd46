// The options of ldap, as PostgreSQL's pg_hba.conf has them.
#include "conf/pooler_ldap.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

namespace pgdba::conf {
namespace {

// What is asked, and where; or the error.
std::string read_ldap(const std::string& text) {
  auto options = parse_ldap_options(text);
  if (!options) return options.error().text;
  std::string out = ldap_uris(*options) + (options->start_tls ? " tls" : "");
  if (!options->search) return out + fmt::format(" {}NAME{}", options->prefix, options->suffix);
  return out + fmt::format(" {} {} {} as {}:{}", options->base, *ldap_filter(*options, "NAME"),
                           static_cast<int>(options->scope), options->bind_name, options->bind_password.reveal());
}

TEST(PoolerLdap, options) {
  struct Row {
    const char* text;
    const char* means;
  };
  for (const Row& row : std::initializer_list<Row>{
           {"ldapserver=a ldapprefix=\"cn=\" ldapsuffix=\", dc=x\"", "ldap://a:389 cn=NAME, dc=x"},
           {"ldapserver=a ldapprefix=cn= ldapsuffix=\"\"", "ldap://a:389 cn=NAME"},
           {"ldapserver=\"a b:7 [::1]\" ldapport=9 ldaptls=1 ldapsuffix=@x",
            "ldap://a:9 ldap://b:7 ldap://[::1]:9 tls NAME@x"},
           {"ldapserver=a ldapscheme=ldaps, ldapsuffix=@x", "ldaps://a:636 NAME@x"},
           {"ldapserver=a ldapbasedn=\"dc=x,dc=y\"", "ldap://a:389 dc=x,dc=y (uid=NAME) 2 as :"},
           {"ldapserver=a \"ldapbasedn=dc=x\" ldapbinddn=\"cn=me\" ldapbindpasswd=pw ldapsearchattribute=mail",
            "ldap://a:389 dc=x (mail=NAME) 2 as cn=me:pw"},
           {"ldapserver=a ldapbasedn=x ldapsearchfilter=\"(|(a=$username)(b=$username))\"",
            "ldap://a:389 x (|(a=NAME)(b=NAME)) 2 as :"},
           {"ldapurl=\"ldap://127.0.0.1:12345/dc=example,dc=net?uid?sub\"",
            "ldap://127.0.0.1:12345 dc=example,dc=net (uid=NAME) 2 as :"},
           {"ldapurl=\"ldaps://[::1]/dc=x%20y?mail,uid?one\"", "ldaps://[::1]:636 dc=x y (mail=NAME) 1 as :"},
           {"ldapurl=\"ldap://a/x??base?(u=$username)\"", "ldap://a:389 x (u=NAME) 0 as :"},
           {"ldapurl=ldap://a:1 ldapbasedn=x", "ldap://a:1 x (uid=NAME) 2 as :"},
           {"", "ldap needs ldapserver or ldapurl"},
           {"ldapserver=a", "ldap needs ldapbasedn, ldapprefix or ldapsuffix"},
           {"ldapbasedn=x", "ldap needs ldapserver or ldapurl"},
           {"ldapserver=a ldapprefix=x ldapbasedn=y",
            "ldapprefix and ldapsuffix cannot be combined with search options, such as ldapbasedn"},
           {"ldapserver=a ldapbasedn=y ldapsearchattribute=a ldapsearchfilter=b",
            "ldapsearchattribute and ldapsearchfilter are mutually exclusive"},
           {"ldapserver=a ldapbasedn=dc=x,dc=y", "unknown LDAP option \"dc\""},
           {"ldapserver", "LDAP options must have the form name=value"},
           {"ldapport=0", "ldapport is not a valid port number"},
           {"ldapscheme=http", "ldapscheme must be ldap or ldaps"},
           {"ldapurl=a", "ldapurl must begin with ldap:// or ldaps://"},
           {"ldapurl=ldap://a:x/", "the port of ldapurl is not a valid port number"},
           {"ldapurl=ldap://a/%2", "ldapurl has a '%' without two hexadecimal digits"},
           {"ldapurl=ldap://a/x??all", "the scope of ldapurl must be base, one or sub"},
           {"ldapserver=\"a", "unterminated quoted string"},
       }) {
    EXPECT_EQ(read_ldap(row.text), row.means) << row.text;
  }
}

TEST(PoolerLdap, a_name_cannot_become_a_filter) {
  LdapOptions options;
  for (const char* name : {"*", "a)(uid=b", "a(", "a\\2a", "a/b"}) EXPECT_FALSE(ldap_filter(options, name)) << name;
  EXPECT_EQ(*ldap_filter(options, "Jos\xc3\xa9 $username"), "(uid=Jos\xc3\xa9 $username)");
}

}  // namespace
}  // namespace pgdba::conf
