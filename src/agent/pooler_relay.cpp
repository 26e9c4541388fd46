#include "agent/pooler_relay.h"

#include <algorithm>

#include "agent/rest/api.h"
#include "wire/cluster_json.h"
#include "wire/keys.h"

namespace pgdba::agent {

namespace {

constexpr size_t kMaxRelayRequest = 16384;

net::Response relay_error(int status, const std::string& text) {
  return rest::json_response(wire::format_json_value(wire::JsonValue().set("error", text), JsonStyle::compact), status);
}

}  // namespace

void PoolerRelay::cluster_changed() {
  keys_ = wire::JsonValue();
  changed_.notify();
}

std::optional<net::Response> PoolerRelay::refuse(const net::Request& request) const {
  const auto& role = settings_.pooler;
  if (role.password.empty())
    return relay_error(403, "this agent does not know the pooler role's password: use cluster_dcs or cluster_api");
  const auto matches = [&](const Secret& password) { return net::basic_auth_matches(request, role.user, password); };
  if (matches(role.password) || std::ranges::any_of(rotating_passwords_, matches)) return std::nullopt;
  return relay_error(401, "password authentication failed for role " + role.user);
}

Task<net::Response> PoolerRelay::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = refuse(request)) co_return std::move(*refusal);
  if (request.body.size() > kMaxRelayRequest) co_return relay_error(413, "the request is too large");
  const auto body = wire::parse_json_value(request.body);
  if (!body) co_return relay_error(400, body.error().text);
  const std::string operation = request.target.substr(wire::kRelayPath.size());
  if (operation == "state") {
    std::string text = co_await state(*body);
    co_return rest::json_response(std::move(text));
  }
  if (operation != "write" && operation != "renew" && operation != "leave") co_return relay_error(404, "not found");
  const std::string name = body->text("name");
  if (name.empty() || name.size() > 300 ||
      std::ranges::any_of(name, [](unsigned char c) { return c == '/' || c <= ' ' || c >= 0x80; }))
    co_return relay_error(400, "invalid pooler name");
  const std::string key = prefix_ + wire::keys::pooler(name + "@" + peer.ip);
  const auto result = co_await update(operation, key, *body);
  if (!result) co_return relay_error(result.error().code == Errc::invalid ? 400 : 503, result.error().text);
  co_return rest::json_response(wire::format_json_value(*result, JsonStyle::compact));
}

Task<std::string> PoolerRelay::state(const wire::JsonValue& request) {
  const BootTime received = loop_.now();
  const BootTime deadline =
      received + std::chrono::milliseconds(std::clamp<int64_t>(request.integer("wait_ms"), 0, 5000));
  for (;;) {
    if (keys_.is_null()) {
      keys_ = wire::keys_for_poolers(*watch_.view());
      tag_ = std::to_string(std::hash<std::string>()(wire::format_json_value(keys_, JsonStyle::compact)));
    }
    if (tag_ != request.text("tag") || loop_.now() >= deadline) break;
    co_await changed_.wait_until(deadline);
  }
  co_return wire::format_relay_state(*watch_.view(), keys_, tag_, watch_.trouble(), received);
}

Task<Result<wire::JsonValue>> PoolerRelay::update(std::string operation, std::string key,
                                                  const wire::JsonValue& request) {
  const BootTime deadline = loop_.after(1s);
  const auto range = co_await store_.range_prefix(key, dcs::Read::linearizable, deadline);
  if (!range) co_return std::unexpected(range.error());
  dcs::KeyValue stored;
  stored.key = key;
  if (!range->kvs.empty() && range->kvs.front().key == key) stored = range->kvs.front();
  if (operation == "write") co_return co_await write(stored, request, deadline);
  bool registered = false;
  if (stored.lease != 0 && operation == "renew") {
    const auto alive = co_await store_.lease_keepalive(stored.lease, deadline);
    if (!alive) co_return std::unexpected(alive.error());
    registered = alive->ttl.count() > 0;
  } else if (stored.lease != 0) {
    const auto revoked = co_await store_.lease_revoke(stored.lease, deadline);
    if (!revoked) co_return std::unexpected(revoked.error());
  }
  co_return wire::JsonValue().set("registered", registered);
}

// The revision prevents a delayed "drained" from overwriting a newer record.
Task<Result<wire::JsonValue>> PoolerRelay::write(const dcs::KeyValue& stored, const wire::JsonValue& request,
                                                 BootTime deadline) {
  const std::string value = request.text("value");
  if (const auto record = wire::parse_pooler(value); !record) co_return std::unexpected(record.error());
  wire::JsonValue out;
  out.set("written", false).set("revision", stored.mod);
  if (request.integer("revision") != stored.mod) co_return out;
  int64_t lease = stored.lease;
  if (lease == 0) {
    const auto& config = watch_.view()->config;
    const Duration ttl = config ? std::max<Duration>(config->value.timings.ttl, 2s) : Duration(30s);
    const auto granted = co_await store_.lease_grant(std::chrono::ceil<std::chrono::seconds>(ttl), deadline);
    if (!granted) co_return std::unexpected(granted.error());
    lease = granted->id;
  }
  dcs::Txn txn;
  txn.compares.push_back(dcs::Compare::mod_is(stored.key, stored.mod));
  txn.then_ops.push_back(dcs::Op::put(stored.key, value, lease));
  const auto result = co_await store_.txn(std::move(txn), deadline);
  if (!result) co_return std::unexpected(result.error());
  if (result->succeeded) out.set("written", true).set("revision", result->header.revision);
  co_return out;
}

}  // namespace pgdba::agent
