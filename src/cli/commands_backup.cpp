#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "cli/backup_commands.h"
#include "net/log.h"

namespace pgdba::cli {

namespace {

using BackupCommand = Done (*)(Context&, const BackupOptions&);

std::shared_ptr<BackupOptions> add_one(CLI::App& command, Parsed& parsed, BackupCommand run) {
  auto options = std::make_shared<BackupOptions>();
  // CLI11 calls back the group as well, after the command in it.
  command.callback([options, run, &parsed, &command] {
    if (!command.get_subcommands().empty()) return;
    parsed.run = [options, run](Context& context) {
      log::set_level(log::Level::error);  // what it does, it says itself
      return run(context, *options);
    };
  });
  add_target(command, options->target, true);
  add_output(command, parsed);
  return options;
}

void add_place(CLI::App& command, RepositoryOptions& place, const std::string& repo, const std::string& stanza) {
  command.add_option("--repo", place.repo, repo)->type_name("FOLDER|s3://…");
  command.add_option("--stanza", place.stanza, stanza)->type_name("NAME");
  command.add_option("--endpoint", place.endpoint, "Of a store other than Amazon's S3")->type_name("HOST[:PORT]");
  command.add_option("--region", place.region, "Of the bucket (us-east-1)")->type_name("NAME");
  command.add_option("--store-ca", place.store_ca, "Certificate of a store that the system does not trust")
      ->type_name("FILE");
  command.add_option("--uri-style", place.uri_style, "Address the bucket as a host name or as a path (auto)")
      ->type_name("auto|host|path");
  command.add_option("--credentials", place.credentials, "Source of the S3 credentials (keys)")
      ->type_name("keys|instance-role");
}

void add_origin(CLI::App& command, RepositoryOptions& place) {
  add_place(command, place, "Where the backups are, if the cluster itself is gone",
            "Which backups of the repository (the cluster's present ones)");
}

void add_enable(CLI::App& group, Parsed& parsed) {
  CLI::App* enable =
      group.add_subcommand("enable", "Archive WAL from now on, and make a first backup; again: change its settings");
  auto options = add_one(*enable, parsed, backup_enable);
  add_place(*enable, options->place, "A folder that all members see, or a bucket (in containers: their volume)",
            "Take over what your own pgBackRest has made of this cluster");
  // Bound to the optional itself, a flag that nobody gives would count as "no".
  enable->add_flag_function(
      "--encrypt,!--no-encrypt", [options](int64_t given) { options->encrypt = given > 0; },
      "Encrypt backups and WAL (in a bucket: yes, in a folder: no)");
  enable->add_option("--keep", options->keep, "Full backups to keep; there is one a week (4)")
      ->check(CLI::Range(1, 9999))
      ->type_name("N");
  enable->add_option("--every", options->every, "Time between scheduled backups, or never (24h)")->type_name("TIME");
  enable->add_option("--at", options->at, "Time of day of a scheduled backup ('02:00 UTC')")->type_name("HH:MM");
  enable
      ->add_option("--most-waiting", options->most_waiting,
                   "Unarchived WAL beyond this is given up (4GB, or a tenth of the disk)")
      ->transform(CLI::AsSizeValue(false).description(""))
      ->check(CLI::Range(int64_t{64} << 20, int64_t{1} << 50).description(""))
      ->type_name("SIZE");
  enable->add_flag_function(
      "--clone,!--no-clone", [options](int64_t given) { options->clone = given > 0; },
      "Make new replicas from the repository, not from the leader (no)");
  add_consent(*enable, parsed);
  enable->footer(
      "Examples:\n"
      "  pgdba backup enable --repo /backup --yes\n"
      "  pgdba backup enable --repo s3://bucket/shop --endpoint s3.example.com\n"
      "It asks for the store's keys, or takes PGDBA_S3_KEY and PGDBA_S3_SECRET. PGDBA_BACKUP_KEY is a key of your own "
      "to encrypt with.");
}

void add_backup_group(CLI::App& app, Parsed& parsed) {
  CLI::App* group = app.add_subcommand("backup", "Back up a cluster with pgBackRest; without a command: now");
  auto now = add_one(*group, parsed, backup_now);
  group->add_flag("--full", now->full,
                  "Copy everything again, not only what has changed since the last full backup of this week");
  group->footer(
      "Examples:\n"
      "  pgdba backup enable --repo /backup      archiving, and a first backup\n"
      "  pgdba backup                            another one, now\n"
      "  pgdba backup list                       what can be restored: pgdba restore --help\n"
      "  pgdba backup drill                      restore the newest one into a scratch folder and check it");

  add_enable(*group, parsed);

  CLI::App* disable = group->add_subcommand("disable", "Archive no more; the backups stay");
  add_one(*disable, parsed, backup_disable);
  add_consent(*disable, parsed);

  CLI::App* list = group->add_subcommand("list", "From when to when the cluster can be restored, and its backups");
  add_origin(*list, add_one(*list, parsed, backup_list)->place);

  CLI::App* drill =
      group->add_subcommand("drill", "Restore the newest backup into a scratch folder, check all of it, and remove it");
  add_one(*drill, parsed, backup_drill);
}

}  // namespace

void add_backup_commands(CLI::App& app, Parsed& parsed) {
  add_backup_group(app, parsed);
  auto options = std::make_shared<RestoreOptions>();
  CLI::App* command = app.add_subcommand(
      "restore", "Bring back the data that a cluster had at some moment: as a new cluster, or in place");
  command
      ->add_option(
          "--to", options->to,
          "latest, a time ('2026-12-18 15:04', 'yesterday 15:04', '10 min ago'), an LSN, a restore point or a backup")
      ->type_name("MOMENT");
  add_target(*command, options->target, true);
  command->add_option("--as", options->as, "Name of the new cluster (NAME-restored)")->type_name("NEW");
  add_origin(*command, options->place);
  command->add_option("--backup", options->backup, "Begin with this backup (the newest one before the moment)")
      ->type_name("LABEL");
  command->add_option("--data-dir", options->data_dir, "Folder for the new cluster (as for `pgdba up`)")
      ->type_name("DIR");
  command->add_option("--port-offset", options->port_offset, "Of the new cluster's ports (the first that is free)")
      ->check(CLI::Range(0, 50000))
      ->type_name("N");
  command
      ->add_option("--timeout", options->timeout_s,
                   "Seconds to wait until the restored cluster is ready, once it starts (90)")
      ->check(CLI::Range(0.0, 1e6))
      ->type_name("S");
  command
      ->add_flag("--in-place", options->in_place,
                 "Replace the data of the cluster itself; its members keep the old data")
      ->excludes("--as", "--data-dir", "--port-offset");
  command->add_option("--confirm", options->confirm, "The cluster's name, in place of typing it")
      ->needs("--in-place")
      ->type_name("NAME");
  command->add_flag("--discard-old", options->discard_old, "Delete the data that a restore in place has kept")
      ->excludes("--to", "--in-place");
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer(
      "Examples:\n"
      "  pgdba restore --to '2026-12-18 15:04'               a time without a zone is this machine's\n"
      "  pgdba restore --to '2026-12-18 15:04 UTC' --as old\n"
      "  pgdba restore --repo /backup --name shop --to latest    of a cluster that is gone\n"
      "  pgdba restore --to '10 min ago' --in-place\n"
      "Without --in-place the old cluster goes on as it is, and a new one is made beside it.");
  command->callback([options, &parsed] {
    parsed.run = [options](Context& context) {
      log::set_level(log::Level::error);
      return restore(context, *options);
    };
  });
}

}  // namespace pgdba::cli
