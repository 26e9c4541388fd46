// One backup task on one member: the process `pgdba backup-job`, which the member's agent starts (agent/backups.h). It
// can block on a repository for hours without delaying the agent.
//
// The agent passes a Request in the environment. The job prints JSON lines: progress messages, and finally a Report
// (wire/job_protocol.h). Errc::denied is a refusal: nothing was changed. Any job can be killed and repeated.
#pragma once

#include <concepts>
#include <functional>
#include <string>
#include <type_traits>

#include "backup/catalog.h"
#include "backup/repository.h"
#include "os/files.h"
#include "pg/conninfo.h"
#include "pg/layout.h"
#include "wire/backup_jobs.h"

namespace pgdba::backup {

namespace jobs = wire::jobs;

struct Job {
  Job(net::Loop& loop, jobs::Member given);

  jobs::Member member;
  pg::Login superuser, replication, rewind;
  pg::Layout layout;
  Runner runner;
  ScratchDirectory scratch;

  [[nodiscard]] std::string work() const { return layout.in_state("backup"); }
  [[nodiscard]] pg::HostPort socket() const;
  Result<net::Rows> ask(const pg::HostPort& server, std::string sql, Duration timeout = 30s);
  // Also writes its settings: to work() for the cluster's own repository, otherwise to the scratch directory.
  Result<Repository> repository();
  Result<Repository> repository(const jobs::NamedRepository& named);
  Result<Repository> repository(const jobs::AnyRepository& any);
  // One job of this name at a time.
  [[nodiscard]] Result<os::FileLock> turn(const std::string& name, Duration timeout) const;
  [[nodiscard]] Result<void> check_room(uint64_t bytes) const;
  [[nodiscard]] Result<void> check_no_own_archive() const;  // such a setting would win over the cluster's
};
void say(const std::string& line);

using Answer = Result<wire::JsonValue>;  // an encoded Reply

// Decodes the order, passes it to the first of these functions that takes its type, and encodes the reply.
template <class Context, class Reply, class Order, class... Others>
Answer dispatch(Context& job, const wire::JsonValue& json, Result<Reply> (*run)(Context&, const Order&),
                Others... others) {
  static_assert(std::same_as<typename Order::Reply, std::conditional_t<std::is_void_v<Reply>, jobs::Nothing, Reply>>);
  if (jobs::name_of_order(json) == Order::kJob) {
    const auto order = jobs::decode_order<Order>(json);
    if (!order) return std::unexpected(order.error());
    return run(job, *order).transform([](const auto&... reply) {
      return wire::encode(typename Order::Reply{reply...});
    });
  }
  if constexpr (sizeof...(others) > 0) {
    return dispatch(job, json, others...);
  } else {
    return jobs::unsupported_order(json);
  }
}

// Performs the request in the environment, prints its report, and returns the exit code.
int run_job(const std::function<Answer(net::Loop&, const jobs::Request&)>& perform);

// job_setup.cpp
Result<void> check_pgbackrest_supports(Job& job, const std::string& data_dir);
Result<Keys> find_keys(Job& job, const std::string& name);  // a member that lacks them reads them from another one
Result<void> keep_repository(const Repository& repository);
// Whether this member can use the repository; changes nothing.
Result<void> examine_job(Job& job, const jobs::Examine& order);
// Detects it for an S3 repository.
Result<jobs::UriStyle> uri_style_job(Job& job, const jobs::DetectUriStyle& order);
// Creates, finds or removes a marker file that shows whether all members share the directory.
Result<void> mark_job(Job& job, const jobs::Mark& order);
// The stanza.
Result<void> create_job(Job& job, const jobs::CreateStanza& order);
// This member keeps plan and keys, and archives by them.
Result<void> settle_job(Job& job, const jobs::Settle& order);

// job_backup.cpp
// Of the leader.
Result<jobs::BackupTaken> backup_job(Job& job, const jobs::TakeBackup& order);
// Lets the leader read this member for a backup; runs for weeks.
Result<void> serve_job(Job& job, const jobs::Serve& order);
// The figures of `status`.
Result<jobs::BackupFigures> survey_job(Job& job, const jobs::Survey& order);

// job_archive.cpp
// Of the leader: the repository has all WAL until now.
Result<jobs::Flushed> flush_job(Job& job, const jobs::Flush& order);
// Of the leader: see current_stanza.h.
Result<void> record_stanza_job(Job& job, const jobs::RecordStanza& order);
// Resets archive settings of ALTER SYSTEM, and archives again what they diverted.
Result<jobs::UndoneOverrides> undo_overrides_job(Job& job, const jobs::UndoOverrides& order);
void wait_for_archive_command(Job& job, const std::string& stanza);  // until the server uses it, at most 10 s
// Of the leader: the catalog, after history files that it lacked were archived. If PostgreSQL considers a segment
// archived that the repository does not have, the last span reports it as missing.
Result<Catalog> verify_archive(Job& job, const Repository& repository);

// job_wal_disk.cpp
Result<void> publish_wal_disk(const Job& job);  // for wal_disk_job() on the other members
Result<jobs::WalDisk> wal_disk_job(Job& job, const jobs::MeasureWalDisk& order);

// job_drill.cpp
Result<jobs::DrillPassed> drill_job(Job& job, const jobs::Drill& order);
// Notes how it ended.
Result<void> drilled_job(Job& job, const jobs::RecordDrill& order);

// job_restore.cpp
// The newest backup into the empty data directory.
Result<void> clone_job(Job& job, const jobs::CloneBackup& order);
// Whether the data can be kept aside, with room for the restored one.
Result<void> movable_job(Job& job, const jobs::CheckMovable& order);
// A restored server beside the data, for agent/replacement.h.
Result<jobs::Staged> stage_job(Job& job, const jobs::Stage& order);
// Differs from that of stage_job() if a password has changed since.
Result<jobs::PasswordDigest> password_digest_job(Job& job, const jobs::DigestPasswords& order);
// Removes the staged data; with `kept`, also the previous data.
Result<void> discard_job(Job& job, const jobs::Discard& order);

// job_origin.cpp
// Stores its order.
Result<void> origin_job(Job& job, const jobs::KeepOrigin& order);
// That backup into the empty data directory, as a standby of the leader at `conn_url`.
Result<void> clone_origin_job(Job& job, const jobs::CloneOrigin& order);

}  // namespace pgdba::backup
