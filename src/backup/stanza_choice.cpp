#include "backup/stanza_choice.h"

#include <fmt/format.h>

#include <algorithm>

#include "backup/recovery_target.h"

namespace pgdba::backup {

namespace {

// A backup waits up to a minute for its last segment.
constexpr Duration kArchivedWithBackup = 2min;

WallTime last_backup_time(const StanzaContent& content) {
  return content.stanza.backups.empty() ? WallTime{} : content.stanza.backups.back().stop;
}

// The time of a WAL file is its modification time, which a copy of the repository may not have preserved. The last
// segment of a backup was archived during that backup or soon after it, and before a later backup in any stanza ended.
bool has_copied_times(const StanzaContent& content, WallTime newest_backup_anywhere = {}) {
  if (content.stanza.backups.empty()) return false;
  const Backup& backup = content.stanza.backups.back();
  const auto segment = content.archive.segments.find(backup.wal_stop);
  if (segment == content.archive.segments.end()) return false;
  return segment->second > backup.stop + kArchivedWithBackup || segment->second < backup.start - kArchivedWithBackup ||
         (backup.stop < newest_backup_anywhere && segment->second >= newest_backup_anywhere);
}

WallTime last_wal_time(const StanzaContent& content) {
  WallTime last{};
  for (const auto& [name, time] : content.archive.segments) last = std::max(last, time);
  return last;
}

// A stanza becomes the current one when it is new, or when a rollback begins a timeline in it. A backup follows both.
bool may_have_become_current(const StanzaContent& content) {
  if (content.archive.segments.empty()) return false;
  if (content.stanza.backups.empty()) return true;
  const auto timeline_of = [](const std::string& segment) { return segment.substr(0, 8); };
  return timeline_of(content.archive.segments.rbegin()->first) > timeline_of(content.stanza.backups.back().wal_stop);
}

}  // namespace

std::string archive_directory(const Stanza& stanza) {
  return fmt::format("archive/{}/{}", stanza.name, stanza.archive_id);
}

std::optional<size_t> newest_stanza(const std::vector<StanzaContent>& stanzas) {
  const auto newest_backup = std::ranges::max_element(stanzas, {}, last_backup_time);
  const auto is_copied = [&](const StanzaContent& content) {
    return has_copied_times(content, last_backup_time(*newest_backup));
  };
  // No backup confirms the times of such a stanza, and none shows that it was left.
  const auto is_undated = [&](const StanzaContent& content) {
    return content.stanza.backups.empty() && last_wal_time(content) > last_backup_time(*newest_backup);
  };
  if (std::ranges::none_of(stanzas, is_copied)) {
    const auto last_write = [](const StanzaContent& content) {
      return std::pair(last_wal_time(content), last_backup_time(content));
    };
    const auto newest = std::ranges::max_element(stanzas, {}, last_write);
    if (!is_undated(*newest) && std::ranges::any_of(stanzas, is_undated)) return std::nullopt;
    return newest - stanzas.begin();
  }
  for (const StanzaContent& other : stanzas) {
    if (&other != &*newest_backup && may_have_become_current(other)) return std::nullopt;
  }
  return newest_backup - stanzas.begin();
}

std::string describe(const StanzaContent& content) {
  const Stanza& stanza = content.stanza;
  const std::string backups = stanza.backups.empty()
                                  ? "no backup"
                                  : fmt::format("backups from {} to {}", format_here(stanza.backups.front().stop),
                                                format_here(stanza.backups.back().stop));
  std::string wal = content.archive.segments.empty() ? "no WAL" : "last WAL " + format_here(last_wal_time(content));
  if (has_copied_times(content)) wal = "the times of its WAL were lost in a copy";
  return fmt::format("{} (PostgreSQL {}, {}, {})", stanza.name, stanza.postgres, backups, wal);
}

}  // namespace pgdba::backup
