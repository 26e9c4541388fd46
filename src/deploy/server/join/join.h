// The protocol between a joining server and another server's keeper. It uses TLS with the authority that the token
// identifies.
//
//   GET  /authority   the authority's certificate, which the new server compares with the token's fingerprint
//   POST /requirements  a JoinRequest without a key; 200 with Requirements, or a refusal
//   POST /join        a JoinRequest; 200 with an Admission, or a refusal with its reason
//   POST /renew       a JoinRequest without a secret, by a server that shows its certificate; 200 with a new one for
//   its key
//   GET  /roles       200; shows that the keeper runs
//   POST /pooler/…    see pooler_hosts.h
//   POST /site        see sites/site_offer.h
#pragma once

#include <string>
#include <string_view>

#include "deploy/common/secrets.h"
#include "deploy/server/join/collations.h"
#include "deploy/server/join/token.h"
#include "deploy/server/node_file.h"
#include "deploy/server/service_names.h"
#include "net/certificates.h"
#include "net/loop.h"

namespace pgdba::deploy {

struct JoinRequest {
  Secret secret;  // the token's
  std::string name;
  std::string address;
  std::string public_key;
  int pg_major = 0;
  std::vector<std::string> locales = {};  // that it has; empty: not known
  Role role = Role::data;
  std::string dns_name = {};
  ServiceNames service_names = {};  // only for /renew, whose sender could also change them in etcd
  bool operator==(const JoinRequest&) const = default;
};

// The cluster's properties that a server checks before it joins.
// The beginning of an entry in Requirements::unchecked.
inline constexpr const char* kUncheckedCollations = "collation versions: ";

struct Requirements {
  std::vector<std::string> addresses;  // of the other servers
  std::string etcd_version;            // major.minor; empty: unknown, or the server will not run etcd
  std::vector<Collation> collations;
  std::vector<std::string> unchecked;  // "subject: reason"
  wire::JsonValue settings = {};       // those that decide whether PostgreSQL can start; null: unknown
  wire::JsonValue computed = {};       // the parameters that pgdba sized and may lower
  std::string architecture = {};       // of the data servers; empty for a server without data
};

struct Admission {
  Server self;
  std::vector<Server> servers;
  std::string certificate;
  Secret authority_key;  // empty: enough others have it
  Secrets secrets;
  WallTime now{};  // of the server that answers
  bool retry_transactions = false;
  bool current_reads = false;
  ServiceNames service_names = {};
};

std::string format_request(const JoinRequest& request);
Result<JoinRequest> parse_request(std::string_view text);
std::string format_requirements(const Requirements& requirements);
Result<Requirements> parse_requirements(std::string_view text);
std::string format_admission(const Admission& admission);
Result<Admission> parse_admission(std::string_view text);

// The cluster's version, if this is the refusal of check_major_version(), whose text is the same in all releases.
std::optional<int> required_major_version(const Error& refusal);
Result<void> check_major_version(const NodeFile& node, const JoinRequest& request);

// The name is written to certificates and files. Returns the problem, or nullopt if it is valid.
std::optional<std::string> problem_with_server_name(std::string_view name);

// The authority's certificate, once it is proved to be the token's. denied: it is another one.
Task<Result<std::string>> fetch_authority(net::Loop& loop, Token token, BootTime deadline);
// `ca_file` holds that certificate. denied: refused, with the reason.
Task<Result<Admission>> ask_to_join(net::Loop& loop, Token token, std::string ca_file, JoinRequest request,
                                    BootTime deadline);
Task<Result<Requirements>> fetch_requirements(net::Loop& loop, Token token, std::string ca_file, JoinRequest request,
                                              BootTime deadline);

// A request without a client certificate. denied: the keeper refused it.
Task<Result<wire::JsonValue>> post_to_keeper(net::Loop& loop, std::string address, std::string ca_file,
                                             const char* path, const JoinRequest& request);

// A new certificate for the key of this server, by one that has the authority's key. The present one must still be
// good.
Task<Result<std::string>> ask_to_renew(net::Loop& loop, NodeFile node, std::string address, std::string public_key,
                                       BootTime deadline);

}  // namespace pgdba::deploy
