// Classifies a statement by what it does to its transaction.
//
// Effect is the full result, which transaction recovery needs. Ending is the part that the first words determine; it is
// cheap enough for every statement, and decides between "rolled back" (08006) and "not known" (08007) after a loss.
//
// Invariant: a text that can commit is never classified as Control::none or Control::begin, and in case of doubt its
// Ending is Ending::commit. Function calls are not considered here; traces.h finds them.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "base/sql_lexer.h"

namespace pgdba::pool {

enum class Ending : uint8_t {
  none,      // the transaction block continues
  rollback,  // later statements of the same pipeline are outside of the block
  commit,    // the block ends, and may commit
};

enum class Control : uint8_t {
  none,
  begin,
  commit,
  rollback,    // of the whole transaction
  standalone,  // outside of a transaction block, it can commit internally or behaves differently
  execute,     // EXECUTE, which depends on the prepared statement
  opaque,      // can commit at a point that the pooler does not control
};

enum class Access : uint8_t {
  none,
  read,
  may_write,
  write,  // its first statement takes a snapshot and normally assigns a transaction ID
};

struct Effect {
  Control control = Control::none;
  Access access = Access::none;
  bool copies = false;
  bool notifies = false;  // which needs a transaction ID only while it commits
  bool commits = false;   // its first statement asks for a commit

  [[nodiscard]] bool ends_transaction() const { return control == Control::commit || control == Control::rollback; }
  bool operator==(const Effect&) const = default;
};
inline constexpr Effect kOpaque{Control::opaque, Access::may_write}, kRead{Control::none, Access::read};

// The text can contain several statements.
Effect effect_of(std::string_view text, sql::Quoting quoting = sql::Quoting::unknown);
Ending ending_of(std::string_view text);

// Whether the first statement leaves the transaction without a snapshot, as SET and LOCK do. An internal statement must
// not take one before it.
bool begins_without_snapshot(std::string_view text);

// The text of a Parse, which is a single statement.
Ending ending_of_first_word(std::string_view text);
inline Ending ending_of_statement(std::string_view text) {
  // The first letter rules out most: only ABORT, COMMIT, END, EXECUTE, PREPARE and ROLLBACK can end a block.
  const char first = text.empty() ? '\0' : static_cast<char>(text[0] | 0x20);
  if (first >= 'f' && first <= 'z' && first != 'p' && first != 'r') return Ending::none;
  return ending_of_first_word(text);
}

inline bool begins_with_select(std::string_view text) {
  return text.size() > 6 && (text[0] | 0x20) == 's' && (text[2] | 0x20) == 'l';
}

// The effects of the unnamed statement and of the portals of one transaction.
class PortalEffects {
 public:
  void bind(std::string_view portal, Effect effect) {
    if (portal.empty())
      unnamed_ = effect;
    else
      bind_named(portal, effect);
  }
  [[nodiscard]] Effect of(std::string_view portal) const { return portal.empty() ? unnamed_ : of_named(portal); }
  void clear() { *this = {}; }
  [[nodiscard]] bool has_named() const { return !named_.empty(); }

  Effect unnamed_statement = kOpaque;

 private:
  void bind_named(std::string_view portal, Effect effect);
  [[nodiscard]] Effect of_named(std::string_view portal) const;

  Effect unnamed_ = kOpaque;
  std::map<std::string, Effect, std::less<>> named_;
};

}  // namespace pgdba::pool
