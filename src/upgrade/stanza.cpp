#include "upgrade/stanza.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "os/durable.h"
#include "upgrade/workspace.h"

namespace pgdba::upgrade {

namespace {

std::string stanza_record(const Job& job) {
  return job.layout.in_state("upgrade.stanza");
}

Result<void> delete_if_empty(Job& job, const std::string& stanza) {
  auto repository = backup::read_repository(job.work());
  if (!repository) return tl::unexpected(repository.error());
  const auto entries = backup::list_repository(job.runner, *repository, "archive/" + stanza);
  if (!entries) return tl::unexpected(entries.error());
  // pgBackRest creates a subdirectory for the first WAL file.
  const auto is_metadata = [](const std::string& name) { return name.starts_with("archive.info"); };
  if (entries->empty() || !std::ranges::all_of(*entries, is_metadata)) return {};
  repository->plan.stanza = stanza;
  if (auto stopped = backup::ask_pgbackrest(job.runner, *repository, {"--force", "stop"}); !stopped)
    return tl::unexpected(stopped.error());
  return backup::ask_pgbackrest(job.runner, *repository, {"--pg1-path=" + job.scratch.path, "--force", "stanza-delete"})
      .map([](const std::string&) {});
}

Result<void> remove_unused_stanza(Job& job) {
  const std::string stanza = os::read_file(stanza_record(job)).value_or("");
  if (stanza.empty()) return {};
  if (stanza != job.member["plan"].text("stanza")) {
    if (auto deleted = delete_if_empty(job, stanza); !deleted)
      return tl::unexpected(std::move(deleted.error()).context("could not remove the unused stanza " + stanza));
  }
  return os::remove_durably(stanza_record(job));
}

}  // namespace

Result<void> create_upgrade_stanza(Job& job) {
  const std::string stanza = job.order.text("new_stanza");
  if (stanza.empty()) return {};
  if (const auto removed = remove_unused_stanza(job); !removed) backup::say(removed.error().text);
  return os::write_durably(stanza_record(job), stanza).and_then([&] {
    return backup::make_new_stanza(job, Workspace(job.layout).new_data());
  });
}

Answer drop_stanza_job(Job& job) {
  return backup::answer_of(remove_unused_stanza(job));
}

}  // namespace pgdba::upgrade
