// The jobs of a major upgrade. They use the process protocol of backup/job.h.
//
// An order contains the new version (`to`, `bin_dir`) and the upgrade's `id`. The jobs undo, install and clean can be
// repeated after a crash; an interrupted convert or link is followed by undo.
#pragma once

#include "backup/job.h"

namespace pgdba::upgrade {

using backup::Answer;
using backup::Job;

// While the old version is running:
Answer check_job(Job& job);        // leaves nothing behind; returns the programs that it found, and warnings
Answer prepare_job(Job& job);      // on the primary, creates the new cluster and its stanza, and returns its identifier
Answer drop_stanza_job(Job& job);  // removes that stanza if it was never used

// While PostgreSQL is stopped:
Answer convert_job(Job& job);
Answer link_job(Job& job);
Answer undo_job(Job& job);
Answer install_job(Job& job);

// While the new version is running:
Answer clean_job(Job& job);
Answer analyze_job(Job& job);  // returns warnings

// For a rollback, on the kept member:
Answer rehearse_job(Job& job);           // starts the old data as a standby, and stops it again (U6)
Answer save_passwords_job(Job& job);     // reads them from the upgraded primary
Answer restore_passwords_job(Job& job);  // sets them once, after the promotion; returns warnings

}  // namespace pgdba::upgrade
