#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "ops/backup/backup_commands.h"

namespace pgdba::cli {

namespace {

using BackupCommand = std::function<Done(CommandContext&, const ops::BackupOptions&)>;

std::shared_ptr<ops::BackupOptions> add_one(CLI::App& command, Parsed& parsed, BackupCommand run) {
  auto options = std::make_shared<ops::BackupOptions>();
  // CLI11 calls back the group as well, after the command in it.
  command.callback([options, run, &parsed, &command] {
    if (!command.get_subcommands().empty()) return;
    parsed.run = [options, run](CommandContext& context) { return run(context, *options); };
  });
  add_target(command, options->target, true);
  add_output(command, parsed);
  return options;
}

void add_place(CLI::App& command, ops::RepositoryOptions& place, const std::string& repo, const std::string& stanza) {
  command.add_option("--repo", place.repo, repo)->type_name("DIR|s3://...");
  command.add_option("--stanza", place.stanza, stanza)->type_name("NAME");
  command.add_option("--endpoint", place.endpoint, "Endpoint of an S3-compatible store other than Amazon S3")
      ->type_name("HOST[:PORT]");
  command.add_option("--region", place.region, "Region of the bucket (default: us-east-1)")->type_name("NAME");
  command.add_option("--store-ca", place.store_ca, "CA certificate for an S3 endpoint that the system does not trust")
      ->type_name("FILE");
  command.add_option("--uri-style", place.uri_style, "Address the bucket as a host name or as a path (default: auto)")
      ->type_name("auto|host|path");
  command.add_option("--credentials", place.credentials, "Source of the S3 credentials (default: keys)")
      ->type_name("keys|instance-role");
}

void add_origin(CLI::App& command, ops::RepositoryOptions& place) {
  add_place(command, place, "Backup repository, if the cluster no longer exists",
            "Stanza in the repository (default: the cluster's current stanza)");
}

void add_enable(CLI::App& group, Parsed& parsed) {
  CLI::App* enable =
      group.add_subcommand("enable", "Start WAL archiving and take a first backup, or change the backup settings");
  auto options = add_one(*enable, parsed, run_backup_enable);
  add_place(*enable, options->place,
            "Directory shared by all members, or S3 bucket (default in containers: their volume)",
            "Adopt an existing pgBackRest stanza of this cluster");
  // If the flag were bound directly to the optional, its absence would be stored as false.
  enable->add_flag_function(
      "--encrypt,!--no-encrypt", [options](int64_t given) { options->encrypt = given > 0; },
      "Encrypt backups and WAL (default: yes for a bucket, no for a directory)");
  enable->add_option("--keep", options->keep, "Number of weekly full backups to keep, 1 to 9999 (default: 4)")
      ->check(CLI::Range(1, ops::kMaxKeptBackups))
      ->type_name("N");
  enable->add_option("--every", options->every, "Time between scheduled backups, or never (default: 24h)")
      ->type_name("TIME");
  enable->add_option("--at", options->at, "Time of day of a scheduled backup (default: '02:00 UTC')")
      ->type_name("HH:MM");
  enable
      ->add_option("--max-unarchived-wal,--most-waiting", options->most_waiting,
                   "Discard unarchived WAL beyond this size (default: only if the disk is about to fill)")
      ->transform(CLI::AsSizeValue(false).description(""))
      ->check(CLI::Range(ops::kMinUnarchivedWal, int64_t{1} << 50).description(""))
      ->type_name("SIZE");
  enable->add_flag_function(
      "--clone,!--no-clone", [options](int64_t given) { options->clone = given > 0; },
      "Create new replicas from the repository instead of the leader (default: no)");
  add_consent(*enable, parsed);
  enable->footer(
      "Examples:\n"
      "  pgdba backup enable --repo /backup --yes\n"
      "  pgdba backup enable --repo s3://bucket/shop --endpoint s3.example.com\n"
      "Prompts for the S3 keys unless PGDBA_S3_KEY and PGDBA_S3_SECRET are set.\n"
      "Set PGDBA_BACKUP_KEY to use your own encryption key.");
}

void add_backup_group(CLI::App& app, Parsed& parsed) {
  CLI::App* group = app.add_subcommand("backup", "Manage pgBackRest backups; without a subcommand, take a backup now");
  auto now = add_one(*group, parsed, run_backup);
  group->add_flag("--full", now->full,
                  "Take a full backup instead of copying the changes since this week's last full backup");
  group->footer(
      "Examples:\n"
      "  pgdba backup enable --repo /backup      start WAL archiving and take a first backup\n"
      "  pgdba backup                            take a backup now\n"
      "  pgdba backup list                       show the restorable range; see pgdba restore --help\n"
      "  pgdba backup drill                      run a restore test of the newest backup");

  add_enable(*group, parsed);

  CLI::App* disable = group->add_subcommand("disable", "Stop WAL archiving and keep existing backups");
  disable->add_flag("--force", add_one(*disable, parsed, ops::backup_disable)->force,
                    "Stop even if the newest WAL cannot be archived");
  add_consent(*disable, parsed);

  CLI::App* list = group->add_subcommand("list", "List the backups and the restorable time range");
  add_origin(*list, add_one(*list, parsed, backup_list)->place);

  CLI::App* drill = group->add_subcommand(
      "drill", "Test a restore: restore the newest backup to a temporary directory, verify the copy, and delete it");
  add_one(*drill, parsed, ops::backup_drill);
}

}  // namespace

void add_backup_commands(CLI::App& app, Parsed& parsed) {
  add_backup_group(app, parsed);
  auto options = std::make_shared<ops::RestoreOptions>();
  CLI::App* command = app.add_subcommand("restore", "Restore to a point in time, as a new cluster or in place");
  command
      ->add_option("--to", options->to,
                   "Recovery target: latest, a time ('2026-12-18 15:04', 'yesterday 15:04', '10 min ago'), an LSN, a "
                   "restore point or a backup")
      ->type_name("TARGET");
  add_target(*command, options->target, true);
  command->add_option("--as", options->as, "Name of the new cluster (default: NAME-restored)")->type_name("NEW");
  add_origin(*command, options->place);
  command
      ->add_option("--backup", options->backup,
                   "Backup to restore from (default: the newest before the recovery target)")
      ->type_name("LABEL");
  command->add_option("--data-dir", options->data_dir, "Directory for the new cluster (default: as for `pgdba up`)")
      ->type_name("DIR");
  command->add_option("--pg-bin-dir", options->pg_bin_dir, "Directory of the PostgreSQL programs for the new cluster")
      ->type_name("DIR");
  command
      ->add_option("--port-offset", options->port_offset,
                   "Port offset of the new cluster, 0 to 50000 (default: the first free one)")
      ->check(CLI::Range(0, 50000))
      ->type_name("N");
  command
      ->add_option("--timeout", options->timeout_s,
                   "Seconds to wait until the restored cluster is ready, once it starts (default: 90)")
      ->check(CLI::Range(0.0, 1e6))
      ->type_name("S");
  command->add_flag("--replay-tablespaces", options->replay_tablespaces,
                    "Create tablespaces that are newer than the backup at their original paths, which must be empty");
  command
      ->add_flag("--in-place", options->in_place,
                 "Replace the data of the cluster itself; its members keep the old data")
      ->excludes("--as", "--data-dir", "--pg-bin-dir", "--port-offset", "--replay-tablespaces");
  command->add_option("--confirm", options->confirm, "Confirm with the cluster name instead of at the prompt")
      ->needs("--in-place")
      ->type_name("NAME");
  command->add_flag("--discard-old", options->discard_old, "Delete the old data kept by an in-place restore")
      ->excludes("--to", "--in-place");
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer(
      "Examples:\n"
      "  pgdba restore --to '2026-12-18 15:04'               a time without a zone is local time\n"
      "  pgdba restore --to '2026-12-18 15:04 UTC' --as old\n"
      "  pgdba restore --repo /backup --name shop --to latest    if the cluster no longer exists\n"
      "  pgdba restore --to '10 min ago' --in-place\n"
      "Without --in-place, a new cluster is created and the existing cluster is not changed.");
  command->callback([options, &parsed] {
    parsed.run = [options](CommandContext& context) { return run_restore(context, *options); };
  });
}

}  // namespace pgdba::cli
