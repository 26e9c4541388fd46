// One backup task on one member: the process `pgdba backup-job`, which the member's agent starts (agent/backups.h). It
// can block on a repository for hours without delaying the agent.
//
// The request is JSON in the variable PGDBA_BACKUP_JOB. The job prints JSON lines: {"say": …} for progress, and finally
// {"result": …} or {"error": …, "refused": …}. Errc::denied is a refusal: nothing was changed. Any job can be killed
// and repeated.
#pragma once

#include <map>
#include <string>

#include "backup/catalog.h"
#include "backup/repository.h"
#include "os/files.h"
#include "pg/conninfo.h"
#include "pg/layout.h"

namespace pgdba::backup {

struct Job {
  Job(net::Loop& loop, const wire::JsonValue& given);

  wire::JsonValue order;   // from the caller; its `plan` and `keys` override the cluster's
  wire::JsonValue member;  // provided by the agent
  pg::Layout layout;
  Runner runner;
  ScratchDirectory scratch;

  [[nodiscard]] std::string work() const { return layout.in_state("backup"); }
  [[nodiscard]] pg::Login login(const char* role) const;  // superuser, replication, rewind
  [[nodiscard]] pg::HostPort socket() const;
  Result<net::Rows> ask(const pg::HostPort& server, std::string sql, Duration timeout = 30s);
  // Also writes its settings: to work() for the cluster's own repository, otherwise to the scratch directory.
  Result<Repository> repository();
  // One job of this name at a time.
  [[nodiscard]] Result<os::FileLock> turn(const std::string& name, Duration timeout) const;
  [[nodiscard]] Result<void> check_room(uint64_t bytes) const;
  [[nodiscard]] Result<void> check_no_own_archive() const;  // such a setting would win over the cluster's
};
void say(const std::string& line);

using Answer = Result<wire::JsonValue>;
inline Answer answer_of(const Result<void>& done) {
  return done.transform(wire::JsonValue::object);
}

// Runs the job that the environment describes, prints its result, and returns the exit code.
using JobTable = std::map<std::string, Answer (*)(Job&)>;
int run_job(const JobTable& jobs);

// job_setup.cpp
Result<void> check_pgbackrest_supports(Job& job, const std::string& data_dir);
Result<Keys> find_keys(Job& job, const std::string& name);  // a member that lacks them reads them from another one
Result<void> keep_repository(const Repository& repository);
Answer examine_job(Job& job);    // whether this member can use the repository; changes nothing
Answer uri_style_job(Job& job);  // detects it for an S3 repository
Answer mark_job(
    Job& job);  // creates, finds or removes a marker file that shows whether all members share the directory
Answer create_job(Job& job);  // the stanza
Answer settle_job(Job& job);  // this member keeps plan and keys, and archives by them

// job_backup.cpp
Answer backup_job(Job& job);  // of the leader
Answer serve_job(Job& job);   // lets the leader read this member for a backup; runs for weeks
Answer survey_job(Job& job);  // the figures of `status`

// job_archive.cpp
// Of the leader: the repository has all WAL until now. The result's `xid` is a transaction that committed in it.
Answer flush_job(Job& job);
Answer record_stanza_job(Job& job);   // of the leader: see current_stanza.h
Answer undo_overrides_job(Job& job);  // resets archive settings of ALTER SYSTEM, and archives again what they diverted
void wait_for_archive_command(Job& job, const std::string& stanza);  // until the server uses it, at most 10 s
// Of the leader: the catalog, after history files that it lacked were archived. If PostgreSQL considers a segment
// archived that the repository does not have, the last span reports it as missing.
Result<Catalog> verify_archive(Job& job, const Repository& repository);

// job_wal_disk.cpp
Result<void> publish_wal_disk(const Job& job);  // for wal_disk_job() on the other members
Answer wal_disk_job(Job& job);  // `max_wal_bytes`: the sum of max_wal_size over the members on this member's disk

// job_drill.cpp
Answer drill_job(Job& job);
Answer drilled_job(Job& job);  // notes how it ended

// job_restore.cpp
Answer clone_job(Job& job);            // the newest backup into the empty data directory
Answer movable_job(Job& job);          // whether the data can be kept aside, with room for the restored one
Answer stage_job(Job& job);            // a restored server beside the data, for agent/replacement.h
Answer password_digest_job(Job& job);  // differs from that of stage_job() if a password has changed since
Answer discard_job(Job& job);          // removes the staged data; with `kept`, also the previous data

// job_origin.cpp
Answer origin_job(
    Job& job);  // keeps its order: the `label` that the cluster is restored from, and the new timeline's `history`
Answer clone_origin_job(
    Job& job);  // that backup into the empty data directory, as a standby of the leader at `conn_url`

}  // namespace pgdba::backup
