#include "backup/catalog.h"

#include <fmt/format.h>

#include <algorithm>

#include "backup/current_stanza.h"
#include "backup/recovery_target.h"
#include "base/lsn.h"
#include "base/text.h"

namespace pgdba::backup {

namespace {

struct StanzaContent {
  Stanza stanza;
  Archive archive;
};

Result<Stanza> ask_stanza(Runner& runner, const Repository& repository) {
  const auto said = ask_pgbackrest(runner, repository, {"--output=json", "info"});
  if (!said) return std::unexpected(said.error());
  const std::string place = fmt::format("{} in {}", repository.plan.stanza, repository.plan.repo);
  // With the wrong key, pgBackRest decrypts garbage and may quote it, which is not valid JSON.
  if (said->find("CryptoError") != std::string::npos || said->find("FormatError") != std::string::npos) {
    return fail(Errc::denied, fmt::format("could not read {} {}: set PGDBA_BACKUP_KEY to its encryption key", place,
                                          repository.keys.cipher.empty() ? "without a key" : "with this key"));
  }
  auto stanzas = parse_info(*said);
  if (!stanzas) return std::unexpected(stanzas.error());
  const std::string problem = stanzas->empty() ? "no stanza was found" : stanzas->front().problem;
  if (problem.empty()) return std::move(stanzas->front());
  if (problem == "missing stanza path") {
    const auto others = list_repository(runner, repository, "backup").value_or(std::vector<std::string>());
    return fail(Errc::unavailable,
                fmt::format("could not find {}; check whether it was moved or is not mounted{}", place,
                            others.empty() ? "" : ", or select one of these with --stanza: " + join(others, ", ")));
  }
  return fail(Errc::unavailable, fmt::format("{} cannot be used: {}", place, problem.substr(0, problem.find('\n'))));
}

Result<StanzaContent> read_stanza(Runner& runner, const Repository& repository) {
  return ask_stanza(runner, repository).and_then([&](Stanza stanza) {
    return ask_pgbackrest(runner, repository, {"--recurse", "--output=json", "repo-ls", archive_directory(stanza)})
        .and_then(parse_archive)
        .transform([&](Archive archive) { return StanzaContent{std::move(stanza), std::move(archive)}; });
  });
}

// An interrupted command can leave a stanza with only its info files, and possibly with another key.
bool is_unused_stanza(Runner& runner, const Repository& repository, const std::string& stanza) {
  const auto has_only_info_files = [&](const std::string& kind) {
    const auto names = list_repository(runner, repository, kind + "/" + stanza);
    return names && std::ranges::all_of(*names, [&](const std::string& name) {
             return name.empty() || name.starts_with(kind + ".info");
           });
  };
  return has_only_info_files("backup") && has_only_info_files("archive");
}

// "shop-a1b2c3d4 (PostgreSQL 17, backups from … to …)"
std::string describe_stanza(Runner& runner, Repository repository, const std::string& name) {
  repository.plan.stanza = name;
  const auto stanza = ask_stanza(runner, repository);
  if (!stanza)
    return fmt::format("{} ({})", name, stanza.error().code == Errc::denied ? "needs another key" : "unreadable");
  if (stanza->backups.empty()) return fmt::format("{} (PostgreSQL {}, no backup)", name, stanza->postgres);
  return fmt::format("{} (PostgreSQL {}, backups from {} to {})", name, stanza->postgres,
                     format_here(stanza->backups.front().stop), format_here(stanza->backups.back().stop));
}

// `selection` explains the choice if there was one.
Result<StanzaContent> find_stanza(Runner& runner, Repository repository, const std::string& cluster,
                                  std::string& selection) {
  if (auto ours = check_not_wal_g(runner, repository); !ours) return std::unexpected(ours.error());
  const auto all = list_repository(runner, repository, "backup");
  if (!all) return std::unexpected(all.error());
  std::vector<std::string> names = *all;
  if (!cluster.empty()) std::erase_if(names, [&](const std::string& name) { return cluster_of(name) != cluster; });
  const bool several = std::ranges::any_of(
      names, [&](const std::string& name) { return cluster_of(name) != cluster_of(names.front()); });
  if (several || (names.empty() && !all->empty()))
    return fail(Errc::denied,
                fmt::format("{} has backups of {}; select one with --stanza", repository.plan.repo, join(*all, ", ")));
  std::vector<std::string> used, notes;
  for (const std::string& name : names) {
    if (is_unused_stanza(runner, repository, name)) {
      notes.push_back(fmt::format("ignoring stanza {}, which has no backup and no WAL", name));
    } else {
      used.push_back(name);
    }
  }
  if (used.empty()) return fail(Errc::denied, repository.plan.repo + " has no backup");
  const auto current = used.size() == 1 ? std::optional(used.front()) : read_current_stanza(runner, repository, used);
  if (!current) return std::unexpected(current.error());
  std::string others;
  for (const std::string& name : used)
    others += name == *current ? "" : "\n  " + describe_stanza(runner, repository, name);
  if (!*current)
    return fail(Errc::denied, fmt::format("{} does not record which stanza is current. Select one with --stanza:{}",
                                          repository.plan.repo, others));
  repository.plan.stanza = **current;
  auto content = read_stanza(runner, repository);
  if (content && content->stanza.backups.empty())
    content = fail(Errc::denied, fmt::format("the current stanza, {}, has no backup", **current));
  if (!content && !others.empty()) content.error().text += ". --stanza selects an earlier one:" + others;
  if (!others.empty())
    notes.push_back(fmt::format("using the current stanza, {}. --stanza selects another one:{}", **current, others));
  // An adopted stanza is not named after its cluster, unlike those that follow it.
  if (names.size() < all->size() && **current == cluster)
    notes.push_back("The cluster may have continued in another stanza; the repository has " + join(*all, ", "));
  selection = join(notes, "\n");
  return content;
}

}  // namespace

std::string archive_directory(const Stanza& stanza) {
  return fmt::format("archive/{}/{}", stanza.name, stanza.archive_id);
}

Result<std::vector<std::string>> list_repository(Runner& runner, Repository repository, const std::string& directory) {
  repository.plan.stanza.clear();
  std::vector<std::string> arguments = {"repo-ls"};
  if (!directory.empty()) arguments.push_back(directory);
  return ask_pgbackrest(runner, repository, arguments).transform([](const std::string& said) {
    return split(trim(said), '\n');
  });
}

Result<void> check_not_wal_g(Runner& runner, const Repository& repository) {
  auto names = list_repository(runner, repository, "");
  if (!names) return std::unexpected(names.error());
  if (std::ranges::none_of(*names,
                           [](const std::string& name) { return name == "basebackups_005" || name == "wal_005"; }))
    return {};
  return fail(Errc::denied,
              repository.plan.repo +
                  " contains WAL-G backups, which pgBackRest cannot read. Keep them for `wal-g backup-fetch` (see "
                  "docs/existing-server.md to adopt the result), and use another --repo for new backups");
}

Result<Catalog> ask_catalog(Runner& runner, Repository repository, const std::string& cluster,
                            uint32_t primary_timeline) {
  std::string selection;
  auto content = repository.plan.stanza.empty() ? find_stanza(runner, repository, cluster, selection)
                                                : read_stanza(runner, repository);
  if (!content) return std::unexpected(content.error());
  Stanza& stanza = content->stanza;
  Archive& archive = content->archive;
  repository.plan.stanza = stanza.name;
  const std::string directory = archive_directory(stanza);
  drop_foreign_timelines(archive, stanza.backups, primary_timeline);
  const auto read_forks = [&](uint32_t timeline) {
    if (timeline <= 1) return std::vector<Fork>();
    // A timeline that began before the archiving did has no history there, and no backup before it.
    return parse_forks(
        ask_pgbackrest(runner, repository, {"repo-get", fmt::format("{}/{:08X}.history", directory, timeline)})
            .value_or(""));
  };
  std::vector<Fork> forks = read_forks(archive.timeline);
  mark_abandoned(stanza.backups, archive, forks);
  Catalog out{stanza, spans(stanza.backups, archive, forks), std::nullopt, archive.bytes};
  out.history_gaps = find_history_gaps(stanza.backups, archive, forks, read_forks);
  for (auto gap = out.history_gaps.rbegin(); gap != out.history_gaps.rend(); ++gap)
    out.spans.insert(out.spans.begin(), gap->spans.begin(), gap->spans.end());
  for (Span& span : out.spans) {  // a backup ends within the second that pgBackRest names
    span.from += 1s;
    span.to = std::max(span.to, span.from);
  }
  if (!archive.segments.empty()) out.newest_wal = archive.segments.rbegin()->second;
  for (const Backup& backup : stanza.backups) out.stored += backup.stored;
  out.earlier = list_repository(runner, repository, "backup").value_or(std::vector<std::string>());
  std::erase_if(out.earlier, [&](const std::string& name) {
    return name == stanza.name || cluster_of(name) != cluster_of(stanza.name) ||
           is_unused_stanza(runner, repository, name);
  });
  out.archive = std::move(archive);
  out.forks = std::move(forks);
  out.selection = std::move(selection);
  return out;
}

WalRoute Catalog::route(const Backup& backup) const {
  for (const HistoryGap& gap : history_gaps) {
    WalRoute found = route_from(backup, gap.archive, gap.forks, stanza.backups);
    if (!found.files.empty()) return found;
  }
  return route_from(backup, archive, forks, stanza.backups);
}

wire::jobs::Listing listing_of(const Catalog& catalog) {
  wire::jobs::Listing out;
  out.stanza = catalog.stanza.name;
  out.postgres = catalog.stanza.postgres;
  out.stored_bytes = catalog.stored;
  out.timeline = catalog.archive.timeline;
  out.other_stanzas = catalog.earlier;
  if (!catalog.selection.empty()) out.selection = catalog.selection;
  for (const Span& span : catalog.spans) {
    out.restorable.push_back({span.from, span.to, span.backups, {}});
    if (!span.missing.empty()) out.restorable.back().missing.value = span.missing;
  }
  for (const Backup& backup : catalog.stanza.backups) {
    out.backups.push_back({.label = backup.label,
                           .type = backup.type,
                           .start = backup.start,
                           .stop = backup.stop,
                           .lsn = Lsn{backup.lsn_stop},
                           .abandoned = backup.abandoned,
                           .bytes = backup.size,
                           .stored_bytes = backup.stored,
                           .damaged = backup.damaged});
  }
  return out;
}

Catalog catalog_of(const wire::jobs::Listing& listing) {
  Catalog out;
  out.stanza.name = listing.stanza;
  out.stanza.postgres = listing.postgres;
  out.stored = listing.stored_bytes;
  out.archive.timeline = listing.timeline;
  out.earlier = listing.other_stanzas;
  out.selection = listing.selection.value_or("");
  for (const wire::jobs::ListedSpan& span : listing.restorable)
    out.spans.push_back({span.from, span.to, span.backups, span.missing.value.value_or("")});
  for (const wire::jobs::ListedBackup& listed : listing.backups) {
    Backup& backup = out.stanza.backups.emplace_back();
    backup.label = listed.label;
    backup.type = listed.type;
    backup.start = listed.start;
    backup.stop = listed.stop;
    backup.lsn_stop = listed.lsn.bytes;
    backup.size = listed.bytes;
    backup.stored = listed.stored_bytes;
    backup.damaged = listed.damaged;
    backup.abandoned = listed.abandoned;
  }
  return out;
}

}  // namespace pgdba::backup
