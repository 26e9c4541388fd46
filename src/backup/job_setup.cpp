// The jobs behind `pgdba backup enable`, and how a member comes by plan and keys.
#include <fmt/format.h>

#include <filesystem>

#include "backup/job.h"
#include "backup/pgbackrest_version.h"
#include "backup/restore.h"
#include "base/postgres_versions.h"
#include "base/text.h"
#include "pg/server/install.h"

namespace pgdba::backup {

namespace {

constexpr std::string_view kMark = "pgdba-mark-";

bool is_word(const std::string& text) {
  return !text.empty() && text.find_first_not_of("0123456789abcdef") == std::string::npos;
}

// pgBackRest can use a directory that is empty, missing or already a repository.
Result<void> check_directory(const Job& job, const std::string& directory) {
  const auto refuse = [&](const std::string& why) { return fail(Errc::denied, fmt::format("{} {}", directory, why)); };
  for (const std::string& own : {job.layout.data_dir, job.layout.state_dir}) {
    if ((os::real_path(directory) + "/").starts_with(os::real_path(own) + "/"))
      return refuse("is inside one of the database's own directories");
  }
  if (os::exists(directory) && !os::is_folder(directory)) return refuse("is not a directory");
  for (const std::string& name : os::list_folder(directory)) {
    if (name != "archive" && name != "backup" && name != "lost+found" && !name.starts_with(kMark))
      return refuse("contains other files, such as " + name);
  }
  return {};
}

}  // namespace

Result<void> check_pgbackrest_supports(Job& job, const std::string& data_dir) {
  Repository trial;
  trial.plan.repo = trial.work = job.scratch.path + "/trial";
  trial.plan.stanza = "trial";
  auto read = write_settings(trial);
  if (read) read = create_stanza(job.runner, trial, data_dir);
  if (read || read.error().text.find("version") == std::string::npos) return read;
  const int major = pg::data_dir_major(data_dir);
  const PgRelease* release = find_pg_release(major);
  const std::string needed = release == nullptr || release->pgbackrest.empty()
                                 ? "a newer one"
                                 : fmt::format("version {} or later", release->pgbackrest);
  return fail(Errc::denied, fmt::format("the installed pgbackrest does not support PostgreSQL {}; install {} from {}",
                                        major, needed, pgbackrest_source()));
}

// By SQL as the superuser: that way between members is authenticated, and encrypted where the cluster has TLS.
Result<Keys> find_keys(Job& job, const std::string& name) {
  if (!is_word(name))
    return fail(Errc::invalid,
                "pgdba_backup.keys in the configuration is damaged; rewrite it with: pgdba backup enable --repo …");
  auto text = os::read_file(keys_file(job.work(), name));
  const std::string sql = fmt::format("SELECT pg_read_file(current_setting('data_directory') || '{}') AS keys",
                                      keys_file(".pgdba/backup", name));
  for (const jobs::OtherMember& other : job.member.others) {
    if (text) break;
    auto rows =
        pg::parse_conn_url(other.conn_url).and_then([&](const pg::HostPort& at) { return job.ask(at, sql, 5s); });
    text = rows.transform([](const net::Rows& found) { return std::string(found.text(0, "keys").value_or("")); });
  }
  if (!text)
    return fail(
        Errc::unavailable,
        "this member lacks the repository's keys, and could not fetch them from another member: " + text.error().text);
  return wire::decode_text<Keys>(*text);
}

Result<void> keep_repository(const Repository& repository) {
  if (!is_word(repository.plan.keys)) return fail(Errc::denied, "the backup configuration specifies no keys");
  const auto kept = read_repository(repository.work);
  // Another version of pgdba may have written other settings for the same plan.
  const std::string settings = os::read_file(repository.settings_file()).value_or("");
  if (kept && kept->plan == repository.plan && !settings.empty() && settings == settings_text(repository).value_or(""))
    return {};
  auto done = write_settings(repository);
  if (done)
    done = os::write_atomic(keys_file(repository.work, repository.plan.keys),
                            wire::format_json_value(wire::encode(repository.keys)));
  if (done) done = os::write_atomic(plan_file(repository.work), wire::format_json_value(json_of(repository.plan)));
  return done;
}

Result<void> examine_job(Job& job, const jobs::Examine& order) {
  auto repository = job.repository(order);
  if (!repository) return std::unexpected(repository.error());
  const wire::BackupPlan& plan = repository->plan;
  if (std::error_code unknown; std::filesystem::is_symlink(job.layout.data_dir, unknown))
    return fail(Errc::denied, job.layout.data_dir +
                                  " is a symbolic link, but archive_command looks for its settings next to the real "
                                  "directory; set data_dir to the real path");
  if (was_restored_from(job.layout.data_dir, plan.stanza))
    return fail(
        Errc::denied,
        fmt::format("this cluster was restored from {}, so it must not archive there; omit --stanza", plan.stanza));
  auto good = job.check_no_own_archive();
  if (good) good = check_pgbackrest_supports(job, job.layout.data_dir);
  if (good && (plan.in_s3() || !os::list_folder(plan.repo).empty())) good = check_not_wal_g(job.runner, *repository);
  if (good && !plan.in_s3()) good = check_directory(job, plan.repo);
  return good;
}

Result<jobs::UriStyle> uri_style_job(Job& job, const jobs::DetectUriStyle& order) {
  auto repository = job.repository(order);
  if (!repository) return std::unexpected(repository.error());
  repository->work = job.scratch.path;
  if (auto detected = detect_uri_style(job.runner, *repository); !detected) return std::unexpected(detected.error());
  return jobs::UriStyle{repository->plan.uri_style};
}

Result<void> mark_job(Job& job, const jobs::Mark& order) {
  const std::string& directory = order.directory;
  if (!is_word(order.word) || !directory.starts_with('/'))
    return fail(Errc::denied, "a marker file requires an absolute directory path and an identifier");
  const std::string mark = fmt::format("{}/{}{}", directory, kMark, order.word);
  if (order.step == jobs::Mark::Step::remove) return os::remove_tree(mark);
  if (order.step == jobs::Mark::Step::find && !os::exists(mark)) {
    return fail(Errc::denied, fmt::format("directory {} is not shared with the leader, so the archive would break at "
                                          "the first failover. Mount the same directory on all members, or use s3://",
                                          directory));
  }
  std::error_code shown_below;
  std::filesystem::create_directories(directory, shown_below);
  if (auto written = os::write_atomic(mark, ""); !written) {
    return fail(Errc::denied, fmt::format("{0} cannot write to {1} ({2}): sudo install -d -o {0} -m 700 {1}",
                                          job.runner.identity().user, directory, written.error().text));
  }
  return {};
}

Result<void> create_job(Job& job, const jobs::CreateStanza& order) {
  auto repository = job.repository(order);
  if (!repository) return std::unexpected(repository.error());
  // A wrong key has its own words.
  if (auto there = ask_catalog(job.runner, *repository); !there && there.error().code == Errc::denied)
    return std::unexpected(there.error());
  return create_stanza(job.runner, *repository, job.layout.data_dir);
}

Result<void> settle_job(Job& job, const jobs::Settle& order) {
  auto repository = job.repository(order);
  if (!repository) return std::unexpected(repository.error());
  repository->work = job.work();
  return keep_repository(*repository).and_then([&] { return publish_wal_disk(job); });
}

}  // namespace pgdba::backup
