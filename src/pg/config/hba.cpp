#include "pg/config/hba.h"

#include <fmt/format.h>
#include <netdb.h>

#include <algorithm>
#include <optional>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "pg/config/ident.h"

namespace pgdba::pg {

namespace {

constexpr std::string_view kHbaHeader = "# Written by pgdba. Edits are lost: configure postgresql.pg_hba instead.\n";
constexpr std::string_view kClosed = "# pgdba gate: closed\n";
constexpr std::string_view kOpen = "# pgdba gate: open\n";

struct Token {
  std::string text;
  bool quoted = false;  // keywords lose their meaning in quotes
};
using Field = std::vector<Token>;

// Fields are separated by blanks; a field is a list separated by commas, after which blanks may follow.
std::vector<Field> parse_fields(std::string_view line) {
  std::vector<Field> fields;
  size_t at = 0;
  bool continues = false;
  while (at < line.size()) {
    char c = line[at];
    if (c == ' ' || c == '\t' || c == '\r') {
      ++at;
      continue;
    }
    if (c == '#') break;
    if (c == ',') {
      continues = true;
      ++at;
      continue;
    }
    Token token;
    bool in_quotes = false;
    for (; at < line.size(); ++at) {
      c = line[at];
      if (c == '"') {
        in_quotes = !in_quotes;
        token.quoted = true;
      } else if (!in_quotes && (c == ' ' || c == '\t' || c == '\r' || c == ',' || c == '#')) {
        break;
      } else {
        token.text += c;
      }
    }
    if (continues && !fields.empty()) {
      fields.back().push_back(std::move(token));
    } else {
      fields.push_back({std::move(token)});
    }
    continues = at < line.size() && line[at] == ',';
    if (continues) ++at;
  }
  return fields;
}

bool matches(const Field& field, std::string_view name) {
  return std::ranges::any_of(
      field, [&](const Token& token) { return (!token.quoted && token.text == "all") || token.text == name; });
}

std::string quote_name(std::string_view name) {
  std::string out = "\"";
  for (char c : name) {
    if (c == '"') out += '"';
    out += c;
  }
  return out + "\"";
}

// As PostgreSQL decides whether a mask must follow. Letters do not tell: db1.cafe is a host.
bool is_address(const std::string& text) {
  addrinfo hints{};
  hints.ai_flags = AI_NUMERICHOST;
  addrinfo* found = nullptr;
  if (::getaddrinfo(text.c_str(), nullptr, &hints, &found) != 0) return false;
  ::freeaddrinfo(found);
  return true;
}

// The line with the files that it names (@names in a list, include) by their full path: they lie in the data directory, as
// under any other PostgreSQL, but the file that a server of ours reads does not (Layout::live_hba_conf).
std::string with_full_paths(std::string_view line, const std::string& data_dir) {
  // Quoted by itself, or behind the quote that the name begins with.
  const auto folder = [&](bool quoted) { return fmt::format("\"{}/{}", data_dir, quoted ? "" : "\""); };
  const auto separates = [](char c) { return c == ' ' || c == '\t' || c == ','; };
  const auto relative = [](std::string_view path) { return !path.empty() && !path.starts_with('/') && !path.starts_with("\"/"); };
  const bool includes = line.starts_with("include");
  std::string out;
  bool in_quotes = false;
  int words = 0;
  for (size_t at = 0; at < line.size(); ++at) {
    const char c = line[at];
    if (c == '#' && !in_quotes) return out.append(line.substr(at));
    const bool begins = !in_quotes && !separates(c) && (at == 0 || separates(line[at - 1]));
    if (begins) ++words;
    const bool list = begins && c == '@' && at + 1 < line.size() && !separates(line[at + 1]);
    if (list) out += line[at++];
    if ((list || (begins && includes && words == 2)) && relative(line.substr(at))) {
      const bool quoted = line[at] == '"';
      out += folder(quoted);
      if (quoted) {
        in_quotes = true;
        continue;
      }
    }
    out += line[at];
    if (line[at] == '"') in_quotes = !in_quotes;
  }
  return out;
}

struct Line {
  bool local = false;
  std::string type;
  Field database, user;
  std::string address;  // with a separate mask, if there is one
  std::string method;
  std::string options;
};

std::string quote_if_needed(std::string_view text) {
  return text.find_first_of(" \t,#\"") == std::string_view::npos ? std::string(text) : quote_name(text);
}

// Why PostgreSQL would refuse it, or nothing.
std::string parse_line(std::string_view text, int major, std::optional<Line>& out) {
  std::vector<Field> fields = parse_fields(text);
  if (fields.empty()) return {};
  Line line;
  line.type = fields[0][0].text;
  if (line.type == "include" || line.type == "include_if_exists" || line.type == "include_dir") {
    return pg_has(major, PgFeature::hba_include) ? "" : "include needs PostgreSQL 16";
  }
  constexpr std::string_view types[] = {"local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"};
  if (std::ranges::find(types, line.type) == std::end(types))
    return fmt::format("unknown connection type '{}'", line.type);
  line.local = line.type == "local";
  size_t at = 3;
  if (fields.size() < (line.local ? 4U : 5U)) return "it is incomplete";
  line.database = fields[1];
  line.user = fields[2];
  if (!line.local) {
    line.address = fields[3][0].text;
    at = 4;
    if (is_address(line.address)) {
      if (!is_address(fields[4][0].text)) return fmt::format("'{}' has no mask", line.address);
      line.address += " " + fields[4][0].text;
      at = 5;
    }
  }
  if (at >= fields.size()) return "it has no method";
  line.method = fields[at][0].text;
  constexpr std::string_view methods[] = {"trust",  "reject", "scram-sha-256", "md5",  "password",
                                          "gss",    "sspi",   "ident",         "peer", "ldap",
                                          "radius", "cert",   "pam",           "bsd",  "oauth"};
  if (std::ranges::find(methods, line.method) == std::end(methods))
    return fmt::format("unknown method '{}'", line.method);
  if (line.method == "radius" && pg_has(major, PgFeature::no_radius)) return "PostgreSQL 19 has removed the method radius";
  for (size_t i = at + 1; i < fields.size(); ++i) {
    std::vector<std::string> parts;
    for (const Token& token : fields[i]) parts.push_back(token.text);
    std::string option = join(parts, ",");
    if (option.find('=') == std::string::npos) return fmt::format("'{}' is not of the form name=value", option);
    line.options += " " + quote_if_needed(option);
  }
  out = std::move(line);
  return {};
}

// The method of the operator's first matching line, if that works for us; else the password. Empty: there is none.
std::string configured_method(const Settings& settings, const std::vector<Line>& lines, const std::string& os_user) {
  const Login& login = settings.superuser;
  for (const Line& line : lines) {
    if (!line.local || !matches(line.database, settings.database) || !matches(line.user, login.user)) continue;
    bool by_password = line.method == "scram-sha-256" || line.method == "md5" || line.method == "password";
    bool by_name = line.method == "peer" && (os_user == login.user || !line.options.empty());
    if (line.method == "trust" || (by_password && !login.password.empty()) || by_name)
      return line.method + line.options;
    break;
  }
  return login.password.empty() ? "" : "scram-sha-256";
}

void add_agent_rules(Hba& out, const Settings& settings, const std::vector<Line>& lines, const std::string& os_user, bool shared_socket) {
  const auto add = [&](std::string_view role, std::string_view method) {
    out.text += fmt::format("local all {0} {1}\nlocal replication {0} {1}\n", quote_name(role), method);
  };
  const std::string peer = os_user.empty() ? "peer" : fmt::format("peer map={}", kIdentMap);
  const std::string configured = configured_method(settings, lines, os_user);
  if (configured.empty() || (!os_user.empty() && !shared_socket)) return add(settings.superuser.user, peer);
  add(settings.superuser.user, configured);
  out.needs_agent_role = !os_user.empty() && !configured.starts_with("peer") && !configured.starts_with("trust");
  if (out.needs_agent_role) add(kAgentRole, peer);
}

}  // namespace

Hba render_hba(const Settings& settings, const std::vector<std::string>& lines, bool gate_closed,
               const std::string& os_user, int major, bool shared_socket) {
  Hba out;
  std::vector<Line> parsed;
  std::string configured;
  for (const std::string& line : lines) {
    std::string_view text = trim(line);
    std::optional<Line> one;
    if (text.find('\n') != std::string_view::npos) {
      out.warnings.push_back(fmt::format("pg_hba line '{}' was left out: it contains a line break", text));
      continue;
    }
    if (std::string why = parse_line(text, major, one); !why.empty()) {
      out.warnings.push_back(fmt::format("pg_hba line '{}' was left out: {}", text, why));
      continue;
    }
    if (one) parsed.push_back(*one);
    configured += with_full_paths(text, settings.layout.data_dir) + "\n";
  }
  out.text = std::string(kHbaHeader) + std::string(gate_closed ? kClosed : kOpen);
  out.text += "# the agent itself\n";
  add_agent_rules(out, settings, parsed, os_user, shared_socket);
  if (gate_closed) {
    out.text += "# pg_rewind of the other members\n";
    const std::string& rewind = settings.rewind_login().user;
    for (const Line& line : parsed) {
      if (line.local || !matches(line.database, settings.database) || !matches(line.user, rewind)) continue;
      out.text += fmt::format("{} {} {} {} {}{}\n", line.type, quote_name(settings.database), quote_name(rewind), line.address,
                              line.method, line.options);
    }
    out.text += "# nobody else until this member is known to be right\n";
    out.text += "local all all reject\n";
    out.text += "host all all all reject\n";
  }
  out.text += "# as configured\n" + configured;
  return out;
}

bool is_our_hba(std::string_view text) {
  return text.starts_with(kHbaHeader);
}

bool hba_gate_closed(std::string_view text) {
  return is_our_hba(text) && text.substr(kHbaHeader.size()).starts_with(kClosed);
}

}  // namespace pgdba::pg
