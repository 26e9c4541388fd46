#include "deploy/server/join/token.h"

#include <fmt/format.h>
#include <openssl/crypto.h>

#include "base/text.h"
#include "net/certificates.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

namespace {

constexpr std::string_view kVersion = "pgdba1";

std::string to_hex(std::string_view text) {
  std::string out;
  for (char c : text) out += fmt::format("{:02x}", static_cast<unsigned char>(c));
  return out;
}

std::optional<std::string> from_hex(std::string_view text) {
  const auto digit = [](char c) { return c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1; };
  std::string out;
  for (size_t i = 0; i + 1 < text.size(); i += 2) {
    const int high = digit(text[i]), low = digit(text[i + 1]);
    if (high < 0 || low < 0) return std::nullopt;
    out += static_cast<char>(high * 16 + low);
  }
  return text.size() % 2 == 0 ? std::optional(out) : std::nullopt;
}

int64_t seconds_of(WallTime time) {
  return std::chrono::duration_cast<std::chrono::seconds>(time.time_since_epoch()).count();
}

bool same(std::string_view a, std::string_view b) {
  return a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

}  // namespace

std::string format_token(const Token& token) {
  const std::string where = fmt::format("{} {} {}", token.cluster, token.address, seconds_of(token.ends));
  return fmt::format("{}.{}.{}.{}", kVersion, to_hex(where), token.fingerprint, token.secret.reveal());
}

Result<Token> parse_token(std::string_view text) {
  const auto parts = split(trim(text), '.');
  if (parts.size() != 4 || parts[0] != kVersion || parts[2].size() != 64 || parts[3].size() != 32)
    return fail(Errc::invalid, "incomplete token: a token begins with pgdba1. and has three dots");
  const auto where = from_hex(parts[1]);
  const auto fields = where ? split(*where, ' ') : std::vector<std::string>{};
  const auto ends = fields.size() == 3 ? parse_int(fields[2]) : std::nullopt;
  if (!ends || !from_hex(parts[2])) return fail(Errc::invalid, "the token is damaged: copy the whole line again");
  return Token{fields[0], fields[1], WallTime(std::chrono::seconds(*ends)), parts[2], Secret(parts[3])};
}

std::string format_issued(const std::vector<IssuedToken>& tokens) {
  wire::JsonValue list = wire::JsonValue::list();
  for (const IssuedToken& token : tokens) {
    wire::JsonValue used = wire::JsonValue::list(), one;
    for (const std::string& server : token.used) used.add(server);
    list.add(one.set("hash", token.hash)
                 .set("ends", seconds_of(token.ends))
                 .set("servers", token.servers)
                 .set("used", std::move(used)));
  }
  return wire::format_json_value(list) + "\n";
}

Result<std::vector<IssuedToken>> parse_issued(std::string_view text) {
  auto value = wire::parse_json_value(text);
  if (!value) return std::unexpected(value.error());
  std::vector<IssuedToken> out;
  if (const auto* list = value->as_list()) {
    for (const wire::JsonValue& one : *list) {
      IssuedToken token{one.text("hash"),
                        WallTime(std::chrono::seconds(one.integer("ends"))),
                        static_cast<int>(one.integer("servers", 1)),
                        {}};
      if (const auto* used = one["used"].as_list()) {
        for (const wire::JsonValue& server : *used) token.used.push_back(server.as_text() ? *server.as_text() : "");
      }
      out.push_back(std::move(token));
    }
  }
  return out;
}

std::string token_hash(const Secret& secret, Role role) {
  const std::string hash = net::sha256_hex(secret.reveal());
  return role == Role::data ? hash : fmt::format("{}:{}", role_name(role), hash);
}

Result<void> use_token(std::vector<IssuedToken>& tokens, const Secret& secret, const std::string& name,
                       const std::string& address, WallTime now, Role role) {
  const auto issued_for = [&](Role wanted) {
    const std::string hash = token_hash(secret, wanted);
    return std::ranges::find_if(tokens, [&](const IssuedToken& token) { return same(token.hash, hash); });
  };
  auto found = issued_for(role);
  // A witness controls etcd, so it is trusted like a data server. An application's host must not see such a token.
  if (found == tokens.end() && role == Role::witness) found = issued_for(Role::data);
  if (found == tokens.end()) {
    if (issued_for(Role::site) != tokens.end())
      return fail(Errc::denied, "the token was issued for a second site: use it with pgdba node create --standby-of");
    if (role == Role::site) return fail(Errc::denied, "the token was not issued by this server with --standby");
    for (const Role other : {Role::data, Role::witness, Role::pooler}) {
      if (issued_for(other) != tokens.end())
        return fail(Errc::denied, fmt::format("the token was issued for --role {}, not for --role {}", role_name(other),
                                              role_name(role)));
    }
    return fail(Errc::denied, "the token was not issued by this server");
  }
  if (now >= found->ends) return fail(Errc::denied, "the token expired at " + format_utc(found->ends));
  const std::string server = name + " " + address;
  if (std::ranges::find(found->used, server) != found->used.end()) return {};
  if (static_cast<int>(found->used.size()) >= found->servers)
    return fail(Errc::denied,
                fmt::format("the token has reached its use limit; it was used by {}", join(found->used, ", ")));
  found->used.push_back(server);
  return {};
}

}  // namespace pgdba::deploy
