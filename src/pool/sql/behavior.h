// What a statement or a function body does by itself, and the names through which it can reach other definitions.
//
// Invariant: every name that PostgreSQL could resolve while it runs the text is among the references, unless the
// behavior is dynamic. A name stands for all objects that have it, of any kind and in any schema.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "pool/sql/traces.h"

namespace pgdba::pool {

// Writing to a relation also reaches its triggers, defaults, constraints, rules and partitions.
enum class Use : uint8_t { read, write };

// Call::field follows a dot, and x.f can be f(x).
// Call::certain can also be a built-in function that the scanner does not know, which has no version.
enum class Call : uint8_t { none, field, possible, certain };

struct Reference {
  std::string name;
  Use use = Use::read;
  Call call = Call::none;
  auto operator<=>(const Reference&) const = default;
};
using References = std::vector<Reference>;

// Objects that apply without being named. Read: operators and casts of built-in types. Write: event triggers.
inline constexpr std::string_view kImplicitObjects;
inline constexpr std::string_view kExplicitCasts = "::";  // between built-in types

// Ddl::code can create or change a function, or an object that calls one.
enum class Ddl : uint8_t { none, tables, code };
// Whether a text or a value that is passed to a function may be DDL for it to run.
Ddl mentions_ddl(std::string_view text);

struct Behavior {
  uint32_t kinds = 0;                   // of traces.h, as far as the text spells them out
  std::vector<std::string> settings;    // that it sets by name
  std::vector<std::string> parameters;  // words that may be the names of custom parameters
  bool dynamic = false;                 // it can do anything
  bool modifies = false;                // it can write rows
  Ddl defines = Ddl::none;              // it spells out DDL for permanent objects
  bool unverifiable = false;            // it runs compiled code or a foreign server's, which could write
  bool external = false;                // it can have effects that a rollback does not undo
  bool reads_session = false;           // it names a way to read a setting or the role
  bool reads_changes = false;           // it names a function that decodes logical changes
  bool depends_on_server = false;       // a replica may refuse it, or give another result with the same data
  bool has_body = false;                // of a function that is not compiled

  void add(const Behavior& more);
  [[nodiscard]] bool may_write() const;
  [[nodiscard]] bool may_leave_state() const;
  [[nodiscard]] bool may_change_parsing() const { return (kinds & (trace::parsing | trace::path)) != 0; }
};

struct Source {
  Behavior behavior;
  References references;
};

enum class Language : uint8_t { sql, plpgsql, other };

// `utf8`: the text and the database are both in UTF-8. Otherwise only ASCII names can be looked up.
void read_source(Source& source, std::string_view text, Language language, bool utf8);
// Those that read_source() finds in a statement in UTF-8, for less work. Nothing: they are not certain.
std::optional<References> references_of(std::string_view text, sql::Quoting quoting);
// By its first word, the text may be a SELECT, VALUES or TABLE command.
bool begins_query(std::string_view text);
// For a client's text in UTF-8 and standard quoting. Nothing: it is not one such command.
std::optional<Source> read_query(std::string_view text);
// `body` is that of a Parse, after the name. A user-defined type is named by a space and its OID.
void add_parameter_types(References& references, std::string_view body);
// For a call of a volatile built-in function: what it does with any arguments, or what it can do with some.
enum class Arguments : uint8_t { examined, unknown };
Behavior behavior_of_builtin(const std::string& name, Arguments arguments);

}  // namespace pgdba::pool
