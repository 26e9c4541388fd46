#include "conf/pooler_ldap.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/text.h"
#include "conf/acl_tokens.h"

namespace pgdba::conf {

namespace {

constexpr std::string_view kUser = "$username";

std::unexpected<Error> bad(std::string text) {
  return fail(Errc::invalid, std::move(text));
}

std::vector<std::string> words(std::string_view text) {
  std::vector<std::string> out;
  for (const std::string& word : split(text, ' ')) {
    if (!word.empty()) out.push_back(word);
  }
  return out;
}

std::string_view cut(std::string_view& text, char end) {
  const std::string_view part = text.substr(0, text.find(end));
  text.remove_prefix(std::min(text.size(), part.size() + 1));
  return part;
}

class LdapReader {
 public:
  // Empty: it has been taken.
  std::string take(std::string_view key, const std::string& value) {
    if (key == "ldapserver")
      out_.servers = words(value);
    else if (key == "ldapport")
      return port(value);
    else if (key == "ldapscheme")
      return scheme(value);
    else if (key == "ldaptls")
      out_.start_tls = value == "1";
    else if (key == "ldapprefix")
      named_ = true, out_.prefix = value;
    else if (key == "ldapsuffix")
      named_ = true, out_.suffix = value;
    else if (key == "ldapbasedn")
      out_.search = true, out_.base = value;
    else if (key == "ldapbinddn")
      searching_ = true, out_.bind_name = value;
    else if (key == "ldapbindpasswd")
      searching_ = true, out_.bind_password = Secret(value);
    else if (key == "ldapsearchattribute")
      searching_ = by_attribute_ = true, out_.attribute = value;
    else if (key == "ldapsearchfilter")
      searching_ = true, out_.filter = value;
    else if (key == "ldapurl")
      return url(value);
    else
      return fmt::format("unknown LDAP option \"{}\"", key.substr(0, 40));
    return {};
  }

  Result<LdapOptions> end() {
    if (out_.servers.empty()) return bad("ldap needs ldapserver or ldapurl");
    if (named_ && (searching_ || out_.search))
      return bad("ldapprefix and ldapsuffix cannot be combined with search options, such as ldapbasedn");
    if (!named_ && !out_.search) return bad("ldap needs ldapbasedn, ldapprefix or ldapsuffix");
    if (by_attribute_ && !out_.filter.empty())
      return bad("ldapsearchattribute and ldapsearchfilter are mutually exclusive");
    return std::move(out_);
  }

 private:
  std::string port(std::string_view value) {
    const auto number = parse_int(value);
    if (!number || *number < 1 || *number > 65535) return "ldapport is not a valid port number";
    out_.port = static_cast<uint16_t>(*number);
    return {};
  }

  std::string scheme(std::string_view value) {
    if (value != "ldap" && value != "ldaps") return "ldapscheme must be ldap or ldaps";
    out_.ldaps = value == "ldaps";
    return {};
  }

  // ldap[s]://host[:port]/base[?attribute[?scope[?filter]]]
  std::string url(std::string_view value) {
    const size_t colon = value.find("://");
    if (colon == std::string_view::npos || !scheme(value.substr(0, colon)).empty())
      return "ldapurl must begin with ldap:// or ldaps://";
    value.remove_prefix(colon + 3);
    std::string_view host = cut(value, '/');
    const size_t digits = host.rfind(':');
    if (digits != std::string_view::npos && host.find(']', digits) == std::string_view::npos) {
      if (!port(host.substr(digits + 1)).empty()) return "the port of ldapurl is not a valid port number";
      host = host.substr(0, digits);
    }
    const auto base = percent_decode_strict(cut(value, '?')), attribute = percent_decode_strict(cut(value, '?'));
    const std::string_view scope = cut(value, '?');
    const auto filter = percent_decode_strict(cut(value, '?'));
    if (!base || !attribute || !filter) return "ldapurl has a '%' without two hexadecimal digits";
    if (!host.empty()) out_.servers = {std::string(host)};
    if (!base->empty()) out_.search = true, out_.base = *base;
    if (!attribute->empty())
      searching_ = by_attribute_ = true, out_.attribute = attribute->substr(0, attribute->find(','));
    if (!filter->empty()) searching_ = true, out_.filter = *filter;
    // None given is the base alone by the standard, which finds no user: PostgreSQL searches below it as soon as
    // another option follows.
    if (scope == "base")
      out_.scope = LdapOptions::Scope::base;
    else if (scope == "one")
      out_.scope = LdapOptions::Scope::one;
    else if (!scope.empty() && scope != "sub")
      return "the scope of ldapurl must be base, one or sub";
    return {};
  }

  LdapOptions out_;
  bool named_ = false, searching_ = false, by_attribute_ = false;
};

}  // namespace

Result<LdapOptions> parse_ldap_options(std::span<const AclToken> tokens) {
  LdapReader reader;
  for (size_t at = 0; at < tokens.size(); ++at) {
    if (tokens[at].kind == AclToken::Kind::comma) continue;
    std::string text = tokens[at].text;
    while (at + 1 < tokens.size() && tokens[at + 1].glued && tokens[at + 1].kind != AclToken::Kind::comma)
      text += tokens[++at].text;
    const size_t equals = text.find('=');
    if (equals == std::string::npos) return bad("LDAP options must have the form name=value");
    if (std::string problem = reader.take(text.substr(0, equals), text.substr(equals + 1)); !problem.empty())
      return bad(std::move(problem));
  }
  return reader.end();
}

Result<LdapOptions> parse_ldap_options(std::string_view text) {
  const auto tokens = parse_acl_tokens(text);
  if (!tokens) return bad("unterminated quoted string");
  return parse_ldap_options(*tokens);
}

std::string ldap_uris(const LdapOptions& options) {
  std::string out;
  for (const std::string& server : options.servers) {
    // A server may bring a port of its own.
    const size_t colon = server.rfind(':');
    const bool has_port = colon != std::string::npos && server.find(']', colon) == std::string::npos;
    const int port = options.port != 0 ? options.port : options.ldaps ? 636 : 389;
    out += fmt::format("{}{}://{}{}", out.empty() ? "" : " ", options.ldaps ? "ldaps" : "ldap", server,
                       has_port ? "" : fmt::format(":{}", port));
  }
  return out;
}

Result<std::string> ldap_filter(const LdapOptions& options, std::string_view user) {
  if (user.find_first_of("*()\\/") != std::string_view::npos)
    return bad("the user name contains a character that is not allowed in an LDAP search");
  if (options.filter.empty()) return fmt::format("({}={})", options.attribute, user);
  std::string out;
  std::string_view rest = options.filter;
  for (size_t at = rest.find(kUser); at != std::string_view::npos; at = rest.find(kUser)) {
    out += fmt::format("{}{}", rest.substr(0, at), user);
    rest.remove_prefix(at + kUser.size());
  }
  return out.append(rest);
}

}  // namespace pgdba::conf
