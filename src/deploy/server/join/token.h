// The join token: "pgdba1.CLUSTER-AND-ADDRESS.FINGERPRINT.SECRET".
//
// The fingerprint authenticates the authority to the new server, and the secret authenticates the new server to the
// issuer. A token expires after an hour and admits a limited number of servers. The issuer stores only a hash of the
// secret.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/secret.h"
#include "base/time.h"
#include "deploy/server/role.h"

namespace pgdba::deploy {

struct Token {
  std::string cluster;
  std::string address;      // of the server that lets others join
  WallTime ends{};          // whole seconds
  std::string fingerprint;  // of the authority's certificate, 64 hexadecimal digits
  Secret secret;
  bool operator==(const Token&) const = default;
};

std::string format_token(const Token& token);  // holds the secret
Result<Token> parse_token(std::string_view text);

struct IssuedToken {
  std::string hash;  // token_hash()
  WallTime ends{};
  int servers = 1;                // so many may join with it
  std::vector<std::string> used;  // "name address" of those that have
  bool operator==(const IssuedToken&) const = default;
};

inline constexpr std::chrono::hours kTokenLives{1};

// The role is a prefix of the hash, so a token is valid for one role only.
std::string token_hash(const Secret& secret, Role role);

std::string format_issued(const std::vector<IssuedToken>& tokens);
Result<std::vector<IssuedToken>> parse_issued(std::string_view text);

// Notes that this server joins with that secret, or refuses with the reason. The same server may come again within the
// hour: its first try may have ended half-way.
Result<void> use_token(std::vector<IssuedToken>& tokens, const Secret& secret, const std::string& name,
                       const std::string& address, WallTime now, Role role = Role::data);

}  // namespace pgdba::deploy
