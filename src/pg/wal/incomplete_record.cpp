#include "pg/wal/incomplete_record.h"

#include <fmt/format.h>

#include "net/log.h"
#include "os/durable.h"
#include "os/files.h"
#include "pg/conninfo.h"
#include "pg/wal/wal_reader.h"

namespace pgdba::pg {

namespace {

struct ChildTimeline {
  uint32_t timeline = 0;
  std::string history;
};

// The segment in which valid WAL ends.
struct EndSegment {
  Layout layout;
  model::Position end;
  uint64_t size = 0;

  [[nodiscard]] std::string path(uint32_t timeline) const {
    return layout.in_data("pg_wal/" + wal_file_name(timeline, end.lsn.bytes / size, size));
  }
};

// The upstream server's timeline that begins at `end`, if there is one.
Task<Result<std::optional<ChildTimeline>>> fetch_child_timeline(Server& server, HostPort upstream,
                                                                model::Position end) {
  const BootTime deadline = server.loop().after(3s);
  net::PgTarget target =
      target_for(upstream, server.settings().replication, "postgres", "pgdba_history_" + server.settings().name);
  target.replication = true;
  net::PgConnection db(server.loop());
  const auto open = co_await db.connect(std::move(target), deadline);
  if (!open) co_return std::unexpected(open.error());
  const auto system = co_await db.query("IDENTIFY_SYSTEM", {}, deadline);
  if (!system) co_return std::unexpected(system.error());
  ChildTimeline child;
  child.timeline = static_cast<uint32_t>(system->integer(0, "timeline").value_or(0));
  while (child.timeline > end.timeline) {
    const auto file = co_await db.query(fmt::format("TIMELINE_HISTORY {}", child.timeline), {}, deadline);
    if (!file) co_return std::unexpected(file.error());
    child.history = file->text(0, "content").value_or("");
    const auto ends = parse_history(child.history);
    if (ends.empty()) break;
    if (ends.rbegin()->first == end.timeline && ends.rbegin()->second == end.lsn) co_return child;
    child.timeline = ends.rbegin()->first;
  }
  co_return std::nullopt;
}

Result<void> create_child_segment(const EndSegment& segment, const ChildTimeline& child) {
  const std::string history = history_path(segment.layout, child.timeline), path = segment.path(child.timeline);
  if (!os::target_exists(history) || is_history_stub(history)) {
    if (auto written = os::write_durably(history, child.history); !written) return written;
  }
  if (os::target_exists(path) || os::read_file(history).value_or("") != child.history) return {};
  const std::string parent = segment.path(segment.end.timeline);
  const uint64_t bytes = segment.end.lsn.bytes % segment.size;
  std::string content = os::read_prefix(parent, bytes);
  if (content.size() != bytes) return fail(Errc::unavailable, "could not read " + parent);
  content.resize(segment.size);
  auto written = os::write_durably(path, content);
  if (written) log::info("postgres", "created {} with the complete records of the previous timeline", path);
  return written;
}

}  // namespace

Task<Result<void>> hide_incomplete_record(Server& server, model::PgConfig config) {
  const auto end = server.wal_end();
  const auto upstream = parse_conn_url(config.upstream_conn_url);
  if (config.upstream != model::PgConfig::Upstream::member || !server.has_incomplete_record() || !upstream)
    co_return Result<void>();
  net::Loop& loop = server.loop();
  const Layout& layout = server.settings().layout;
  const auto control =
      co_await read_control(loop, server.install(), layout.data_dir, loop.after(server.settings().start_timeout));
  if (!control) co_return std::unexpected(control.error());
  const EndSegment segment{layout, *end, control->segment_size};
  auto child = co_await fetch_child_timeline(server, *upstream, *end);
  if (!child)
    co_return std::unexpected(
        std::move(child.error()).context("while requesting the history of " + config.upstream_member));
  if (!*child) co_return Result<void>();
  const std::function<Result<void>()> create = [segment, child] { return create_child_segment(segment, **child); };
  co_return co_await server.on_files(create);
}

}  // namespace pgdba::pg
