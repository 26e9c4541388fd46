#include "pg/archive/unreplayed_wal.h"

#include <unistd.h>

#include <utility>
#include <vector>

#include "net/process.h"
#include "os/durable.h"
#include "pg/archive/archive.h"
#include "pg/wal/history.h"
#include "pg/wal/wal_reader.h"

namespace pgdba::pg {

Task<Result<std::string>> find_unreplayed_wal(Server& server, model::Position replayed, uint64_t segment_size) {
  constexpr uint32_t kLaterTimelines = 4;
  const auto settings = server.inputs().standby_cluster.recovery;
  if (!settings.contains("restore_command")) co_return std::string();
  if (segment_size == 0) co_return fail(Errc::unavailable, "the WAL segment size is not known");
  // A partly replayed segment can end in an incomplete record, so it does not count.
  const uint64_t next = (replayed.lsn.bytes + segment_size - 1) / segment_size;
  std::vector<std::string> names;
  for (uint64_t segment = next; segment <= next + 1; ++segment)
    names.push_back(wal_file_name(replayed.timeline, segment, segment_size));
  for (uint32_t later = 1; later <= kLaterTimelines; ++later)
    names.push_back(history_file_name(replayed.timeline + later));

  const std::string copy = server.settings().layout.in_state("unreplayed");
  const BootTime deadline = server.loop().after(30s);
  ::unlink(copy.c_str());
  for (const std::string& name : names) {
    net::ProcessSpec spec;
    spec.argv = {"/bin/sh", "-c", fill_command(settings.at("restore_command"), copy, name)};
    spec.cwd = server.settings().layout.data_dir;
    const auto ran = co_await net::run_process(server.loop(), std::move(spec), deadline);
    const bool found = ran && ran->status.success() && os::target_exists(copy) &&
                       !(name.ends_with(".history") && is_history_stub(copy));
    ::unlink(copy.c_str());
    if (!ran) co_return tl::unexpected(ran.error());
    if (found) co_return name;
  }
  co_return std::string();
}

}  // namespace pgdba::pg
