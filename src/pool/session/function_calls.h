// Decides what the function calls of a transaction can leave in the session (docs/design/function-calls.md).
//
// Invariant: trace::function, which causes the complete check, is taken from a statement only while the catalog is
// current, and only if no definition that the statement can reach is dynamic. It is added when the transaction ends if
// DDL has passed through this pooler, or if a trigger, view or other object that it has used may have left state.
#pragma once

#include "pool/session/session.h"

namespace pgdba::pool {

// The statements of the running transaction, in case they reach a function.
struct TransactionTexts {
  static constexpr size_t kLargest = 1 << 18, kKept = 1 << 14;

  void add(std::string_view text) {
    ++count;
    complete = complete && all.size() + text.size() < kLargest;
    if (complete) all.append(text).append(1, '\0');
  }
  void add_unknown() {
    ++count;
    complete = false;
  }
  void clear() {
    if (all.capacity() > kKept) std::string().swap(all);
    all.clear();
    count = 0;
    complete = true;
  }

  std::string all;  // each with its terminator
  size_t count = 0;
  bool complete = true;
  bool recorded = false;
};

class FunctionCalls : SessionPart {
 public:
  using SessionPart::SessionPart;
  void assigned();
  void record_texts() { texts_.recorded = true; }
  void note_text(std::string_view sql) {
    if (texts_.recorded) add_text(sql);
  }
  void note_prepared_text(std::string_view parse_body) {  // after the name
    if (texts_.recorded) add_prepared_text(parse_body);
  }
  void note_unknown_text() {
    if (texts_.recorded) texts_.add_unknown();
  }

  // Replaces trace::function with the effects of the calls, if they are known. `references`: all names of the
  // statement; null if they are not known.
  void resolve(Traces& traces, const References* references);
  // What the definitions of these functions spell out. Without a current catalog, the absence of trace::sequence is not
  // known.
  std::optional<uint32_t> current_kinds(const std::vector<std::string>& functions);
  void suspect_ddl(Ddl ddl);
  // The names whose definitions are read before the session query.
  References take_wanted() { return std::exchange(wanted_, {}); }

  void command_completed(std::string_view tag);
  [[nodiscard]] bool follows_transaction() const { return defines_ || texts_.count != 0 || state_.has(trace::call); }
  void transaction_ends();

 private:
  struct Name {
    VersionKey key;
    const SummaryRef* summary;  // null: it leads nowhere
  };

  void add_text(std::string_view sql);
  void add_prepared_text(std::string_view body);
  bool may_read_changes(std::string_view sql);
  [[nodiscard]] Ddl ddl_of() const;
  void want(const References& references);
  bool collect(const Traces& traces, const References& references, std::vector<Name>& names);
  bool is_eligible(const Traces& traces, const References& references);
  bool names_are_harmless(References references);
  bool objects_are_harmless();
  void apply(const Behavior& behavior, Traces& traces) const;

  // Of the running transaction.
  TransactionTexts texts_;
  References wanted_;
  std::vector<VersionKey> resolved_;  // names whose behavior is among its traces
  uint64_t ddl_count_ = 0;            // at its first call
  bool defines_ = false, defines_code_ = false;
  bool skipped_ = false;  // the objects of an earlier transaction of its pinned client were not followed
};

// The calls among the names, as far as they can be looked up.
References references_to(const std::vector<std::string>& functions, bool utf8);

}  // namespace pgdba::pool
