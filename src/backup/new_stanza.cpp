#include "backup/new_stanza.h"

#include <fmt/format.h>

#include <algorithm>

#include "backup/catalog.h"
#include "base/text.h"
#include "os/durable.h"

namespace pgdba::backup {

namespace {

Result<void> delete_if_empty(Job& job, const std::string& stanza) {
  auto repository = read_repository(job.work());
  if (!repository) return std::unexpected(repository.error());
  const auto entries = list_repository(job.runner, *repository, "archive/" + stanza);
  if (!entries) return std::unexpected(entries.error());
  // pgBackRest creates a subdirectory for the first WAL file.
  const auto is_metadata = [](const std::string& name) { return name.starts_with("archive.info"); };
  if (entries->empty() || !std::ranges::all_of(*entries, is_metadata)) return {};
  repository->plan.stanza = stanza;
  if (auto stopped = ask_pgbackrest(job.runner, *repository, {"--force", "stop"}); !stopped)
    return std::unexpected(stopped.error());
  return ask_pgbackrest(job.runner, *repository, {"--pg1-path=" + job.scratch.path, "--force", "stanza-delete"})
      .transform([](const std::string&) {});
}

}  // namespace

Result<void> remove_unused_stanza(Job& job, const char* record) {
  const std::string path = job.layout.in_state(record), stanza = os::read_file(path).value_or("");
  if (stanza.empty()) return {};
  if (stanza != job.member.stanza()) {
    if (auto deleted = delete_if_empty(job, stanza); !deleted)
      return std::unexpected(std::move(deleted.error()).context("could not remove the unused stanza " + stanza));
  }
  return os::remove_durably(path);
}

Result<void> create_new_stanza(Job& job, const std::optional<std::string>& stanza, const char* record,
                               const std::string& data_dir) {
  if (!stanza) return {};
  if (const auto removed = remove_unused_stanza(job, record); !removed) say(removed.error().text);
  auto repository = read_repository(job.work());
  if (!repository) return std::unexpected(repository.error());
  repository->plan.stanza = *stanza;
  return os::write_durably(job.layout.in_state(record), *stanza).and_then([&] {
    return create_stanza(job.runner, *repository, data_dir);
  });
}

}  // namespace pgdba::backup
