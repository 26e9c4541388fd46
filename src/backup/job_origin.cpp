// The replicas of a restored cluster come from the backup that its leader came from, so the leader copies nothing.
//
// Invariant: such a replica replays the old archive only up to the segment in which the restored timeline begins. The
// old cluster continued writing from there, and may by now have a timeline with the same number. All later WAL is
// streamed from the leader.
#include <fmt/format.h>

#include <cstdlib>
#include <set>

#include "backup/job.h"
#include "backup/private_server.h"
#include "backup/restore.h"
#include "backup/tablespace_guard.h"
#include "base/lsn.h"
#include "os/durable.h"
#include "pg/datadir/replacement.h"
#include "pg/wal/history.h"

namespace pgdba::backup {

namespace {

constexpr Duration kCatchUpStall = 30s;

struct RestoredLeader {
  pg::HostPort address;
  std::string timeline, history;  // "00000003", and the text of its history file
  std::string fork_segment;       // a WAL file's name without the timeline
  std::string target;             // a record begins here or later
  std::string rules;              // its pg_hba.base.conf
  std::string history_files;      // the names of those in its pg_wal
  std::string altered;            // its postgresql.auto.conf, from which the restore has removed unusable settings
};

// As the role for pg_rewind: it may read files, and a leader that still waits for a standby lets it in.
Result<RestoredLeader> ask_restored_leader(Job& job, const pg::HostPort& address, const std::string& origin) {
  const std::vector<Fork> forks = parse_forks(origin);
  if (forks.empty()) return fail(Errc::invalid, "the restored timeline has no history");
  // Streaming the end of a timeline needs the next timeline's file, but recovery fetches only a segment's newest file.
  const uint64_t earlier_fork = forks.size() < 3 ? 1 : forks[forks.size() - 3].end - 1;
  const std::string sql = fmt::format(
      "SELECT timeline, segment, convert_from(pg_read_binary_file('pg_wal/' || timeline || '.history', 0, 1000000, "
      "true), 'SQL_ASCII') AS history, "
      "convert_from(pg_read_binary_file('pg_hba.base.conf', 0, 1000000, true), 'SQL_ASCII') AS rules, "
      "convert_from(pg_read_binary_file('postgresql.auto.conf', 0, 1000000, true), 'SQL_ASCII') AS altered, "
      "EXISTS (SELECT FROM pg_ls_dir('pg_wal', false, false) AS file WHERE substr(file, 9) = segment) AS kept, "
      "(SELECT string_agg(file, ' ') FROM pg_ls_dir('pg_wal', false, false) AS file WHERE file LIKE '%.history') "
      "AS history_files, substr(pg_walfile_name('{}'), 9) = segment AS skipped_timeline, "
      "pg_current_wal_insert_lsn() AS target, pg_current_xact_id() "  // its commit is a record behind the target
      "FROM substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) AS timeline, substr(pg_walfile_name('{}'), 9) AS "
      "segment",
      format_lsn(Lsn{earlier_fork}), format_lsn(Lsn{forks.back().end + 1}));
  const auto rows = job.runner.ask(pg::target_for(address, job.rewind, "postgres", "pgdba_backup"), sql);
  if (!rows) return std::unexpected(rows.error());
  const auto field = [&](const char* name) { return std::string(rows->text(0, name).value_or("")); };
  if (!field("history").starts_with(origin))
    return fail(Errc::denied, "the leader is not running on the restored data");
  if (field("kept") != "t")
    return fail(Errc::denied, "the leader no longer has the first WAL segment after the restore");
  if (field("skipped_timeline") == "t")
    return fail(Errc::denied, "the WAL segment of the recovery target contains several changes of the timeline");
  return RestoredLeader{address,         field("timeline"), field("history"),       field("segment"),
                        field("target"), field("rules"),    field("history_files"), field("altered")};
}

// A standby requests the history file of every timeline number up to the leader's unless it has a file of that name.
// The leader has none for the timelines that the original cluster began after the recovery target, and may
// have none for those that began before archiving did.
std::vector<uint32_t> timelines_without_history(const RestoredLeader& leader) {
  const auto newest = std::strtoul(leader.timeline.c_str(), nullptr, 16);
  std::vector<uint32_t> out;
  for (uint32_t timeline = 2; timeline < newest; ++timeline) {
    if (leader.history_files.find(pg::history_file_name(timeline)) == std::string::npos) out.push_back(timeline);
  }
  return out;
}

// Replays until the replica has the new cluster's passwords and settings, which its agent needs to manage it.
Result<void> catch_up(Job& job, const Repository& repository, const RestoredLeader& leader,
                      const std::string& data_dir) {
  const pg::Login& replication = job.replication;
  const std::string passfile = job.scratch.path + "/replication.pass";
  auto written = os::write_atomic(passfile, pg::passfile_line(leader.address, replication));
  if (written)
    written = os::write_atomic(fmt::format("{}/pg_wal/{}.history", data_dir, leader.timeline), leader.history);
  if (written) written = pg::write_history_stubs(pg::Layout::beside(data_dir), timelines_without_history(leader));
  if (written) written = os::write_atomic(data_dir + "/standby.signal", "");
  if (written) written = os::remove_tree(data_dir + "/recovery.signal");
  if (!written) return written;
  const std::string before_fork =
      fmt::format(R"(f=%f; test ${{#f}} = 24 && test "${{f#????????}}" \< {} && )"
                  R"(pgbackrest --config="{}" --stanza={} --pg1-path="$PWD" archive-get %f "%p")",
                  leader.fork_segment, repository.settings_file(), repository.plan.stanza);
  PrivateServer server(job.runner, job.member.bin_dir, data_dir, job.layout.in_run("r"), job.superuser.user);
  // A standby that cannot follow a timeline retries forever. Each segment that it obtains adds a name to pg_wal.
  std::set<std::string> seen;
  BootTime deadline = job.runner.loop().after(kCatchUpStall);
  const auto stalled = [&] {
    for (std::string& name : os::list_folder(data_dir + "/pg_wal")) {
      if (seen.insert(std::move(name)).second) deadline = job.runner.loop().after(kCatchUpStall);
    }
    return job.runner.loop().now() >= deadline;
  };
  // The name must not be the member's: it would confirm commits (W9).
  return server.replay(
      {{"restore_command", before_fork},
       {"primary_conninfo", pg::conninfo_for(leader.address, replication, passfile, "pgdba_clone_" + job.member.name)},
       {"primary_slot_name", ""},
       {"recovery_target_timeline", "0x" + leader.timeline},
       {"recovery_target_lsn", leader.target}},
      stalled);
}

Result<void> clone_origin(Job& job, const pg::HostPort& address, const jobs::KeepOrigin& origin) {
  const auto leader = ask_restored_leader(job, address, origin.history);
  if (!leader) return std::unexpected(leader.error());
  const auto repository = job.repository(origin);
  if (!repository) return std::unexpected(repository.error());
  // Beside the data directory: the agent stops a server there that it has not started (G7).
  const RestoreOrder order{origin.label, {}, job.scratch.path + "/data"};
  auto done = restore_files(job.runner, *repository, order, {});
  if (done && !os::list_folder(order.data_dir + "/pg_tblspc").empty())
    return fail(Errc::denied, "the backup has tablespaces");
  if (done) done = catch_up(job, *repository, *leader, order.data_dir);
  unprotect_tablespaces(order.data_dir);
  if (done) done = pg::remove_history_stubs(pg::Layout::beside(order.data_dir));
  if (done) done = os::write_atomic(pg::Layout::beside(order.data_dir).auto_conf(), leader->altered);
  if (done) done = make_ownerless(order.data_dir);
  if (done) done = note_restored_from(order.data_dir, repository->plan.stanza);
  if (done && !leader->rules.empty()) done = os::write_atomic(order.data_dir + "/pg_hba.base.conf", leader->rules);
  return done ? os::rename_durably(order.data_dir, job.layout.data_dir) : done;
}

}  // namespace

Result<void> origin_job(Job& job, const jobs::KeepOrigin& order) {
  return keep_origin(job.layout, order);
}

// One attempt: the next method is the leader, and the keys of the old repository do not stay.
Result<void> clone_origin_job(Job& job, const jobs::CloneOrigin& order) {
  const auto address = pg::parse_conn_url(order.conn_url);
  if (!address) return std::unexpected(address.error());
  const auto done = os::read_file(pg::restored_origin(job.layout))
                        .and_then(wire::decode_text<jobs::KeepOrigin>)
                        .and_then([&](const jobs::KeepOrigin& origin) { return clone_origin(job, *address, origin); });
  (void)os::remove_tree(pg::restored_origin(job.layout));
  return done;
}

}  // namespace pgdba::backup
