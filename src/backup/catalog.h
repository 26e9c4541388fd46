// A repository's contents for one cluster, as pgBackRest reports them and as a member forwards them.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "backup/info.h"
#include "backup/repository.h"
#include "backup/span.h"

namespace pgdba::backup {

struct Catalog {
  Stanza stanza;
  std::vector<Span> spans;
  std::optional<WallTime> newest_wal;
  uint64_t stored = 0;                 // backups and WAL
  std::vector<std::string> earlier{};  // other stanzas of a cluster of this name, as a restore in place leaves them
  // listing_of() passes on only archive.timeline of these.
  Archive archive{};
  std::vector<Fork> forks{};
  std::vector<HistoryGap> history_gaps{};
  std::string selection{};  // if the stanza was chosen among several, a description of all

  [[nodiscard]] WalRoute route(const Backup& backup) const;
};

// Uses the plan's stanza. Without one, uses the cluster named `cluster` or the only cluster; if several clusters have
// had this name, the one that is recorded as current. denied: there is no match, or no unique one. `primary_timeline`:
// see drop_foreign_timelines().
Result<Catalog> ask_catalog(Runner& runner, Repository repository, const std::string& cluster = {},
                            uint32_t primary_timeline = 0);
std::string archive_directory(const Stanza& stanza);  // in the repository
Result<std::vector<std::string>> list_repository(Runner& runner, Repository repository, const std::string& directory);
// denied with the way to go if WAL-G has written there.
Result<void> check_not_wal_g(Runner& runner, const Repository& repository);

wire::jobs::Listing listing_of(const Catalog& catalog);
Catalog catalog_of(const wire::jobs::Listing& listing);

}  // namespace pgdba::backup
