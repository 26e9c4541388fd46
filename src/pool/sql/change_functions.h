// Finds the names of the functions that decode logical changes, such as pg_logical_slot_get_changes(), in SQL text.
//
// Invariant: a name is found wherever it stands, in any case, and however the text is divided. A string can be run by
// EXECUTE, so it counts as well.
#pragma once

#include <cstdint>
#include <string_view>

namespace pgdba::pool {

bool names_change_function(std::string_view text);

// For a text that arrives in pieces.
class ChangeFunctionScanner {
 public:
  // True: a name ends in this piece.
  bool scan(std::string_view piece);

 private:
  uint8_t matched_ = 0;  // the length of the name's beginning with which the last piece ended
};

}  // namespace pgdba::pool
