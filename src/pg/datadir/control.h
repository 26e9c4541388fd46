// pg_controldata's answer.
#pragma once

#include <map>
#include <string>

#include "base/error.h"
#include "base/lsn.h"
#include "model/local.h"
#include "net/loop.h"
#include "net/task.h"
#include "pg/server/install.h"

namespace pgdba::pg {

struct ControlData {
  model::ControlFile file;
  Lsn redo;                            // of the latest checkpoint
  Lsn min_recovery;                    // the data is inconsistent until WAL is replayed up to here
  uint32_t min_recovery_timeline = 0;  // 0: none
  uint64_t segment_size = 16 << 20;
  // With which its primary ran when it last said so in WAL, by the names of the settings ("max_connections" to "100").
  std::map<std::string, std::string> settings;
};

// Text of `LC_ALL=C pg_controldata`. invalid: something needed is missing.
Result<ControlData> parse_controldata(std::string_view text);
// A look at the file alone, cheap enough for a loop. Whether the file is whole only read_control() tells. not_found: there is none.
struct ControlGlance {
  model::ControlState state = model::ControlState::unknown;
  uint32_t timeline = 0;  // of the latest checkpoint
};
Result<ControlGlance> glance_at_control(const std::string& data_dir);
// "shut down" is there, which a server writes once its last backend has gone.
bool says_shut_down(const std::string& data_dir);
Task<Result<ControlData>> read_control(net::Loop& loop, const Install& install, std::string data_dir,
                                       BootTime deadline);

}  // namespace pgdba::pg
