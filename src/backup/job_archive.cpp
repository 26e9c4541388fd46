// Jobs that make sure that the WAL is in the repository. A successful archive_command is not taken as proof.
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <csignal>
#include <thread>

#include "backup/current_stanza.h"
#include "backup/job.h"
#include "base/text.h"
#include "pg/archive/archive_queue.h"
#include "pg/server/processes.h"
#include "pg/wal/history.h"
#include "wire/probe_sql.h"

namespace pgdba::backup {

namespace {

constexpr Duration kArchiving = 60s;
constexpr Duration kRequeueing = 5s;  // for the agent to undo an ALTER SYSTEM

// Valid only on a primary.
uint32_t current_timeline(const pg::Layout& layout) {
  const auto histories = pg::read_histories(layout);
  return histories && !histories->empty() ? histories->back().timeline : 1;
}

bool is_queued(const Job& job, const std::string& name) {
  return os::exists(job.layout.in_data(fmt::format("pg_wal/archive_status/{}.ready", name)));
}

Result<bool> repository_has_segment(Job& job, const Repository& repository, const Stanza& stanza,
                                    const std::string& segment) {
  const auto names = list_repository(job.runner, repository, archive_directory(stanza) + "/" + segment.substr(0, 16));
  if (!names) return std::unexpected(names.error());
  return std::ranges::any_of(
      *names, [&](const std::string& name) { return name.starts_with(segment + "-") && !name.ends_with(".tmp"); });
}

// PostgreSQL archives a history file only on the member that created it, which may have been lost before it could.
// Returns whether any file was archived. One that cannot be archived remains a gap in the catalog.
bool archive_missing_histories(Job& job, const Repository& repository, const Stanza& stanza) {
  const auto histories = pg::read_histories(job.layout);
  if (!histories || histories->empty() || stanza.backups.empty()) return false;
  const auto present = list_repository(job.runner, repository, archive_directory(stanza));
  if (!present) return false;
  bool archived = false;
  for (const pg::History& history : *histories) {
    const std::string name = pg::history_file_name(history.timeline);
    const bool needed = name.substr(0, 8) > stanza.backups.front().wal_start.substr(0, 8);
    if (!needed || is_queued(job, name) || std::ranges::count(*present, name) > 0) continue;
    const auto pushed = ask_pgbackrest(
        job.runner, repository,
        {"--pg1-path=" + job.layout.data_dir, "archive-push", pg::history_path(job.layout, history.timeline)});
    say(pushed ? "archived the missing " + name : fmt::format("could not archive {}: {}", name, pushed.error().text));
    archived = archived || pushed.has_value();
  }
  return archived;
}

// WAL that a failed leader had not archived is archived by its agent, or within two minutes by this one
// (pg/archive/archive_gap.h).
void wait_for_earlier_timelines(Job& job, const Repository& repository, const std::string& newest_segment) {
  const std::string timeline = newest_segment.substr(0, 8);
  if (timeline == "00000001") return;
  std::string told;
  for (const BootTime enough = job.runner.loop().after(150s); job.runner.loop().now() < enough;
       std::this_thread::sleep_for(2s)) {
    const auto catalog = ask_catalog(job.runner, repository);
    const std::string missing = catalog && !catalog->spans.empty() ? catalog->spans.back().missing : "";
    if (missing.empty() || missing.starts_with(timeline)) return;
    if (std::exchange(told, missing) != missing)
      say(fmt::format("waiting until {} of an earlier leader is archived", missing));
  }
}

std::string why_still_queued(Job& job, const std::string& segment) {
  const auto failure = job.ask(job.socket(), pg::kFailingSegmentQuery, 2s);
  if (!failure || failure->empty()) return fmt::format("WAL archiving is falling behind: {} is still queued", segment);
  return fmt::format("archive_command fails for {}", failure->text(0, "last_failed_wal").value_or(""));
}

Result<void> wait_until_archived(Job& job, const Repository& repository, const std::string& segment) {
  net::Loop& loop = job.runner.loop();
  const BootTime deadline = loop.after(kArchiving);
  std::optional<Catalog> catalog;
  for (std::optional<BootTime> give_up;; std::this_thread::sleep_for(500ms)) {
    for (; is_queued(job, segment); std::this_thread::sleep_for(20ms)) {
      if (loop.now() >= deadline) return fail(Errc::timeout, why_still_queued(job, segment));
    }
    if (!catalog) {
      auto read = ask_catalog(job.runner, repository);
      if (!read) return std::unexpected(read.error());
      catalog = std::move(*read);
      archive_missing_histories(job, repository, catalog->stanza);
    }
    const auto found = repository_has_segment(job, repository, catalog->stanza, segment);
    if (!found) return std::unexpected(found.error());
    if (*found) return {};
    if (!give_up) give_up = loop.after(kRequeueing);
    if (loop.now() >= *give_up && !is_queued(job, segment))
      return fail(Errc::unavailable,
                  fmt::format("{} is not in the repository, although PostgreSQL has nothing left to archive; check "
                              "archive_mode and archive_command",
                              segment));
  }
}

void reload_postgres(const pg::Layout& layout) {
  if (const auto postmaster = pg::living_postmaster(layout)) ::kill(*postmaster, SIGHUP);
}

}  // namespace

// pgBackRest refuses a server that still has the previous archive_command.
void wait_for_archive_command(Job& job, const std::string& stanza) {
  for (const BootTime enough = job.runner.loop().after(10s); job.runner.loop().now() < enough;
       std::this_thread::sleep_for(100ms)) {
    const auto rows = job.ask(job.socket(),
                              "SELECT current_setting('archive_command') AS command, "
                              "current_setting('archive_library', true) AS library",
                              2s);
    if (!rows || (rows->text(0, "command").value_or("").find(stanza) != std::string_view::npos &&
                  rows->text(0, "library").value_or("").empty()))
      return;
  }
}

Result<Catalog> verify_archive(Job& job, const Repository& repository) {
  // Before the repository is listed, so that the segment must be in the listing.
  const std::string segment = pg::newest_archived_segment(job.layout, current_timeline(job.layout));
  auto catalog = ask_catalog(job.runner, repository);
  if (catalog && archive_missing_histories(job, repository, catalog->stanza))
    catalog = ask_catalog(job.runner, repository);
  // A timeline that a copy of the cluster has archived must not make the leader's backups look abandoned.
  if (catalog && job.member.leads && !catalog->stanza.backups.empty() && catalog->stanza.backups.back().abandoned &&
      current_timeline(job.layout) < catalog->archive.timeline)
    catalog = ask_catalog(job.runner, repository, {}, current_timeline(job.layout));
  if (!catalog || catalog->spans.empty() || !catalog->spans.back().missing.empty()) return catalog;
  const Backup* newest = newest_usable(catalog->stanza.backups);
  if (newest == nullptr || segment <= newest->wal_stop) return catalog;
  const auto found = repository_has_segment(job, repository, catalog->stanza, segment);
  if (!found) return std::unexpected(found.error());
  if (!*found && !is_queued(job, segment)) catalog->spans.back().missing = segment;
  return catalog;
}

Result<void> record_stanza_job(Job& job, const jobs::RecordStanza& /*order*/) {
  const auto turn = job.turn("stanza update", kQuestion);
  if (!turn) return std::unexpected(turn.error());
  return job.repository().and_then(
      [&](const Repository& own) { return record_current_stanza(job.runner, own, job.scratch.path); });
}

Result<jobs::Flushed> flush_job(Job& job, const jobs::Flush& /*order*/) {
  const auto repository = job.repository();
  if (!repository) return std::unexpected(repository.error());
  // A commit after the recovery target, by which a recovery to a time detects that it has arrived.
  const std::string sql = wire::probe_transaction(wire::kProbeWrite, "SELECT txid_current() AS xid");
  const auto commit = job.ask(job.socket(), sql);
  if (!commit) return fail(Errc::unavailable, commit.error().text);
  const auto file = job.ask(job.socket(), "SELECT pg_walfile_name(pg_switch_wal()) AS name");
  if (!file) return fail(Errc::unavailable, file.error().text);
  const std::string segment(file->text(0, "name").value_or(""));
  if (auto archived = wait_until_archived(job, *repository, segment); !archived)
    return fail(Errc::unavailable, archived.error().text);
  wait_for_earlier_timelines(job, *repository, segment);
  return jobs::Flushed{commit->integer(0, "xid").value_or(0)};
}

Result<jobs::UndoneOverrides> undo_overrides_job(Job& job, const jobs::UndoOverrides& order) {
  const std::vector<std::string> names = pg::archive_overrides(job.layout);
  struct stat file{};
  if (names.empty() || ::stat(job.layout.auto_conf().c_str(), &file) != 0) return {};
  const int64_t since = std::min<int64_t>(file.st_mtime, order.since.value_or(file.st_mtime)) - 1;
  // SQL cannot lose a concurrent ALTER SYSTEM. The file is edited only if that fails, as with allow_alter_system=off.
  for (const std::string& name : names) (void)job.ask(job.socket(), "ALTER SYSTEM RESET " + name, 5s);
  if (auto removed = pg::remove_archive_overrides(job.layout); !removed) return std::unexpected(removed.error());
  reload_postgres(job.layout);
  if (job.member.leads) {
    wait_for_archive_command(job, job.member.stanza());
    std::this_thread::sleep_for(500ms);  // for a command that is still running
    // pgBackRest accepts a segment that it already has. The reload wakes the archiver.
    if (!pg::requeue_segments(job.layout, current_timeline(job.layout), wire::at_epoch_second(since)).empty())
      reload_postgres(job.layout);
  }
  return jobs::UndoneOverrides{names};
}

}  // namespace pgdba::backup
