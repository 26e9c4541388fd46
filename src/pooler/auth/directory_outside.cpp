// Passwords that somebody else judges: the system's PAM, or an LDAP server.
#include "net/log.h"
#include "pool/login/client_login.h"
#include "pooler/auth/directory.h"
#include "pooler/auth/ldap.h"
#include "pooler/auth/pam.h"
#include "pooler/workers/log_line.h"

namespace pgdba::pooler {

namespace {

std::string host_of(const conf::IpAddress& address) {
  return address.size == 0 ? "unix" : text_of(address);
}

}  // namespace

ClientDirectory::Judge ClientDirectory::judge_of(const pool::Client& client) const {
  const conf::AuthType type = loaded_->config.settings.auth_type;
  if (type == conf::AuthType::pam) return {.pam = true, .ldap = {}};
  if (type == conf::AuthType::ldap) return {.pam = false, .ldap = ldap_};
  const conf::HbaRule* rule =
      type == conf::AuthType::hba ? rule_for(client, client.login->database, client.user_name) : nullptr;
  if (rule == nullptr) return {};
  return {.pam = rule->method == conf::HbaMethod::pam, .ldap = rule->ldap};
}

void ClientDirectory::check_password(pool::Client& client, const Secret& password) {
  auto verdict =
      std::make_shared<Result<void>>(fail(Errc::cancelled, "neither LDAP nor PAM authentication is configured"));
  std::function<void()> ask = [] {};
  if (const Judge judge = judge_of(client); judge.ldap != nullptr) {
    ask = [verdict, options = judge.ldap, user = client.user_name, password] {
      *verdict = ask_ldap(*options, user, password);
    };
  } else if (judge.pam) {
    ask = [verdict, question = PamQuestion{client.user_name, password, host_of(worker_->peer_of(client))}] {
      *verdict = ask_pam(question);
    };
  }
  // An unknown user is refused as one with a wrong password, after as long a time.
  const bool known = client.login->secret.has_value();
  const std::string refusal = judge_of(client).pam ? "PAM authentication failed" : "LDAP authentication failed";
  worker_->remember(client);
  worker_->help_long(std::move(ask),
                     [this, verdict, id = client.id, user = client.user_name, password, known, refusal] {
                       if (!*verdict)
                         log::warning("pooler", "{}; the login of {} is refused", verdict->error().text, user);
                       if (*verdict && known)
                         worker_->finish_own(nullptr, id, password);
                       else
                         worker_->finish_own(nullptr, id, std::nullopt, refusal, "28P01");
                     });
}

}  // namespace pgdba::pooler
