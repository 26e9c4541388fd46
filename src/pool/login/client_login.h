// Takes a client from its first packet to its pool: encryption, the startup packet, and authentication.
//
// Invariant: an error about the user, the password or the database is reported only after the whole exchange, and the
// exchange of an unknown user looks like that of a known user with a wrong password.
#pragma once

#include "pool/login/admission.h"
#include "pool/pools/registry.h"
#include "wire/pg_startup.h"
#include "wire/scram_server.h"

namespace pgdba::pool {

enum class LoginStage : uint8_t {
  first_packet,
  handshake,   // TLS, which the host performs
  secret,      // waits for auth_query
  password,    // waits for the client
  sasl_first,
  deriving,    // waits for slow hashing
  sasl_last,
  cancelling,  // not a login: a cancel request is in progress
};

inline constexpr std::string_view kCancelDelivered = "successfully sent cancel request";

inline constexpr std::string_view kUseAnotherPooler = "this pooler cannot reach the primary: connect to another pooler";
inline constexpr CloseReason kLoginRefused{.sqlstate = "57P03", .text = kUseAnotherPooler};

struct ClientLogin {
  LoginStage stage = LoginStage::first_packet;
  bool tls_asked = false, gss_asked = false;
  std::string database;
  std::vector<wire::StartupParameter> parameters;
  std::string refused_parameter;  // an error that is reported after authentication
  std::string untracked;          // the same, if session tracking is off
  std::string untracked_value;    // for the log only
  Method method = Method::none;
  std::optional<Secret> secret;   // none: the user is not known
  bool proved = false;
  std::string salt;               // md5
  std::string password;           // clear text that is being hashed
  std::optional<wire::ScramVerifier> verifier;
  std::optional<wire::ScramServer> scram;
  std::string sasl_mechanism, sasl_first;
  std::string answer;             // the last messages of the authentication, which are sent together with ReadyForQuery if possible
  uint64_t cancels = 0;           // the server's ID; 0: a peer handles the request
  bool cancel_sent = false;       // false: it waits for another request to the same server. After the close: it was delivered
  std::optional<wire::CancelKey> cancel_key;  // of a cancel request, until CancelRequests takes it
  bool queried = false;           // auth_query has been run for the user
};

class ClientAuthenticator : Component<Admission, Registry> {
 public:
  using Component::Component;
  Client& accept(void* socket);
  bool drop_oldest_login();  // to make room; false: no client is logging in
  Client& open_own(Pool& pool);  // a client of the pooler itself, without a socket or a login
  size_t input(Client& client, std::string_view in);
  // After the startup packet (primary_refusal.h). True: the client is being closed.
  bool refuses_unreachable(Client& client);
  // The TLS handshake is complete.
  void tls_ready(Client& client);
  void secret_found(Client& client, std::optional<Secret> secret);
  void derived(Client& client, const Result<wire::ScramKeys>& keys);

 private:
  bool first_packet(Client& client, const wire::FirstPacket& packet, size_t more);
  bool begin_login(Client& client);
  bool request_password(Client& client);
  void on_password_message(Client& client, std::string_view body);
  void derive(Client& client, std::string_view password);
  [[nodiscard]] bool password_matches(const Client& client, std::string_view password, const wire::ScramKeys& keys) const;
  void begin_with_keys(Client& client, const wire::ScramKeys& keys);
  void begin_scram(Client& client, bool may_succeed);
  void wrong_password(Client& client, std::string_view detail);
  void authenticated(Client& client);
  bool read_startup(Client& client, const wire::FirstPacket& packet);

  ClientQueue logins_;  // clients that have not authenticated, oldest first
};

}  // namespace pgdba::pool
