#include "conf/access_rules.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "conf/acl_tokens.h"

namespace pgdba::conf {

namespace {

constexpr size_t kMaxRuleToken = 63;

// Spellings that the pooler's parser accepts, but that PostgreSQL rejects or reads differently.
std::string rule_spelling_problem(std::string_view line) {
  if (std::ranges::any_of(line, [](unsigned char c) { return c == '\\' || (c < ' ' && c != '\t'); }))
    return "backslashes and control characters are not supported";
  const auto tokens = parse_acl_tokens(line);
  if (line.starts_with('{')) return "a rule must be a string; in YAML, remove or quote the colon";
  if (!tokens) return "unterminated quoted string";
  if (!tokens->empty() && !tokens->front().is("local") && !tokens->front().text.starts_with("host"))
    return "the type must be local, host, hostssl or hostnossl";
  bool after_comma = false;
  for (const AclToken& token : *tokens) {
    const bool comma = token.kind == AclToken::Kind::comma;
    if (comma && !token.glued) return "a space must not precede a comma";
    if (!comma && token.glued && !after_comma) return "quotes must enclose a whole name";
    if (token.text.empty() || token.text.size() > kMaxRuleToken) return "a name is empty or too long";
    if (token.text.starts_with('/')) return "regular expressions are not supported";
    if (token.kind == AclToken::Kind::word && token.text.starts_with('@')) return "@file lists are not supported";
    after_comma = comma;
  }
  return {};
}

std::string parsed_rule_problem(const Hba& parsed) {
  if (!parsed.problems.empty()) {
    const std::string& text = parsed.problems.front();  // "hba: REASON (PLACE)"
    const size_t begin = text.find(' ') + 1;
    return text.substr(begin, text.rfind(" (") - begin);
  }
  for (const HbaRule& rule : parsed.rules) {
    if (rule.method == HbaMethod::cert || rule.method == HbaMethod::pam || rule.method == HbaMethod::ldap)
      return "the pooler could not log in to PostgreSQL with this method";
    if (rule.method == HbaMethod::peer && rule.type != HbaRule::Type::local) return "peer requires the type local";
  }
  return {};
}

bool names_may_overlap(const HbaNames& a, const HbaNames& b) {
  const auto matches_any = [](const HbaNames& x, const HbaNames& y) {
    return (x.all || x.same_user) && (y.all || y.same_user || !y.names.empty());
  };
  return matches_any(a, b) || matches_any(b, a) || (a.replication && b.replication) ||
         std::ranges::find_first_of(a.names, b.names) != a.names.end();
}

// Whether `later` can admit, from another address or connection type, a role and database that `reject` matches.
bool admits_despite(const HbaRule& later, const HbaRule& reject) {
  if (later.type == HbaRule::Type::local || later.method == HbaMethod::reject) return false;
  if (!names_may_overlap(later.databases, reject.databases) || !names_may_overlap(later.users, reject.users))
    return false;
  if (reject.type != HbaRule::Type::host && reject.type != later.type) return true;
  if (reject.any_address) return false;
  const IpRange longer_masks{reject.range.mask, reject.range.mask};
  return later.any_address || !reject.range.contains(later.range.base) || !longer_masks.contains(later.range.mask);
}

std::string format_rule_names(const HbaNames& names) {
  std::vector<std::string> out;
  if (names.all) out.emplace_back("all");
  if (names.same_user) out.emplace_back("sameuser");
  if (names.replication) out.emplace_back("replication");
  for (const std::string& name : names.names) out.push_back(fmt::format("\"{}\"", join(split(name, '"'), "\"\"")));
  return join(out, ",");
}

}  // namespace

AccessRules parse_access_rules(const std::vector<std::string>& lines) {
  AccessRules out;
  for (const std::string& line : lines) {
    Hba parsed = parse_hba("", line, {});
    std::string problem = rule_spelling_problem(line);
    if (problem.empty()) problem = parsed_rule_problem(parsed);
    if (!problem.empty()) {
      out.problem = fmt::format("postgresql.pg_hba: rule {} is invalid: {}", &line - lines.data() + 1, problem);
      break;
    }
    if (parsed.rules.empty()) continue;
    out.hba.rules.push_back(std::move(parsed.rules.front()));
    out.lines.push_back(line);
  }
  return out;
}

std::vector<std::string> rules_for_pooler(const Hba& hba, std::string_view type, const std::string& address) {
  const IpAddress ip = parse_ip(address.substr(0, address.find('/'))).value_or(IpAddress());
  std::vector<std::string> out;
  bool omitted_reject = false;
  for (auto rule = hba.rules.begin(); rule != hba.rules.end(); ++rule) {
    if (rule->type == HbaRule::Type::local) continue;
    std::string_view method = rule->method == HbaMethod::md5 ? "md5" : "scram-sha-256";
    if (rule->method == HbaMethod::reject) {
      if (std::any_of(rule + 1, hba.rules.end(), [&](const HbaRule& later) { return admits_despite(later, *rule); })) {
        omitted_reject = true;
        continue;
      }
      method = "reject";
    }
    // The pooler's address is trusted only if the rules themselves trust it.
    const bool matches_pooler = rule->type == HbaRule::Type::host && (rule->any_address || rule->range.contains(ip));
    if (rule->method == HbaMethod::trust && matches_pooler && !omitted_reject) method = "trust";
    out.push_back(fmt::format("{} {} {} {} {}", type, format_rule_names(rule->databases),
                              format_rule_names(rule->users), address, method));
  }
  return out;
}

std::string ident_syntax_problem(const std::vector<std::string>& lines) {
  for (const std::string& line : lines) {
    const auto tokens = parse_acl_tokens(line);
    if (tokens && (tokens->empty() || tokens->front().text.starts_with("include"))) continue;
    if (!tokens || tokens->size() < 3 || std::ranges::count(*tokens, AclToken::Kind::comma, &AclToken::kind) > 0)
      return fmt::format("postgresql.pg_ident: expected a map name, a system user and a role in '{}'", line);
  }
  return {};
}

}  // namespace pgdba::conf
