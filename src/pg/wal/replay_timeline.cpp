#include "pg/wal/replay_timeline.h"

#include "pg/wal/known_histories.h"

namespace pgdba::pg {

namespace {

// A standby replays no timeline without its history file. If the one that was seen streaming is still the newest here,
// then the position lies in its history.
Task<std::optional<uint32_t>> timeline_by_history(Server& server, uint32_t streamed, Lsn replayed, BootTime deadline) {
  if (streamed == 0) co_return std::nullopt;
  std::function<Result<std::shared_ptr<const Histories>>()> read =
      [layout = server.settings().layout, known = server.histories()] { return known->read(layout); };
  auto now = co_await net::with_deadline(server.loop(), server.loop().offload(read), deadline);
  if (!now) co_return std::nullopt;
  const std::vector<History>& all = (*now)->all;
  if ((all.empty() ? 1 : all.back().timeline) != streamed) co_return std::nullopt;
  co_return timeline_at(all, streamed, replayed);
}

// This costs a login.
Task<std::optional<uint32_t>> timeline_by_asking(Server& server, BootTime deadline) {
  net::PgConnection self(server.loop());
  net::PgTarget target = server.local_target("pgdba");
  target.replication = true;
  target.settings.clear();
  auto open = co_await self.connect(std::move(target), deadline);
  if (!open) co_return std::nullopt;
  auto rows = co_await self.query("IDENTIFY_SYSTEM", {}, deadline);
  if (!rows) co_return std::nullopt;
  auto timeline = rows->integer(0, "timeline");
  if (!timeline || *timeline <= 0) co_return std::nullopt;
  co_return static_cast<uint32_t>(*timeline);
}

}  // namespace

Task<std::optional<uint32_t>> timeline_of_replay(Server& server, uint32_t streamed, Lsn replayed, BootTime deadline) {
  if (auto timeline = co_await timeline_by_history(server, streamed, replayed, deadline)) co_return timeline;
  co_return co_await timeline_by_asking(server, deadline);
}

}  // namespace pgdba::pg
