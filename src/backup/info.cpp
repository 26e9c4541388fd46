#include "backup/info.h"

#include <algorithm>

#include "base/lsn.h"
#include "wire/json_value.h"

namespace pgdba::backup {

namespace {

// pgBackRest's codes for a stanza: these two are fine, or will be with the first backup.
constexpr int64_t kOk = 0;
constexpr int64_t kNoBackups = 2;

WallTime at_second(const wire::JsonValue& times, std::string_view name) {
  return WallTime(std::chrono::seconds(times.integer(name)));
}

Backup read_backup(const wire::JsonValue& json) {
  Backup out;
  out.label = json.text("label");
  out.type = json.text("type");
  out.start = at_second(json["timestamp"], "start");
  out.stop = at_second(json["timestamp"], "stop");
  out.wal_start = json["archive"].text("start");
  out.wal_stop = json["archive"].text("stop");
  if (auto lsn = parse_lsn(json["lsn"].text("stop"))) out.lsn_stop = lsn->bytes;
  out.size = static_cast<uint64_t>(json["info"].integer("size"));
  out.stored = static_cast<uint64_t>(json["info"]["repository"].integer("delta"));
  out.damaged = json.boolean("error");
  return out;
}

}  // namespace

Result<std::vector<Stanza>> parse_info(std::string_view json) {
  auto value = wire::parse_json_value(json);
  if (!value) return std::unexpected(std::move(value.error()).context("pgbackrest info"));
  const auto* stanzas = value->as_list();
  if (stanzas == nullptr) return fail(Errc::invalid, "pgbackrest info: no list of stanzas");
  std::vector<Stanza> out;
  for (const wire::JsonValue& json_of_one : *stanzas) {
    Stanza stanza;
    stanza.name = json_of_one.text("name");
    const int64_t code = json_of_one["status"].integer("code", kOk);
    if (code != kOk && code != kNoBackups) stanza.problem = json_of_one["status"].text("message");
    // If a repository is unreadable, the stanza's status is only "other".
    if (const auto* repositories = json_of_one["repo"].as_list();
        !stanza.problem.empty() && repositories != nullptr && !repositories->empty())
      stanza.problem = repositories->front()["status"].text("message", stanza.problem);
    // The last one counts: pgBackRest begins a new one with each major version.
    if (const auto* databases = json_of_one["db"].as_list(); databases != nullptr && !databases->empty())
      stanza.postgres = databases->back().text("version");
    if (const auto* archives = json_of_one["archive"].as_list(); archives != nullptr && !archives->empty())
      stanza.archive_id = archives->back().text("id");
    if (const auto* backups = json_of_one["backup"].as_list()) {
      for (const wire::JsonValue& backup : *backups) stanza.backups.push_back(read_backup(backup));
    }
    std::ranges::sort(stanza.backups, {}, &Backup::stop);
    out.push_back(std::move(stanza));
  }
  return out;
}

const Backup* newest_usable(const std::vector<Backup>& backups) {
  const auto found = std::find_if(backups.rbegin(), backups.rend(), [](const Backup& one) { return !one.abandoned; });
  return found == backups.rend() ? nullptr : &*found;
}

std::optional<int64_t> full_backups_to_retain(const std::vector<Backup>& backups, int64_t keep) {
  if (backups.empty() || backups.back().damaged) return std::nullopt;
  int64_t undamaged = 0, damaged = 0;
  for (auto backup = backups.rbegin(); backup != backups.rend() && undamaged < keep; ++backup) {
    if (backup->type == "full") ++(backup->damaged ? damaged : undamaged);
  }
  return keep + damaged;
}

}  // namespace pgdba::backup
