// The small files by which a member remembers: the freeze record, "unusable", "novote", the nonces of its timelines.
//
// Writing and clearing: actions.h. Each file is written whole and fsynced; one that cannot be read means the worst.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "base/error.h"
#include "base/lsn.h"
#include "model/local.h"
#include "pg/layout.h"

namespace pgdba::pg {

Result<void> mark_unusable(const Layout& layout, const std::string& why);
Result<void> clear_unusable(const Layout& layout);
Result<std::optional<std::string>> unusable_why(const Layout& layout);  // nullopt: no mark; an error: cannot be read

bool has_novote(const Layout& layout);
// The same mark, of a clone or rewind that has ended: the data is whole (LocalPg::fresh_copy).
Result<void> mark_fresh_copy(const Layout& layout);
bool is_fresh_copy(const Layout& layout);
// What init_db() made, until it is first started as a primary (LocalPg::pristine). While pg_control still says the same,
// nothing was ever written in this data directory, by whomever it was started.
struct InitdbMark {
  uint64_t system_id = 0;
  Lsn checkpoint;
  bool operator==(const InitdbMark&) const = default;
};
Result<void> mark_initdb(const Layout& layout, const InitdbMark& mark);
Result<void> clear_initdb(const Layout& layout);
std::optional<InitdbMark> initdb_mark(const Layout& layout);  // nullopt, too: it cannot be read, so the data is somebody's
bool is_pristine(const std::optional<InitdbMark>& mark, const model::ControlFile& control);

// Data with which a cluster begins, until its roles are made there.
enum class FirstData {
  none,
  found,       // it was there before its cluster
  initdb,      // post_bootstrap is to run as well
  old_initdb,  // the same, of a version that left the mark behind when another member made the cluster: true in the first term only
};
Result<void> mark_first_data(const Layout& layout, bool after_initdb);
Result<void> clear_first_data(const Layout& layout);
FirstData first_data(const Layout& layout);

Result<std::map<uint32_t, std::string>> read_timeline_nonces(const Layout& layout);
// The value of pgdba.timelines, by which a standby cluster identifies this server's timelines: "NUMBER NONCE,...".
Result<std::string> recent_timeline_nonces(const Layout& layout);
std::map<uint32_t, std::string> parse_timeline_nonces(std::string_view text, char separator);

}  // namespace pgdba::pg
