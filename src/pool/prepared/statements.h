// Prepared statements in transaction and statement mode: a client's names stay its own while its servers change.
//
// A statement is known by a digest of its text and parameter types; every server knows it as "PGDBA_<32 hex digits>".
// The name follows from the content alone, so servers can pass from one worker to another, and nothing has to be agreed
// between workers. Invariant: a name of ours on a server always stands for the text that its digest was made from (the
// digest is SHA-256, cut to 128 bits: nobody can make two texts meet). A client binds it only if it was parsed under the
// settings of that client's Parse, and has the parameter types and the columns that this Parse produced.
//
// StatementTable owns the texts, once each; a client's names hold references. ServerStatements is what one server has
// prepared, least recently used first.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "pool/connection/parameters.h"
#include "pool/connection/requests.h"
#include "pool/sql/behavior.h"
#include "pool/sql/classifier.h"
#include "pool/sql/traces.h"

namespace pgdba::pool {

struct StatementId {
  std::array<uint8_t, 16> bytes{};
  bool operator==(const StatementId&) const = default;
};
struct StatementIdHash {
  size_t operator()(const StatementId& id) const {
    size_t hash;
    std::memcpy(&hash, id.bytes.data(), sizeof hash);
    return hash;
  }
};

// The name on servers, without its NUL: always kServerNameSize long.
inline constexpr size_t kServerNameSize = 6 + 32;

struct Statement {
  StatementId id;
  std::array<char, kServerNameSize + 1> server_name{};  // with its NUL
  std::string key;       // the body, the scope and the key of the parser settings
  size_t body_size = 0;  // of a Parse, after the name: text, NUL, number of types, types
  size_t scope_size = 0;
  Ending ending = Ending::commit;  // what it does to a transaction block
  Effect effect = kOpaque;
  Traces traces;                   // what it leaves in the session
  std::optional<References> references;  // if it calls a function
  bool draws = true;               // it may take a value from a sequence
  bool complete = true;            // false: an unnamed one whose text was too long to keep
  std::shared_ptr<const ParserSettings> parser;  // at its Parse; null: its meaning depends on none of them
  mutable size_t shape = 0;        // a hash of its parameter types and columns; 0: not known yet
  mutable std::string typed_body;  // the body with all parameter types; empty: not known yet

  [[nodiscard]] std::string_view text() const { return body().substr(0, body().find('\0')); }
  [[nodiscard]] std::string_view body_to_prepare() const { return typed_body.empty() ? body() : typed_body; }
  [[nodiscard]] std::string_view scope() const { return std::string_view(key).substr(body_size, scope_size); }
  void describe(size_t new_shape, std::string_view parameter_description) const;
  [[nodiscard]] std::string_view name() const { return {server_name.data(), kServerNameSize}; }
  [[nodiscard]] std::string_view body() const { return std::string_view(key).substr(0, body_size); }
};

std::array<char, kServerNameSize + 1> server_name_of(const StatementId& id);

// Whether it is a command such as SET, whose text means the same under `current` as at its Parse. A query that reads or
// switches the settings for it would only take the transaction's snapshot too early.
bool is_unaffected_command(const Statement& statement, const ParserSettings& current);

// One that is in no table and has no name on servers.
std::shared_ptr<Statement> make_unnamed(std::string_view body, std::shared_ptr<const ParserSettings> parser,
                                        sql::Quoting quoting = sql::Quoting::unknown);

class StatementTable {
 public:
  using Digest = std::array<uint8_t, 16> (*)(std::string_view bytes);
  explicit StatementTable(Digest digest) : digest_(digest) {}

  // The one Statement for this Parse body (what follows the name). `scope`: where its names are looked up, if not where most
  // clients' are: the same text means other tables there.
  StatementRef intern(std::string_view body, std::string_view scope = {}, const std::shared_ptr<const ParserSettings>& parser = {},
                      sql::Quoting quoting = sql::Quoting::unknown);
  // The same text has other parameter types or columns by now: whoever prepares it from now on gets this one, under another name on
  // servers. Clients that hold the old one keep its parameter types, as on a direct connection.
  StatementRef renew(const StatementRef& old, size_t shape, std::string_view parameter_description);
  [[nodiscard]] size_t size() const { return by_key_.size(); }
  // Forgets what no client holds any more. Called now and then: a statement that comes and goes is not rebuilt each time.
  void sweep();

 private:
  Digest digest_;
  std::unordered_map<std::string_view, StatementRef> by_key_;  // the key is a view of the value's
};

// A client's names. Made only when the client prepares its first statement.
class ClientStatements {
 public:
  [[nodiscard]] const StatementRef* find(std::string_view name) const {
    auto found = names_.find(name);
    return found == names_.end() ? nullptr : &found->second;
  }
  void set(std::string_view name, StatementRef statement) { names_.insert_or_assign(std::string(name), std::move(statement)); }
  [[nodiscard]] const std::string* name_of(std::string_view server_name) const;  // null: none is for that statement
  bool remove(std::string_view name);
  void clear() { names_.clear(); }
  void for_each_name(const std::function<void(std::string_view)>& visit) const {
    for (const auto& entry : names_) visit(entry.first);
  }
  [[nodiscard]] size_t size() const { return names_.size(); }

 private:
  struct Hash {
    using is_transparent = void;
    size_t operator()(std::string_view text) const { return std::hash<std::string_view>{}(text); }
  };
  std::unordered_map<std::string, StatementRef, Hash, std::equal_to<>> names_;
};

class ServerStatements {
 public:
  struct Known {
    StatementId id;
    size_t shape = 0;    // Statement::shape when this server prepared it; 0: not known yet
    uint64_t owner = 0;  // a client that has used it under other settings, which PostgreSQL may have parsed it with again
  };
  static constexpr size_t kNoShape = 2;  // fits no statement: their shapes are odd

  // Null: the server does not have it. It counts as used now.
  Known* use(const StatementId& id) {
    auto found = index_.find(id);
    if (found == index_.end()) return nullptr;
    if (found->second != order_.begin()) order_.splice(order_.begin(), order_, found->second);
    return &*found->second;
  }
  Known* find(const StatementId& id);
  void add(const StatementId& id);
  // The least recently used one, when there are more than `capacity`: it has been removed here and is to be closed.
  std::optional<StatementId> overflow(size_t capacity);
  void remove(const StatementId& id);
  // Back in, as the next to go: a Close that the server skipped. Its columns were forgotten.
  void restore(const StatementId& id, bool described = true);
  void invalidate();  // each one is prepared again before its next use
  void clear();
  [[nodiscard]] size_t size() const { return index_.size(); }

 private:
  std::list<Known> order_;  // most recently used first
  std::unordered_map<StatementId, std::list<Known>::iterator, StatementIdHash> index_;
};

}  // namespace pgdba::pool
