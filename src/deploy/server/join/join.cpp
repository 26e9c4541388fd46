#include "deploy/server/join/join.h"

#include <fmt/format.h>

#include "base/text.h"
#include "net/http_client.h"
#include "os/packages.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

namespace {

using wire::JsonValue;

struct NamedSecret {
  const char* name;
  Secret Secrets::* field;
};
constexpr NamedSecret kSecrets[] = {{"superuser", &Secrets::superuser},
                                    {"replication", &Secrets::replication},
                                    {"rewind", &Secrets::rewind},
                                    {"rest", &Secrets::rest},
                                    {"pooler", &Secrets::pooler}};

bool role_needs(Role role, const NamedSecret& secret) {
  return role == Role::data || (role == Role::pooler && secret.field == &Secrets::pooler);
}

Task<Result<net::Response>> exchange(net::Loop& loop, std::string address, net::TlsClientOptions tls,
                                     net::Request request, BootTime deadline) {
  auto context = net::TlsContext::client(tls);
  if (!context) co_return std::unexpected(context.error());
  auto url = net::parse_url(https(address, kJoinPort));
  if (!url) co_return std::unexpected(url.error());
  net::HttpConnection connection(loop, *url, *context);
  if (auto open = co_await connection.connect(deadline); !open) co_return std::unexpected(open.error());
  co_return co_await connection.request(std::move(request), deadline);
}

net::Request post(const char* target, const JoinRequest& request) {
  net::Request out;
  out.method = "POST";
  out.target = target;
  out.headers = {{"Content-Type", "application/json"}};
  out.body = format_request(request);
  return out;
}

std::unexpected<Error> refusal(const std::string& address, const net::Response& answer) {
  auto said = wire::parse_json_value(answer.body);
  return fail(Errc::denied, fmt::format("{} rejected the request: {}", address,
                                        said ? said->text("error", answer.body) : answer.body));
}

}  // namespace

Result<Requirements> parse_requirements(std::string_view text) {
  const auto value = wire::parse_json_value(text);
  if (!value) return std::unexpected(value.error());
  Requirements out{split(value->text("addresses"), ' '), value->text("etcd_version"), {}, {}};
  out.settings = (*value)["settings"];
  out.computed = (*value)["computed"];
  out.architecture = value->text("architecture");
  if (const auto* list = (*value)["collations"].as_list()) {
    for (const JsonValue& one : *list)
      out.collations.push_back({one.boolean("icu"), one.text("locale"), one.text("version")});
  }
  if (const auto* list = (*value)["unchecked"].as_list()) {
    for (const JsonValue& one : *list) {
      if (const std::string* reason = one.as_text()) out.unchecked.push_back(*reason);
    }
  }
  return out;
}

std::string format_request(const JoinRequest& request) {
  JsonValue out;
  out.set("secret", request.secret.reveal()).set("name", request.name).set("address", request.address);
  if (request.role != Role::data) out.set("role", role_name(request.role));
  if (!request.dns_name.empty()) out.set("dns_name", request.dns_name);
  if (request.service_names.version != 0) out.set("service_names", json_of(request.service_names));
  if (!request.locales.empty()) out.set("locales", join(request.locales, " "));
  return wire::format_json_value(out.set("public_key", request.public_key).set("pg_major", request.pg_major),
                                 JsonStyle::compact);
}

Result<JoinRequest> parse_request(std::string_view text) {
  auto value = wire::parse_json_value(text);
  if (!value) return std::unexpected(value.error());
  const std::string locales = value->text("locales");
  const auto role = parse_role(value->text("role", "data"));
  if (!role) return fail(Errc::invalid, "unknown role");
  return JoinRequest{Secret(value->text("secret")),
                     value->text("name"),
                     value->text("address"),
                     value->text("public_key"),
                     static_cast<int>(value->integer("pg_major")),
                     locales.empty() ? std::vector<std::string>{} : split(locales, ' '),
                     *role,
                     value->text("dns_name"),
                     service_names_of((*value)["service_names"])};
}

std::string format_requirements(const Requirements& requirements) {
  JsonValue out, collations = JsonValue::list(), unchecked = JsonValue::list();
  for (const Collation& one : requirements.collations)
    collations.add(JsonValue().set("icu", one.icu).set("locale", one.locale).set("version", one.version));
  for (const std::string& text : requirements.unchecked) unchecked.add(text);
  out.set("addresses", join(requirements.addresses, " ")).set("etcd_version", requirements.etcd_version);
  out.set("settings", requirements.settings).set("computed", requirements.computed);
  out.set("architecture", requirements.architecture);
  out.set("collations", std::move(collations)).set("unchecked", std::move(unchecked));
  return wire::format_json_value(out, JsonStyle::compact);
}

std::string format_admission(const Admission& admission) {
  JsonValue out, secrets;
  for (const NamedSecret& secret : kSecrets) {
    if (role_needs(admission.self.role, secret)) secrets.set(secret.name, (admission.secrets.*secret.field).reveal());
  }
  out.set("self", json_of(admission.self))
      .set("servers", json_of(admission.servers))
      .set("certificate", admission.certificate);
  out.set("authority_key", admission.authority_key.reveal())
      .set("secrets", std::move(secrets))
      .set("now", format_utc(admission.now));
  if (admission.retry_transactions) out.set("retry_transactions", true);
  if (admission.current_reads) out.set("current_reads", true);
  if (admission.service_names.version != 0) out.set("service_names", json_of(admission.service_names));
  return wire::format_json_value(out, JsonStyle::compact);
}

Result<Admission> parse_admission(std::string_view text) {
  auto value = wire::parse_json_value(text);
  if (!value) return std::unexpected(value.error());
  Admission out;
  out.self = server_of((*value)["self"]);
  out.servers = servers_of((*value)["servers"]);
  out.certificate = value->text("certificate");
  out.authority_key = Secret(value->text("authority_key"));
  for (const NamedSecret& secret : kSecrets) {
    out.secrets.*secret.field = Secret((*value)["secrets"].text(secret.name));
    if ((out.secrets.*secret.field).empty() && role_needs(out.self.role, secret))
      return fail(Errc::invalid, fmt::format("the response contains no password for {}", secret.name));
  }
  out.now = parse_utc(value->text("now")).value_or(WallTime{});
  out.retry_transactions = value->boolean("retry_transactions");
  out.current_reads = value->boolean("current_reads");
  out.service_names = service_names_of((*value)["service_names"]);
  return out;
}

std::optional<int> required_major_version(const Error& refusal) {
  constexpr std::string_view kBefore = "this cluster has PostgreSQL ";
  const size_t at = refusal.text.find(kBefore);
  if (at == std::string::npos) return std::nullopt;
  const auto major = parse_int(refusal.text.substr(at + kBefore.size(), 2));
  return major ? std::optional(static_cast<int>(*major)) : std::nullopt;
}

Result<void> check_major_version(const NodeFile& node, const JoinRequest& request) {
  if (request.pg_major == node.pg_major || request.role != Role::data) return {};
  return fail(Errc::invalid, fmt::format("this cluster has PostgreSQL {}, not {}: {}", node.pg_major, request.pg_major,
                                         os::install_hint(os::Package::postgres, node.pg_major)));
}

std::optional<std::string> problem_with_server_name(std::string_view name) {
  const auto letter = [](char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); };
  if (name.empty() || name.size() > 40) return "must have 1 to 40 characters";
  if (!letter(name.front()) || !letter(name.back()) ||
      !std::ranges::all_of(name, [&](char c) { return letter(c) || c == '-'; }))
    return "may contain only lower-case letters, digits and '-' (not first or last)";
  return std::nullopt;
}

Task<Result<std::string>> fetch_authority(net::Loop& loop, Token token, BootTime deadline) {
  // The server is not trusted yet: only a certificate that matches the fingerprint is accepted, and no secret is sent.
  net::TlsClientOptions tls;
  tls.verify = false;
  net::Request request;
  request.target = "/authority";
  auto answer = co_await exchange(loop, token.address, std::move(tls), std::move(request), deadline);
  if (!answer)
    co_return std::unexpected(
        std::move(answer.error()).context(fmt::format("could not reach the join service at {}", token.address)));
  auto found = net::fingerprint(answer->body);
  if (!found || *found != token.fingerprint)
    co_return fail(Errc::denied,
                   fmt::format("{} is not the server that issued the token: its certificate authority does not match",
                               token.address));
  co_return std::move(answer->body);
}

Task<Result<Admission>> ask_to_join(net::Loop& loop, Token token, std::string ca_file, JoinRequest request,
                                    BootTime deadline) {
  net::TlsClientOptions tls;
  tls.ca_file = std::move(ca_file);
  auto answer = co_await exchange(loop, token.address, std::move(tls), post("/join", request), deadline);
  if (!answer) co_return std::unexpected(answer.error());
  if (answer->status == 200) co_return parse_admission(answer->body);
  co_return refusal(token.address, *answer);
}

Task<Result<Requirements>> fetch_requirements(net::Loop& loop, Token token, std::string ca_file, JoinRequest request,
                                              BootTime deadline) {
  net::TlsClientOptions tls;
  tls.ca_file = std::move(ca_file);
  auto answer = co_await exchange(loop, token.address, std::move(tls), post("/requirements", request), deadline);
  if (!answer) co_return std::unexpected(answer.error());
  if (answer->status == 200) co_return parse_requirements(answer->body);
  co_return refusal(token.address, *answer);
}

Task<Result<JsonValue>> post_to_keeper(net::Loop& loop, std::string address, std::string ca_file, const char* path,
                                       const JoinRequest& request) {
  net::TlsClientOptions tls;
  tls.ca_file = std::move(ca_file);
  auto answer = co_await exchange(loop, address, std::move(tls), post(path, request), loop.after(3s));
  if (!answer) co_return std::unexpected(std::move(answer.error()).context(address));
  if (answer->status != 200) co_return refusal(address, *answer);
  co_return wire::parse_json_value(answer->body);
}

Task<Result<std::string>> ask_to_renew(net::Loop& loop, NodeFile node, std::string address, std::string public_key,
                                       BootTime deadline) {
  net::TlsClientOptions tls;
  tls.ca_file = node.authority_certificate();
  tls.cert_file = node.certificate();
  tls.key_file = node.key();
  JoinRequest request{Secret(), node.self.name, node.self.address, std::move(public_key), node.pg_major};
  request.dns_name = node.self.dns_name;
  request.service_names = stored_service_names(node);
  auto answer = co_await exchange(loop, address, std::move(tls), post("/renew", request), deadline);
  if (!answer) co_return std::unexpected(std::move(answer.error()).context(address));
  if (answer->status != 200) co_return refusal(address, *answer);
  auto said = wire::parse_json_value(answer->body);
  if (!said) co_return std::unexpected(said.error());
  co_return said->text("certificate");
}

}  // namespace pgdba::deploy
