#include "pg/archive/demoted_wal.h"

#include "os/durable.h"
#include "pg/archive/archive_gap.h"
#include "pg/wal/wal_reader.h"

namespace pgdba::pg {

Result<std::string> set_last_segment_aside(const Layout& layout, const ControlData& control,
                                           const model::Position& end) {
  using model::ControlState;
  const ControlState state = control.file.state;
  const bool was_primary =
      state == ControlState::shut_down || state == ControlState::shutting_down || state == ControlState::in_production;
  if (!was_primary || control.file.timeline != end.timeline || os::target_exists(layout.in_data("backup_label")))
    return std::string();
  const std::string name =
      wal_file_name(end.timeline, (end.lsn.bytes - 1) / control.segment_size, control.segment_size);
  const std::string mark = layout.in_data("pg_wal/archive_status/" + name);
  if (!os::target_exists(layout.in_data("pg_wal/" + name)) || os::target_exists(mark + ".done") ||
      os::target_exists(mark + ".ready"))
    return std::string();
  return set_copies_aside(layout, {name})
      .and_then([&] { return os::write_durably(mark + ".done", ""); })
      .transform([&] { return std::string(name); });
}

}  // namespace pgdba::pg
