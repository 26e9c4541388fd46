// Converts between JSON and the structs that BOOST_DESCRIBE_STRUCT describes. A field has the name of its member.
//
// A missing or mistyped field is an error. Only a std::optional may be absent or null, and it is omitted when empty.
// Unknown fields are ignored. A field that is added after a release must therefore be optional. Errors never quote a
// value, which may be a secret.
#pragma once

#include <boost/describe/class.hpp>
#include <boost/describe/enum.hpp>
#include <boost/describe/enum_from_string.hpp>
#include <boost/describe/enum_to_string.hpp>
#include <boost/describe/members.hpp>
#include <boost/mp11/algorithm.hpp>
#include <concepts>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "base/error.h"
#include "base/lsn.h"
#include "base/secret.h"
#include "base/time.h"
#include "wire/json_value.h"

namespace pgdba::wire {

// An optional field that is written as null when it is empty.
template <class T>
struct Nullable {
  std::optional<T> value{};
};

// As the static member `kRenamed` of a struct, gives one of its members another name in JSON.
struct Renamed {
  std::string_view member, field;
};

// The primary template is for structs. A specialization adds another type.
template <class T>
struct JsonCodec;

template <class T>
JsonValue encode(const T& value) {
  return JsonCodec<T>::write(value);
}

template <class T>
Result<void> decode_into(const JsonValue& json, T& out) {
  return JsonCodec<T>::read(json, out);
}

template <class T>
Result<T> decode(const JsonValue& json) {
  T out{};
  if (auto read = decode_into(json, out); !read) return std::unexpected(std::move(read.error()));
  return out;
}

template <class T>
Result<T> decode_text(std::string_view text) {
  return parse_json_value(text).and_then(decode<T>);
}

// Stores what a reader has found in `json`, or reports that it was not of the expected kind.
template <class Found, class T>
Result<void> store_decoded(const Found& found, T& out, const JsonValue& json, const char* expected) {
  if (!found) return fail(Errc::invalid, json.is_null() ? "missing" : std::string("expected ") + expected);
  out = static_cast<T>(*found);
  return {};
}

template <class T>
struct JsonCodec {
  template <class Visit>
  static void for_each_field(const Visit& visit) {
    namespace describe = boost::describe;
    if constexpr (!std::is_empty_v<T>)
      boost::mp11::mp_for_each<describe::describe_members<T, describe::mod_public | describe::mod_inherited>>(visit);
  }

  static std::string_view json_name(std::string_view member) {
    if constexpr (requires { T::kRenamed; }) {
      if (member == T::kRenamed.member) return T::kRenamed.field;
    }
    return member;
  }

  static JsonValue write(const T& value) {
    JsonValue out = JsonValue::object();
    for_each_field([&](auto field) {
      const auto& member = value.*field.pointer;
      if constexpr (requires { member.has_value(); }) {
        if (!member.has_value()) return;
      }
      out.set(json_name(field.name), encode(member));
    });
    return out;
  }

  static Result<void> read(const JsonValue& json, T& out) {
    if (json.as_object() == nullptr) return fail(Errc::invalid, json.is_null() ? "missing" : "expected an object");
    Result<void> done;
    for_each_field([&](auto field) {
      if (!done) return;
      done = decode_into(json[json_name(field.name)], out.*field.pointer);
      if (!done) done.error() = std::move(done.error()).context(json_name(field.name));
    });
    return done;
  }
};

template <>
struct JsonCodec<JsonValue> {
  static JsonValue write(const JsonValue& value) { return value; }
  static Result<void> read(const JsonValue& json, JsonValue& out) {
    return store_decoded(json.is_null() ? nullptr : &json, out, json, "a value");
  }
};

template <>
struct JsonCodec<bool> {
  static JsonValue write(bool value) { return value; }
  static Result<void> read(const JsonValue& json, bool& out) {
    return store_decoded(json.as_boolean(), out, json, "true or false");
  }
};

template <std::integral T>
struct JsonCodec<T> {
  static JsonValue write(T value) { return static_cast<int64_t>(value); }
  static Result<void> read(const JsonValue& json, T& out) {
    const auto number = json.as_integer();
    return store_decoded(number && std::in_range<T>(*number) ? number : std::nullopt, out, json, "an integer in range");
  }
};

template <class T>
  requires boost::describe::has_describe_enumerators<T>::value
struct JsonCodec<T> {
  static JsonValue write(T value) { return boost::describe::enum_to_string(value, ""); }
  static Result<void> read(const JsonValue& json, T& out) {
    T found{};
    const bool known = json.as_text() != nullptr && boost::describe::enum_from_string(json.as_text()->c_str(), found);
    return store_decoded(known ? &found : nullptr, out, json, "a known keyword");
  }
};

template <>
struct JsonCodec<std::string> {
  static JsonValue write(const std::string& value) { return value; }
  static Result<void> read(const JsonValue& json, std::string& out) {
    return store_decoded(json.as_text(), out, json, "a string");
  }
};

template <>
struct JsonCodec<Secret> {
  static JsonValue write(const Secret& value) { return value.reveal(); }
  static Result<void> read(const JsonValue& json, Secret& out) {
    return store_decoded(json.as_text(), out, json, "a string");
  }
};

template <>
struct JsonCodec<WallTime> {
  static JsonValue write(WallTime value) { return format_utc(value); }
  static Result<void> read(const JsonValue& json, WallTime& out) {
    return store_decoded(parse_utc(json.as_text() != nullptr ? *json.as_text() : ""), out, json, "a timestamp");
  }
};

template <>
struct JsonCodec<Lsn> {
  static JsonValue write(Lsn value) { return format_lsn(value); }
  static Result<void> read(const JsonValue& json, Lsn& out) {
    return store_decoded(parse_lsn(json.as_text() != nullptr ? *json.as_text() : ""), out, json, "an LSN");
  }
};

template <class T>
struct JsonCodec<std::optional<T>> {
  static JsonValue write(const std::optional<T>& value) { return value ? encode(*value) : JsonValue(); }
  static Result<void> read(const JsonValue& json, std::optional<T>& out) {
    return json.is_null() ? Result<void>() : decode_into(json, out.emplace());
  }
};

template <class T>
struct JsonCodec<Nullable<T>> {
  static JsonValue write(const Nullable<T>& field) { return encode(field.value); }
  static Result<void> read(const JsonValue& json, Nullable<T>& out) { return decode_into(json, out.value); }
};

template <class T>
struct JsonCodec<std::vector<T>> {
  static JsonValue write(const std::vector<T>& items) {
    JsonValue out = JsonValue::list();
    for (const T& item : items) out.add(encode(item));
    return out;
  }
  static Result<void> read(const JsonValue& json, std::vector<T>& out) {
    if (json.as_list() == nullptr) return fail(Errc::invalid, json.is_null() ? "missing" : "expected a list");
    for (const JsonValue& item : *json.as_list()) {
      if (auto done = decode_into(item, out.emplace_back()); !done) return done;
    }
    return {};
  }
};

template <class T>
struct JsonCodec<std::map<std::string, T>> {
  static JsonValue write(const std::map<std::string, T>& items) {
    JsonValue out = JsonValue::object();
    for (const auto& [name, item] : items) out.set(name, encode(item));
    return out;
  }
  static Result<void> read(const JsonValue& json, std::map<std::string, T>& out) {
    if (json.as_object() == nullptr) return fail(Errc::invalid, json.is_null() ? "missing" : "expected an object");
    for (const auto& [name, item] : *json.as_object()) {
      if (auto done = decode_into(item, out[name]); !done)
        return std::unexpected(std::move(done.error()).context(name));
    }
    return {};
  }
};

}  // namespace pgdba::wire
