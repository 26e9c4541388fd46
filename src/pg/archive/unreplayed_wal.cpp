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

// Whether the file has nothing to replay after `replayed`: it ends with the shutdown checkpoint of a demotion there, or
// with a record that continues in the next segment.
static bool is_fully_replayed(const std::string& path, const model::Position& replayed, uint64_t segment_size) {
  bool needs_next = false;
  WalReader reader(segment_size, [&](uint32_t, uint64_t segment) {
    needs_next = segment != replayed.lsn.bytes / segment_size;
    return needs_next ? std::string() : path;
  });
  reader.use(replayed.timeline);
  if (!reader.seek_page(replayed.lsn.bytes)) return needs_next;
  bool shut_down = false;
  while (reader.step()) {
    if (reader.end() > replayed.lsn.bytes) return false;
    shut_down = reader.end() == replayed.lsn.bytes && reader.is_shutdown_checkpoint();
  }
  return needs_next || shut_down;
}

Task<Result<std::string>> find_unreplayed_wal(Server& server, model::Position replayed, uint64_t segment_size) {
  constexpr uint32_t kLaterTimelines = 4;
  const auto settings = server.inputs().standby_cluster.recovery;
  if (!settings.contains("restore_command")) co_return std::string();
  if (segment_size == 0) co_return fail(Errc::unavailable, "the WAL segment size is not known");
  const uint64_t current = replayed.lsn.bytes / segment_size;
  const uint64_t next = (replayed.lsn.bytes + segment_size - 1) / segment_size;
  std::vector<std::string> names;
  for (uint64_t segment = current; segment <= next + 1; ++segment)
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
    const bool partly_replayed = current != next && name == names.front();
    const bool found = ran && ran->status.success() && os::target_exists(copy) &&
                       !(name.ends_with(".history") && is_history_stub(copy)) &&
                       !(partly_replayed && is_fully_replayed(copy, replayed, segment_size));
    ::unlink(copy.c_str());
    if (!ran) co_return std::unexpected(ran.error());
    if (found) co_return name;
  }
  co_return std::string();
}

}  // namespace pgdba::pg
