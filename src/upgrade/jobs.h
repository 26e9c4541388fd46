// The jobs of a major upgrade. They use the process protocol of backup/job.h.
//
// The jobs undo, install and clean can be repeated after a crash; an interrupted convert or link is followed by undo.
#pragma once

#include <utility>

#include "backup/job.h"
#include "wire/upgrade_jobs.h"

namespace pgdba::upgrade {

namespace jobs = wire::jobs;

struct Job : backup::Job {
  Job(net::Loop& loop, jobs::Member given, jobs::UpgradeInputs more)
      : backup::Job(loop, std::move(given)), inputs(std::move(more)) {}

  jobs::UpgradeInputs inputs;
};

// ---- While the old version is running

// Leaves nothing behind.
Result<jobs::UpgradeChecked> check_job(Job& job, const jobs::CheckUpgrade& order);
// On the primary, creates the new cluster and its stanza.
Result<jobs::UpgradePrepared> prepare_job(Job& job, const jobs::PrepareUpgrade& order);
// Removes that stanza if it was never used.
Result<void> drop_stanza_job(Job& job, const jobs::DropStanza& order);

// ---- While PostgreSQL is stopped

Result<void> convert_job(Job& job, const jobs::Convert& order);
Result<void> link_job(Job& job, const jobs::Link& order);
Result<void> undo_job(Job& job, const jobs::Undo& order);
Result<void> install_job(Job& job, const jobs::Install& order);

// ---- While the new version is running

Result<void> clean_job(Job& job, const jobs::Clean& order);
Result<jobs::Warnings> analyze_job(Job& job, const jobs::Analyze& order);

// ---- For a rollback, on the kept member

// Starts the old data as a standby, and stops it again (U6).
Result<jobs::Warnings> rehearse_job(Job& job, const jobs::Rehearse& order);
// Reads them from the upgraded primary.
Result<void> save_passwords_job(Job& job, const jobs::SavePasswords& order);
// Sets them once, after the promotion.
Result<jobs::Warnings> restore_passwords_job(Job& job, const jobs::RestorePasswords& order);

}  // namespace pgdba::upgrade
