#include "backup/current_stanza.h"

#include <fmt/format.h>

#include <algorithm>

#include "backup/catalog.h"
#include "base/text.h"
#include "os/files.h"

namespace pgdba::backup {

namespace {

struct HighestRecord {
  int64_t number = 0;
  std::optional<std::string> stanza;  // nullopt: none has this number, or several have
};

// The contents of the stanza's archives, of which an adopted stanza can have several.
Result<std::vector<std::string>> list_archives(Runner& runner, const Repository& repository,
                                               const std::string& stanza) {
  auto archives = list_repository(runner, repository, "archive/" + stanza);
  if (!archives) return archives;
  std::vector<std::string> out;
  for (const std::string& archive : *archives) {
    if (archive.empty() || archive.contains("archive.info")) continue;
    auto names = list_repository(runner, repository, fmt::format("archive/{}/{}", stanza, archive));
    if (!names) return names;
    out.insert(out.end(), names->begin(), names->end());
  }
  return out;
}

Result<HighestRecord> find_highest_record(Runner& runner, const Repository& repository,
                                          const std::vector<std::string>& stanzas) {
  HighestRecord out;
  for (const std::string& stanza : stanzas) {
    const auto names = list_archives(runner, repository, stanza);
    if (!names) return std::unexpected(names.error());
    for (const std::string& name : *names) {
      const auto number =
          name.starts_with(kCurrentRecord) ? parse_int(name.substr(kCurrentRecord.size())) : std::nullopt;
      if (number && *number == out.number) out.stanza.reset();
      if (number && *number > out.number) out = {*number, stanza};
    }
  }
  return out;
}

}  // namespace

Result<std::optional<std::string>> read_current_stanza(Runner& runner, const Repository& repository,
                                                       const std::vector<std::string>& stanzas) {
  return find_highest_record(runner, repository, stanzas).transform([](const HighestRecord& found) {
    return found.stanza;
  });
}

Result<void> record_current_stanza(Runner& runner, const Repository& repository, const std::string& scratch) {
  const std::string& own = repository.plan.stanza;
  auto stanzas = list_repository(runner, repository, "backup");
  if (!stanzas) return std::unexpected(stanzas.error());
  // pgBackRest would create the directories, also on the mount point of a missing disk.
  if (std::ranges::count(*stanzas, own) == 0)
    return fail(Errc::unavailable, fmt::format("could not find {} in {}", own, repository.plan.repo));
  std::erase_if(*stanzas, [&](const std::string& name) { return cluster_of(name) != cluster_of(own); });
  const auto highest = find_highest_record(runner, repository, *stanzas);
  if (!highest) return std::unexpected(highest.error());
  if (highest->stanza == own) return {};
  const std::string path = fmt::format("{}/{}{}", scratch, kCurrentRecord, highest->number + 1);
  if (auto made = os::make_private_folder(scratch); !made) return made;
  if (auto written = os::write_atomic(path, ""); !written) return written;
  return ask_pgbackrest(runner, repository, {"archive-push", path}).transform([](const std::string&) {});
}

}  // namespace pgdba::backup
