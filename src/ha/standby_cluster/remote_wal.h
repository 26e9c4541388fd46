// Compares local WAL with that of a server whose timelines this cluster did not number.
//
// Invariant (C2): two timelines with the same number are the same only if they begin at the same position and their
// marks do not differ. Two sites that are promoted independently can agree in both number and position.
#pragma once

#include <map>
#include <string>

#include "ha/view.h"

namespace pgdba::ha {

enum class WalRelation {
  ancestor,      // streaming can continue
  ahead,         // on the source's timeline, past its end
  diverged,      // pg_rewind can repair this
  collision,     // one number denotes two timelines, which pg_rewind would not notice
  other_system,  // the system identifiers differ
};

// `local` must have a control file. `end` is the end of its WAL.
WalRelation compare_wal(const model::LocalPg& local, const model::Position& end, const UpstreamHistory& source);

// The marks of the source's most recent timelines.
std::map<uint32_t, std::string> marks_of(const UpstreamHistory& source);

// The mark of a timeline that pgdba did not begin. Every member derives the same one.
std::string derived_mark(Lsn begin);
bool is_derived_mark(const std::string& mark);

}  // namespace pgdba::ha
