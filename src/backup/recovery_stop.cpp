#include "backup/recovery_stop.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "backup/catalog.h"
#include "backup/stop_search.h"
#include "os/files.h"
#include "pg/wal/wal_reader.h"

namespace pgdba::backup {

namespace {

constexpr Duration kSearchProgress = 5s;

Result<void> fetch_segment(Runner& runner, const Repository& repository, const std::string& data_dir,
                           const std::string& name, const std::string& path) {
  const auto done = pgbackrest(runner, repository, {"--pg1-path=" + data_dir, "archive-get", name, path}, kLongWork);
  if (done) return {};
  return fail(Errc::invalid, fmt::format("the WAL can only be read until segment {}: {}", name, done.error().text));
}

// Calls `search` with a function that provides the segments of the archive.
template <class Search>
auto search_archive(Runner& runner, const Repository& repository, const RestoreOrder& order, std::string_view subject,
                    const Say& say, const Search& search) -> decltype(search(FetchSegment())) {
  const std::string path = order.data_dir + "/pg_wal/pgdba_search";
  BootTime next_report = runner.loop().after(kSearchProgress);
  auto found = search([&](const std::string& name) {
    if (runner.loop().now() >= next_report) {
      say(fmt::format("searching for {} in {}", subject, name));
      next_report = runner.loop().after(kSearchProgress);
    }
    return fetch_segment(runner, repository, order.data_dir, name, path).transform([&] { return std::string(path); });
  });
  if (auto removed = os::remove_tree(path); !removed) return std::unexpected(removed.error());
  return found;
}

// The segment in which a timeline ended is archived only under the name of the next timeline. Recovery along the
// earlier timeline finds this copy in pg_wal.
Result<void> provide_fork_segment(Runner& runner, const Repository& repository, const std::string& data_dir,
                                  const WalRoute& route, const WalRecord& last) {
  const uint64_t segment = (last.end - 1) / route.segment_size;
  const std::string& archived = route.files[segment - route.first].name;
  const std::string needed = pg::wal_file_name(route.timeline_of(last.start), segment, route.segment_size);
  if (archived == needed) return {};
  return fetch_segment(runner, repository, data_dir, archived, data_dir + "/pg_wal/" + needed).and_then([&] {
    return os::write_atomic(fmt::format("{}/pg_wal/archive_status/{}.done", data_dir, needed), "");
  });
}

// PostgreSQL needs the history file of its target timeline, and reads it from pg_wal if the archive lacks it. The
// history of a later timeline has the same lines.
Result<void> provide_history(const std::string& data_dir, const WalRoute& route, uint32_t timeline) {
  if (timeline == route.timeline) return {};
  std::string text;
  for (const Fork& fork : route.forks) {
    if (fork.timeline < timeline)
      text += fmt::format("{}\t{}\tno recovery target specified\n", fork.timeline, format_lsn(Lsn{fork.end}));
  }
  if (text.empty()) return {};
  return os::write_atomic(fmt::format("{}/pg_wal/{:08X}.history", data_dir, timeline), text);
}

Result<void> append_settings(const std::string& data_dir, const std::string& settings) {
  const std::string path = data_dir + "/postgresql.auto.conf";
  return os::read_file(path).and_then(
      [&](const std::string& text) { return os::write_atomic(path, text + "\n" + settings); });
}

// For a search that reached the end of the route without passing the target. The result is a warning, or empty.
Result<std::string> check_end_of_route(const RestoreOrder& order, const Backup& backup, const WalRoute& route) {
  const RecoveryTarget& target = order.target;
  const WalRoute::File& last = route.files.back();
  if (target.kind == RecoveryTarget::Kind::latest) return std::string();
  if (target.kind == RecoveryTarget::Kind::time && target.time <= std::max<WallTime>(last.archived, backup.stop + 1s))
    return fmt::format(
        "the archive has no commit after the target; a transaction that committed after {} was closed for archiving "
        "is not restored",
        last.name);
  return fail(Errc::not_found, fmt::format("the WAL after {} does not reach {}: it ends with {}", order.label,
                                           describe(target), last.name));
}

void note_gap(const Catalog& catalog, const std::string& label, RecoveryStop& stop) {
  for (const Span& span : catalog.spans) {
    if (span.missing.empty() || std::ranges::count(span.backups, label) == 0) continue;
    stop.at_gap = true;
    stop.warnings.push_back(fmt::format("the archive lacks {}, so transactions after {} are not restored", span.missing,
                                        format_here(span.to)));
  }
}

// "shop, sales"; empty if the query returns no row.
Result<std::string> list_names(PrivateServer& server, std::string_view query) {
  return server
      .ask(fmt::format("SELECT string_agg(quote_ident(name), ', ') AS names FROM ({}) AS t (name)", query), kLongWork)
      .transform([](const net::Rows& rows) { return std::string(rows.text(0, "names").value_or("")); });
}

}  // namespace

Result<RecoveryStop> prepare_recovery(Runner& runner, const Repository& repository, const RestoreOrder& order,
                                      const Say& say) {
  const auto catalog = ask_catalog(runner, repository, {}, order.timeline);
  if (!catalog) return std::unexpected(catalog.error());
  const std::vector<Backup>& backups = catalog->stanza.backups;
  const auto backup = std::ranges::find(backups, order.label, &Backup::label);
  if (backup == backups.end()) return fail(Errc::invalid, fmt::format("backup {} has expired", order.label));
  RecoveryStop out{backup->lsn_stop};
  if (backup->damaged)
    out.warnings.push_back(fmt::format(
        "backup {} is damaged, so the restored data has pages with invalid checksums; --backup LABEL selects another "
        "backup",
        order.label));
  if (order.target.kind == RecoveryTarget::Kind::backup) return out;
  if (auto reaches = check_backup_reaches(*backup, order.target); !reaches) return std::unexpected(reaches.error());
  const WalRoute route = catalog->route(*backup);
  if (route.files.empty())
    return fail(Errc::invalid, fmt::format("the archive lacks the WAL that follows backup {}", order.label));

  const auto found = search_archive(
      runner, repository, order, "the recovery target", say,
      [&](const FetchSegment& fetch) { return find_stop(route, order.target, backup->lsn_stop, fetch); });
  if (!found) return std::unexpected(found.error());
  if (!found->reached) {
    const auto warning = check_end_of_route(order, *backup, route);
    if (!warning) return std::unexpected(warning.error());
    if (!warning->empty()) out.warnings.push_back(*warning);
  }
  if (order.target.kind == RecoveryTarget::Kind::latest) note_gap(*catalog, order.label, out);
  std::string settings = "recovery_target = 'immediate'\nrecovery_target_timeline = 'current'\n";
  if (const auto& last = found->last) {
    const uint32_t timeline = route.timeline_of(last->start);
    // "current" needs no history file, which the archive lacks for a timeline that began before archiving did.
    const bool same = backup->wal_stop.starts_with(fmt::format("{:08X}", timeline));
    settings = fmt::format("recovery_target_timeline = '{}'\n", same ? "current" : std::to_string(timeline));
    if (auto provided = same ? Result<void>() : provide_history(order.data_dir, route, timeline); !provided)
      return std::unexpected(provided.error());
    out.end = last->end;
    // `latest` also includes what is archived during the replay, unless all WAL must be checked for tablespaces first.
    out.exact =
        order.target.kind != RecoveryTarget::Kind::latest || timeline != route.timeline || order.replay_tablespaces;
    if (out.exact)
      settings +=
          fmt::format("recovery_target_lsn = '{}'\nrecovery_target_inclusive = on\n", format_lsn(Lsn{last->start}));
    if (auto provided = provide_fork_segment(runner, repository, order.data_dir, route, *last); !provided)
      return std::unexpected(provided.error());
  }
  return append_settings(order.data_dir, settings).transform([&] { return out; });
}

Result<std::vector<std::string>> tablespaces_to_replay(Runner& runner, const Repository& repository,
                                                       const RestoreOrder& order, const RecoveryStop& stop,
                                                       const Say& say) {
  const auto catalog = ask_catalog(runner, repository, {}, order.timeline);
  if (!catalog) return std::unexpected(catalog.error());
  const auto backup = std::ranges::find(catalog->stanza.backups, order.label, &Backup::label);
  if (backup == catalog->stanza.backups.end())
    return fail(Errc::invalid, fmt::format("backup {} has expired", order.label));
  Backup from_start = *backup;  // recovery also replays the WAL that was written during the backup
  from_start.wal_stop = backup->wal_start;
  const WalRoute route = catalog->route(from_start);
  return search_archive(runner, repository, order, "tablespaces", say,
                        [&](const FetchSegment& fetch) { return find_created_tablespaces(route, stop.end, fetch); });
}

Result<void> check_recovery(PrivateServer& server, const RecoveryStop& stop, Restored& restored) {
  const std::vector<Fork> forks = parse_forks(restored.history);
  const uint64_t end = forks.empty() ? 0 : forks.back().end;
  if (stop.exact ? end != stop.end : end < stop.end)
    return fail(Errc::invalid, fmt::format("recovery ended at {}, but the target is at {}", format_lsn(Lsn{end}),
                                           format_lsn(Lsn{stop.end})));
  restored.warnings = stop.warnings;
  // DROP DATABASE sets datconnlimit to -2 and removes the files before it commits.
  const auto databases = list_names(
      server, "SELECT datname FROM pg_database WHERE datconnlimit = -2 OR coalesce(pg_database_size(oid), 0) = 0");
  const auto tablespaces = list_names(server,
                                      "SELECT spcname FROM pg_tablespace WHERE spcname NOT IN ('pg_default', "
                                      "'pg_global') AND (pg_stat_file('pg_tblspc/' || oid, true)).isdir IS NULL");
  const auto prepared = list_names(server, "SELECT gid FROM pg_prepared_xacts");
  for (const auto* names : {&databases, &tablespaces, &prepared}) {
    if (!*names) return std::unexpected(Error(names->error()).context("could not check the restored data"));
  }
  if (!databases->empty())
    restored.warnings.push_back(
        fmt::format("database {} is unusable: DROP DATABASE had started before the recovery target", *databases));
  if (!tablespaces->empty())
    restored.warnings.push_back(
        fmt::format("tablespace {} is unusable: DROP TABLESPACE had started before the recovery target", *tablespaces));
  if (!prepared->empty())
    restored.warnings.push_back(fmt::format(
        "prepared transactions hold their locks until COMMIT PREPARED or ROLLBACK PREPARED: {}", *prepared));
  restored.complete = !stop.at_gap && databases->empty() && tablespaces->empty();
  return {};
}

}  // namespace pgdba::backup
