// The field replication_state of the member key and the REST API.
#pragma once

#include <string_view>

#include "model/local.h"

namespace pgdba::model {

inline std::string_view replication_state(const LocalPg& pg) {
  if (!pg.answers || !pg.answers->in_recovery) return {};
  if (!pg.answers->streaming_from.empty()) return "streaming";
  // The restore_command of a frozen standby is only a probe.
  const bool frozen = pg.loaded && pg.loaded->upstream == PgConfig::Upstream::frozen;
  return pg.answers->has_archive && !frozen ? "in archive recovery" : "";
}

}  // namespace pgdba::model
