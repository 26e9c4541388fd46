#include "wire/etcd_json.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <span>
#include <stdexcept>

#include "base/base64.h"
#include "base/json_writer.h"
#include "base/text.h"
#include "wire/json_tools.h"

namespace pgdba::wire::etcd {
namespace {

JsonWriter& bytes(JsonWriter& json, std::string_view name, std::string_view value) {
  return json.text(name, base64_encode(value));
}
JsonWriter& number(JsonWriter& json, std::string_view name, int64_t value) {
  return json.text(name, std::to_string(value));
}

void write_range(JsonWriter& json, std::string_view key, bool prefix, bool serializable) {
  json.begin_object();
  bytes(json, "key", key);
  if (prefix) bytes(json, "range_end", prefix_end(key));
  if (serializable) json.boolean("serializable", true);
  json.end_object();
}

void write_compare(JsonWriter& json, const Compare& compare) {
  static constexpr const char* targets[] = {"VERSION", "CREATE", "MOD", "VALUE", "LEASE"};
  static constexpr const char* relations[] = {"EQUAL", "GREATER", "LESS", "NOT_EQUAL"};
  json.begin_object();
  bytes(json, "key", compare.key);
  if (compare.prefix) bytes(json, "range_end", prefix_end(compare.key));
  json.text("target", targets[static_cast<size_t>(compare.target)]);
  json.text("result", relations[static_cast<size_t>(compare.relation)]);
  switch (compare.target) {
    case Compare::Target::version: number(json, "version", compare.number); break;
    case Compare::Target::create: number(json, "create_revision", compare.number); break;
    case Compare::Target::mod: number(json, "mod_revision", compare.number); break;
    case Compare::Target::value: bytes(json, "value", compare.value); break;
    case Compare::Target::lease: number(json, "lease", compare.number); break;
  }
  json.end_object();
}

void write_op(JsonWriter& json, const Op& op) {
  json.begin_object();
  switch (op.kind) {
    case Op::Kind::put:
      json.key("requestPut").begin_object();
      bytes(json, "key", op.key);
      bytes(json, "value", op.value);
      if (op.lease != 0) number(json, "lease", op.lease);
      json.end_object();
      break;
    case Op::Kind::remove:
      json.key("requestDeleteRange").begin_object();
      bytes(json, "key", op.key);
      if (op.prefix) bytes(json, "range_end", prefix_end(op.key));
      json.end_object();
      break;
    case Op::Kind::range:
      json.key("requestRange");
      write_range(json, op.key, op.prefix, false);
      break;
  }
  json.end_object();
}

void write_ops(JsonWriter& json, std::string_view name, const std::vector<Op>& ops) {
  if (ops.empty()) return;
  json.key(name).begin_array();
  for (const Op& op : ops) write_op(json, op);
  json.end_array();
}

std::string only_id(int64_t id) {
  JsonWriter json;
  json.begin_object();
  number(json, "ID", id);
  return json.end_object().take();
}

}  // namespace

std::string prefix_end(std::string_view prefix) {
  std::string end(prefix);
  while (!end.empty()) {
    if (static_cast<unsigned char>(end.back()) < 0xff) {
      end.back() = static_cast<char>(static_cast<unsigned char>(end.back()) + 1);
      return end;
    }
    end.pop_back();
  }
  return std::string(1, '\0');
}

std::string format_range(std::string_view key, bool prefix, bool serializable) {
  JsonWriter json;
  write_range(json, key, prefix, serializable);
  return json.take();
}

Result<std::string> format_txn(const Txn& txn) {
  if (txn.then_ops.empty() && txn.else_ops.empty()) {
    return fail(Errc::bug, "a transaction without operations confirms nothing: etcd serves it from one member's memory");
  }
  JsonWriter json;
  json.begin_object();
  if (!txn.compares.empty()) {
    json.key("compare").begin_array();
    for (const Compare& compare : txn.compares) write_compare(json, compare);
    json.end_array();
  }
  write_ops(json, "success", txn.then_ops);
  write_ops(json, "failure", txn.else_ops);
  return json.end_object().take();
}

std::string format_lease_grant(int64_t ttl_s, int64_t id) {
  JsonWriter json;
  json.begin_object();
  number(json, "TTL", ttl_s);
  if (id != 0) number(json, "ID", id);
  return json.end_object().take();
}

std::string format_lease_keepalive(int64_t id) { return only_id(id); }
std::string format_lease_revoke(int64_t id) { return only_id(id); }

std::string format_watch_create(std::string_view key, bool prefix, int64_t start_revision) {
  JsonWriter json;
  json.begin_object().key("create_request").begin_object();
  bytes(json, "key", key);
  if (prefix) bytes(json, "range_end", prefix_end(key));
  number(json, "start_revision", start_revision);
  json.boolean("progress_notify", true);
  return json.end_object().end_object().take();
}

std::string format_watch_progress() { return R"({"progress_request":{}})"; }

std::string format_watch_cancel(int64_t watch_id) {
  JsonWriter json;
  json.begin_object().key("cancel_request").begin_object();
  number(json, "watch_id", watch_id);
  return json.end_object().end_object().take();
}

std::string format_authenticate(std::string_view user, std::string_view password) {
  JsonWriter json;
  json.begin_object().text("name", user).text("password", password);
  return json.end_object().take();
}

// ---- answers

namespace {

// In the JSON of protocol buffers, an absent or null field is zero, empty or false. For a field of the wrong type these
// accessors throw, as those of boost::json do; parse_answer() catches the exception.
const js::value& proto_field(const js::value& message, std::string_view name) {
  static const js::value absent;
  const js::value* value = &message == &absent ? nullptr : find(message.as_object(), name);
  return value && !value->is_null() ? *value : absent;
}

template <class T = int64_t>
T proto_int(const js::value& message, std::string_view name) {
  const js::value& value = proto_field(message, name);
  if (value.is_null()) return 0;
  if (value.is_int64() || value.is_uint64()) return value.to_number<T>();
  const js::string& text = value.as_string();
  T out = 0;
  const auto [end, error] = std::from_chars(text.begin(), text.end(), out);
  if (error != std::errc() || end != text.end()) throw std::invalid_argument("not an integer");
  return out;
}

bool proto_bool(const js::value& message, std::string_view name) {
  const js::value& value = proto_field(message, name);
  return !value.is_null() && value.as_bool();
}

std::string proto_string(const js::value& message, std::string_view name) {
  const js::value& value = proto_field(message, name);
  return std::string(value.is_null() ? "" : view(value.as_string()));
}

std::span<const js::value> proto_list(const js::value& message, std::string_view name) {
  const js::value& value = proto_field(message, name);
  if (value.is_null()) return {};
  return {value.as_array().data(), value.as_array().size()};
}

std::vector<std::string> proto_strings(const js::value& message, std::string_view name) {
  std::vector<std::string> out;
  for (const js::value& item : proto_list(message, name)) out.emplace_back(view(item.as_string()));
  return out;
}

// {"error": "…" or "message": "…", "code" or "grpc_code": n}
ErrorAnswer error_of(const js::object& object) {
  ErrorAnswer out;
  out.message = text_of(object, "message").value_or("");
  if (out.message.empty()) out.message = text_of(object, "error").value_or("");
  out.code = static_cast<int>(integer_of(object, "code").value_or(integer_of(object, "grpc_code").value_or(out.code)));
  return out;
}

KeyValue key_value_of(const js::value& kv) {
  KeyValue out;
  out.key = base64_decode(proto_string(kv, "key")).value();
  out.value = base64_decode(proto_string(kv, "value")).value();
  out.create = proto_int(kv, "create_revision");
  out.mod = proto_int(kv, "mod_revision");
  out.version = proto_int(kv, "version");
  out.lease = proto_int(kv, "lease");
  return out;
}

std::vector<KeyValue> kvs_of(const js::value& range) {
  std::vector<KeyValue> out;
  for (const js::value& kv : proto_list(range, "kvs")) out.push_back(key_value_of(kv));
  return out;
}

// A streaming call wraps each message in "result" or "error".
enum class Rpc { unary, streaming };

template <class T, Rpc rpc = Rpc::unary, class Fill>
Result<T> parse_answer(std::string_view text, Fill fill) {
  const auto document = parse_json(text, kMaxEtcdAnswer);
  if (!document) return std::unexpected(document.error());
  if (!document->is_object()) return fail(Errc::invalid, "not a JSON object");
  if (const js::value& error = proto_field(*document, "error"); rpc == Rpc::streaming && !error.is_null()) {
    const ErrorAnswer answer = error.is_object() ? error_of(error.get_object()) : ErrorAnswer{};
    return fail(errc_of(answer), answer.message);
  }
  try {
    const js::value& root = rpc == Rpc::streaming ? proto_field(*document, "result") : *document;
    const js::value& header = proto_field(root, "header");
    T out;
    out.header = {proto_int<uint64_t>(header, "cluster_id"), proto_int<uint64_t>(header, "member_id"),
                  proto_int(header, "revision"), proto_int<uint64_t>(header, "raft_term")};
    if (out.header.cluster_id == 0) return fail(Errc::invalid, "not an etcd response: the header is missing");
    fill(root, out);
    return out;
  } catch (const std::exception&) {
    return fail(Errc::invalid, "a field in the etcd response has the wrong type");
  }
}

void read_lease(const js::value& root, Lease& out) {
  out.id = proto_int(root, "ID");
  out.ttl_s = proto_int(root, "TTL");
}

}  // namespace

Result<Range> parse_range(std::string_view text) {
  return parse_answer<Range>(text, [](const js::value& root, Range& out) { out.kvs = kvs_of(root); });
}

Result<TxnResult> parse_txn(std::string_view text) {
  return parse_answer<TxnResult>(text, [](const js::value& root, TxnResult& out) {
    out.succeeded = proto_bool(root, "succeeded");
    for (const js::value& response : proto_list(root, "responses")) {
      OpResult result;
      if (const js::value& removed = proto_field(response, "response_delete_range"); !removed.is_null()) {
        result.kind = Op::Kind::remove;
        result.removed = proto_int(removed, "deleted");
      } else if (const js::value& range = proto_field(response, "response_range"); !range.is_null()) {
        result.kind = Op::Kind::range;
        result.kvs = kvs_of(range);
      }
      out.results.push_back(std::move(result));
    }
  });
}

Result<Lease> parse_lease_grant(std::string_view text) {
  return parse_answer<Lease>(text, read_lease);
}

Result<Lease> parse_lease_keepalive(std::string_view text) {
  text = trim(text);
  if (size_t line = text.rfind('\n'); line != std::string_view::npos) text.remove_prefix(line + 1);
  return parse_answer<Lease, Rpc::streaming>(text, read_lease);
}

Result<Header> parse_header_only(std::string_view text) {
  struct Only {
    Header header;
  };
  auto out = parse_answer<Only>(text, [](const js::value&, Only&) {});
  if (!out) return std::unexpected(out.error());
  return out->header;
}

Result<Status> parse_status(std::string_view text) {
  return parse_answer<Status>(text, [](const js::value& root, Status& out) {
    out.version = proto_string(root, "version");
    out.leader = proto_int<uint64_t>(root, "leader");
    out.db_size = proto_int(root, "dbSize");
    out.db_quota = proto_int(root, "dbSizeQuota");
    out.errors = proto_strings(root, "errors");
  });
}

bool Status::no_space() const {
  return std::any_of(errors.begin(), errors.end(), [](const std::string& error) { return error.find("NOSPACE") != std::string::npos; });
}

Result<std::vector<Member>> parse_members(std::string_view text) {
  struct Members {
    Header header;
    std::vector<Member> list;
  };
  auto out = parse_answer<Members>(text, [](const js::value& root, Members& members) {
    for (const js::value& member : proto_list(root, "members")) {
      members.list.push_back({proto_int<uint64_t>(member, "ID"), proto_string(member, "name"), proto_strings(member, "peerURLs"),
                              proto_strings(member, "clientURLs"), proto_bool(member, "isLearner")});
    }
  });
  if (!out) return std::unexpected(out.error());
  return std::move(out->list);
}

Result<std::string> parse_token(std::string_view text) {
  auto document = parse_json_object(text, kMaxEtcdAnswer);
  if (!document) return std::unexpected(document.error());
  std::string token = text_of(*document, "token").value_or("");
  if (token.empty()) return fail(Errc::invalid, "the etcd response contains no token");
  return token;
}

Result<WatchMessage> parse_watch_message(std::string_view text) {
  return parse_answer<WatchMessage, Rpc::streaming>(text, [](const js::value& root, WatchMessage& out) {
    out.watch_id = proto_int(root, "watch_id");
    out.created = proto_bool(root, "created");
    out.canceled = proto_bool(root, "canceled");
    out.compact_revision = proto_int(root, "compact_revision");
    out.cancel_reason = proto_string(root, "cancel_reason");
    out.fragment = proto_bool(root, "fragment");
    for (const js::value& event : proto_list(root, "events")) {
      KeyEvent change;
      change.kind = proto_string(event, "type") == "DELETE" ? KeyEvent::Kind::remove : KeyEvent::Kind::put;
      change.kv = key_value_of(proto_field(event, "kv"));
      out.events.push_back(std::move(change));
    }
  });
}

Result<ErrorAnswer> parse_error(std::string_view text) {
  text = trim(text);
  // The gateway appends its trailers after the object in some versions.
  if (size_t end = text.rfind('}'); end != std::string_view::npos) text = text.substr(0, end + 1);
  auto document = parse_json_object(text, kMaxEtcdAnswer);
  if (!document) return std::unexpected(document.error());
  if (const js::object* nested = object_of(*document, "error")) return error_of(*nested);
  ErrorAnswer answer = error_of(*document);
  if (answer.message.empty()) return fail(Errc::invalid, "not an etcd error response");
  return answer;
}

bool is_no_space(const ErrorAnswer& answer) { return answer.message.find("database space exceeded") != std::string::npos; }

Errc errc_of(const ErrorAnswer& answer) {
  enum Grpc { invalid_argument = 3, not_found = 5, permission_denied = 7, resource_exhausted = 8, failed = 9,
              out_of_range = 11, unimplemented = 12, unavailable = 14, unauthenticated = 16 };
  auto says = [&](std::string_view text) { return answer.message.find(text) != std::string::npos; };
  // The gateway writes some codes as "unknown" and keeps the text.
  if (says("requested lease not found")) return Errc::not_found;
  if (says("invalid auth token") || says("user name is empty") || says("permission denied") ||
      says("auth token is not provided") || says("revision of auth store is old") ||
      says("authentication failed, invalid user ID or password")) {
    return Errc::denied;
  }
  // A member that is still learning the log has no vote and answers next to nothing: as unavailable, since 3.6 as "failed
  // precondition". It says so before it proposes anything, and the next member may do.
  if (says("not supported for learner")) return Errc::unavailable;
  // Raft has refused to append the entry, for example because the leadership is being transferred.
  if (says("raft proposal dropped")) return Errc::unavailable;
  if (is_no_space(answer)) return Errc::timeout;
  switch (answer.code) {
    case invalid_argument:
    case failed:
    case out_of_range:
    case unimplemented: return Errc::invalid;
    case not_found: return Errc::not_found;
    case permission_denied:
    case unauthenticated: return Errc::denied;
    case resource_exhausted: return Errc::unavailable;  // too many requests: refused before proposing
    case unavailable:
      // "no leader" is said before anything is proposed; "request timed out" and "leader changed" are said after.
      return answer.message == "etcdserver: no leader" ? Errc::unavailable : Errc::timeout;
    default: return Errc::timeout;
  }
}

}  // namespace pgdba::wire::etcd
